"""Joins a manager to the Raft group through the managers' API, and detects its removal.

To join, a manager requests a learner membership (and the store's encryption key), starts etcd with the response, and
waits to be promoted to a voter. Each step can be repeated after a crash at any point. Only the leader changes the group
(`manager.raft.role_manager`). The etcd of a removed manager exits by itself."""

import asyncio
import contextlib
import logging
import shutil
from collections.abc import Callable
from dataclasses import replace
from functools import cache, partial
from typing import Protocol

from manager.raft.addresses import RULE
from manager.raft.etcd_config import EtcdConfig
from manager.raft.etcd_process import EtcdProcess, find_etcd
from manager.raft.liveness import MAX_PROBE_TIMEOUT, ProbeResult, probe
from manager.raft.versions import version_text
from manager.store.etcd_client import EtcdClient
from pyswarm.api import JoinRaftRequest, JoinRaftResponse, methods
from pyswarm.api.methods import Unary
from pyswarm.errors import Conflict, PermissionDenied, Unavailable
from pyswarm.host import durable, presence
from pyswarm.host.nodeconfig import write_private
from pyswarm.objects import SCHEMA_VERSION
from pyswarm.plumbing.clock import in_step
from pyswarm.plumbing.concurrency import run_concurrently, until_first
from pyswarm.plumbing.retrying import retry
from pyswarm.transport.rpc import TLS

log = logging.getLogger(__name__)


class CallManager(Protocol):
    """A function that calls an API method, such as `Raft.Join`, on any other manager."""

    async def __call__[RequestT, ResponseT](
        self, method: Unary[RequestT, ResponseT], request: RequestT, /
    ) -> ResponseT: ...


SPARE_LOGS = "member/wal/*.tmp"
"""The empty log files that etcd allocates in advance, in its data directory."""
_RETRY = 0.3
_JOIN_TIMEOUT = 180.0
SINGLE_MANAGER_FACTOR = 5
"""While a cluster has only one manager, `watch_membership` multiplies its polling period by this factor."""


# ------------------------------------------------------------------------------------ a manager that joins


async def join(
    config: EtcdConfig,
    tls: Callable[[], TLS],
    call_manager: CallManager,
    save_response: Callable[[JoinRaftResponse], None],
    addresses: tuple[str, str] = ("", ""),
    progress: Callable[[str], None] = log.info,
    timeout: float = _JOIN_TIMEOUT,
) -> EtcdProcess:
    """Join the Raft group as a voting member, starting from scratch or resuming an interrupted attempt. Returns the
    running etcd, which the caller supervises and stops.

    Before etcd first starts, `save_response` is called with the leader's response to the join request, which has the
    store's encryption keys. `addresses` are the two addresses at which this manager serves joining nodes and the API.

    Raises Conflict or PermissionDenied if the other managers refuse, Unavailable after `timeout`, or MemberRemoved if
    this manager is removed from the group meanwhile."""
    if not is_initialized(config):
        join_addr, api_addr = addresses
        _, version = await find_etcd()
        request = JoinRaftRequest(
            peer_url=config.peer_url,
            member_id=stored_member_id(config),
            join_addr=join_addr,
            api_addr=api_addr,
            etcd_version=version_text(version),
            schema_version=SCHEMA_VERSION,
        )
        report_once = cache(progress)
        answer = await retry(
            partial(call_manager, methods.JOIN, request),
            Unavailable,
            pause=_RETRY,
            seconds=timeout,
            report=lambda error: report_once(str(error)),
        )
        await _check_members(config, answer)
        save_response(answer)
        _clear_foreign_data(config, answer.member_id)
        config = replace(config, initial_cluster={m.name: m.peer_url for m in answer.members})
    process = EtcdProcess(config, tls())
    await process.start()
    async with run_concurrently(process.supervise(), until_voter(config, tls(), timeout)) as (
        supervision,
        voting,
    ):
        try:
            await until_first(supervision, voting)
            (supervision if supervision.done() else voting).result()
        except BaseException:
            await process.stop()
            raise
    return process


