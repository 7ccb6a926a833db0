"""A manager's way into and out of the Raft group, over the managers' API.

Joining: ask for a place as a learner (and for the key that the store is sealed under), start etcd with what is
answered, wait to be made a voter. Each step may be repeated, after a kill at any moment. The leader alone changes the
group (`manager.raft.role_manager`); the etcd of a manager that was taken out ends by itself.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import shutil
from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import Any

from manager.raft.etcd_config import EtcdConfig
from manager.raft.etcd_process import EtcdProcess, find_etcd
from manager.raft.versions import shown
from manager.store.etcd_client import EtcdClient
from pyswarm.api import JoinRaftRequest, JoinRaftResponse
from pyswarm.clock import in_step
from pyswarm.concurrency import run_concurrently, until_first
from pyswarm.errors import Conflict, PermissionDenied, Unavailable
from pyswarm.host.nodeconfig import write_private
from pyswarm.transport.rpc import TLS

log = logging.getLogger(__name__)

Ask = Callable[[str, object], Awaitable[Any]]
"""Calls a method of the API (`Raft.Join`) on any other manager; `Any` is that method's response."""

_RETRY = 0.3
_JOIN_TIME = 180.0
ALONE = 5
"""How many times rarer a manager without others looks whether there are any."""


# ------------------------------------------------------------------------------------ a manager that joins


async def join(
    config: EtcdConfig,
    tls: Callable[[], TLS],
    ask: Ask,
    keep: Callable[[JoinRaftResponse], None],
    addresses: tuple[str, str] = ("", ""),
    progress: Callable[[str], None] = log.info,
    timeout: float = _JOIN_TIME,
) -> EtcdProcess:
    """Make this manager a voter: the way from nothing, and from wherever a former attempt was killed. `keep` is
    given the answer, for the keys in it, before etcd starts; who has begun already needs none. `addresses` are those
    for joining and of the API.

    Returns the running etcd, which the caller supervises and stops. Raises what the others answered: Conflict,
    PermissionDenied, or Unavailable when it took longer than `timeout`; MemberRemoved when the place was lost.
    """
    if not begun(config):
        join_addr, api_addr = addresses
        _, version = await find_etcd()
        request = JoinRaftRequest(
            peer_url=config.peer_url,
            member_id=held(config),
            join_addr=join_addr,
            api_addr=api_addr,
            etcd_version=shown(version),
        )
        answer: JoinRaftResponse = await _insist(lambda: ask("Raft.Join", request), progress, timeout)
        keep(answer)
        _make_room(config, answer.member_id)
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


def begun(config: EtcdConfig) -> bool:
    """Whether this manager's etcd has run before, and its data are good: then they say whom it belongs to."""
    return (config.directory / "begun").exists() and not (config.directory / "removed").exists()


def removed(config: EtcdConfig) -> None:
    """Remember that the cluster has taken this manager's member out: its data are of no more use."""
    with contextlib.suppress(FileNotFoundError):  # the whole directory is gone
        (config.directory / "removed").touch()


def held(config: EtcdConfig) -> str:
    """The id of the member that the data on disk are of; "" without any that are of use."""
    if (config.directory / "removed").exists():
        return ""
    with contextlib.suppress(FileNotFoundError):
        return (config.directory / "member").read_text().strip()
    return ""


def _make_room(config: EtcdConfig, member_id: str) -> None:
    """Start from empty data, unless they are this member's. A former member's are put aside, in `former`, until
    the node leaves or is demoted."""
    if held(config) == member_id:
        return
    directory = config.directory
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    (directory / "begun").unlink(missing_ok=True)
    if (config.data_dir / "member").exists():
        shutil.rmtree(directory / "former", ignore_errors=True)
        config.data_dir.rename(directory / "former")
    write_private(directory / "member", member_id.encode())
    (directory / "removed").unlink(missing_ok=True)


async def until_voter(config: EtcdConfig, tls: TLS, timeout: float = _JOIN_TIME) -> None:
    """Wait until this running member is a voter, to which the leader makes it. Raises Unavailable in the end."""
    try:
        async with EtcdClient([config.local_endpoint], tls) as client, asyncio.timeout(timeout):
            while True:
                status = await client.status(config.local_endpoint)
                if status is not None and status.leader and not status.isLearner:
                    return
                await asyncio.sleep(_RETRY / 3)
    except TimeoutError:
        raise Unavailable(
            f"this manager has not become a voter within {timeout:.0f} s: start the others, or try again later"
        ) from None


async def watch_place(
    config: EtcdConfig,
    tls: Callable[[], TLS],
    ask: Ask,
    others: Callable[[], bool] = lambda: True,
    period: float = 3.0,
) -> None:
    """Returns when the others say that this manager's member is one no more, which they are asked whenever its etcd
    knows of no leader (it does not even answer then, after a start): those that took it out do not speak to it.
    Runs for ever else. `others` tells whether there are any."""
    async with EtcdClient([config.local_endpoint], tls()) as client:
        while True:
            if not others():
                await asyncio.sleep(in_step(ALONE * period))
                continue
            await asyncio.sleep(period)
            await client.configure(tls=tls())
            member_id = held(config)
            if not member_id or await client.follows(config.local_endpoint):
                continue
            request = JoinRaftRequest(peer_url=config.peer_url, member_id=member_id)
            with contextlib.suppress(Unavailable, Conflict, PermissionDenied):
                answer: JoinRaftResponse = await ask("Raft.Join", request)
                if answer.member_id != member_id:
                    return


async def _insist(call: Callable[[], Awaitable[Any]], progress: Callable[[str], None], timeout: float) -> Any:
    """Repeat a call while the others are not ready, saying why once for each reason."""
    loop = asyncio.get_running_loop()
    deadline = loop.time() + timeout
    told: set[str] = set()
    while True:
        try:
            return await call()
        except Unavailable as error:
            if loop.time() > deadline:
                raise
            if str(error) not in told:
                told.add(str(error))
                progress(str(error))
        await asyncio.sleep(_RETRY)