async def _check_members(config: EtcdConfig, answer: JoinRaftResponse) -> None:
    """Raise Conflict unless this machine reaches every other member. etcd would make it a voter if it reached only the
    leader, whose failure could then cost the quorum."""
    for member in answer.members:
        address = member.peer_url.removeprefix("https://")
        if member.name == config.name:
            continue
        if await asyncio.to_thread(probe, address, MAX_PROBE_TIMEOUT) is ProbeResult.SILENT:
            raise Conflict(f"{RULE}, and manager {member.name} does not answer at {address}: open that port")


def is_initialized(config: EtcdConfig) -> bool:
    """Return whether this manager's etcd has run before and its data is still valid, so that it knows its cluster."""
    return presence.exists(config.directory / "begun") and not presence.exists(config.directory / "removed")


def record_removal(config: EtcdConfig) -> None:
    """Write a marker file which records that this manager was removed from the etcd cluster.

    The marker means that the local etcd data is no longer valid.
    """
    with contextlib.suppress(FileNotFoundError):  # the whole directory is gone
        durable.write(config.directory / "removed", b"")


def stored_member_id(config: EtcdConfig) -> str:
    """Return the id of the etcd member that the data on disk belongs to, or "" if there is no valid data."""
    if presence.exists(config.directory / "removed"):
        return ""
    with contextlib.suppress(FileNotFoundError):
        return (config.directory / "member").read_text().strip()
    return ""


def _clear_foreign_data(config: EtcdConfig, member_id: str) -> None:
    """Prepare etcd's data directory for the etcd member `member_id`, keeping any data that belongs to that member.

    The directory may instead hold data from a time when this node was a member under another id. That data is moved
    aside to the directory `former`, where it stays until the node leaves the cluster or is demoted.
    """
    if stored_member_id(config) == member_id:
        return
    set_data_aside(config)
    write_private(config.directory / "member", member_id.encode())


def set_data_aside(config: EtcdConfig) -> None:
    """Move etcd's data to the directory `former`, replacing an earlier copy, and forget its membership."""
    directory = config.directory
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    for marker in ("member", "begun"):
        (directory / marker).unlink(missing_ok=True)
    if presence.exists(config.data_dir / "member"):
        for spare in config.data_dir.glob(SPARE_LOGS):
            spare.unlink()
        shutil.rmtree(directory / "former", ignore_errors=True)
        durable.rename(config.data_dir, directory / "former")
    (directory / "removed").unlink(missing_ok=True)
    durable.sync(directory)


async def until_voter(config: EtcdConfig, tls: TLS, timeout: float = _JOIN_TIMEOUT) -> None:
    """Wait until the leader has promoted this running member to a voter. Raises Unavailable on a timeout."""
    try:
        async with EtcdClient([config.local_endpoint], tls) as client, asyncio.timeout(timeout):
            while True:
                status = await client.status(config.local_endpoint)
                if status is not None and status.leader and not status.isLearner:
                    return
                await asyncio.sleep(_RETRY / 3)
    except TimeoutError:
        raise Unavailable(
            f"this manager has not become a voter in the Raft group within {timeout:.0f} s: check that the "
            "other managers are running, or try again later"
        ) from None


async def watch_membership(
    config: EtcdConfig,
    tls: Callable[[], TLS],
    call_manager: CallManager,
    others: Callable[[], bool] = lambda: True,
    period: float = 3.0,
) -> None:
    """Wait until the other managers report that this manager was removed from the Raft group.

    A removed member is not notified: the group just stops talking to it, and its etcd then has no leader. So whenever
    the local etcd has no leader, this function asks the other managers whether this one is still a member. The callback
    `others` returns whether the cluster has any other managers.
    """
    async with EtcdClient([config.local_endpoint], tls()) as client:
        while True:
            if not others():
                await asyncio.sleep(in_step(SINGLE_MANAGER_FACTOR * period))
                continue
            await asyncio.sleep(period)
            await client.configure(tls=tls())
            member_id = stored_member_id(config)
            if not member_id or await client.has_leader(config.local_endpoint):
                continue
            request = JoinRaftRequest(
                peer_url=config.peer_url, member_id=member_id, schema_version=SCHEMA_VERSION
            )
            with contextlib.suppress(Unavailable, Conflict, PermissionDenied):
                answer = await call_manager(methods.JOIN, request)
                if answer.member_id != member_id:
                    return
