"""Checks a backup destination from the leader and from every node, and creates its data repository."""

import asyncio
import shutil
from collections import defaultdict
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import takewhile
from pathlib import Path

from manager.core.broker import LogBroker
from manager.data.transfers.transfer import ask_node
from pyswarm.api.node_commands import CheckRepository
from pyswarm.errors import Invalid, PyswarmError
from pyswarm.host import presence
from pyswarm.restic.repository import Repository, check_repository, is_missing, run_once
from pyswarm.rules.backups.secret_file import check_new_password
from pyswarm.rules.volumes.backup_rules import data_location, data_secret

MAX_CONCURRENT = 8
"""Nodes that connect at once. By default, sshd starts to refuse logins at ten."""
MAX_FAILURES = 3
"""Failed nodes after which no more are asked. Waiting for all nodes of a large cluster to fail would take minutes."""
_NOT_SHARED = (
    "the directory is not the one that the leader has: mount the same share on every node, or use an "
    "sftp: or s3: destination"
)
_SSH_ADVICE = "root logs in with its own SSH key, and must have accepted the server's host key"


@dataclass(frozen=True, slots=True, kw_only=True)
class Candidate:
    """A destination that the cluster is about to use."""

    state: Repository
    nodes: Mapping[str, str]
    """The host names of the nodes to check, by id."""
    leader: str
    expects_state: bool
    """Whether the cluster has used the state's repository, so that its absence is an error."""
    expects_data: bool


async def prepare_destination(broker: LogBroker, candidate: Candidate) -> bool:
    """Check the destination, create its data repository if that is missing, and return whether it was.

    Raises Invalid with the cause, and the nodes that it affects."""
    state = candidate.state
    state.environment(Path())  # refuses a malformed secret
    data = Repository(to=data_location(state.to), secret=data_secret(state.secret))
    await _check_nodes(broker, candidate.nodes, data, None)
    state_id = await _open(state, candidate.leader, expected=candidate.expects_state)
    if id := await _open(data, candidate.leader, expected=candidate.expects_data):
        await _check_nodes(broker, candidate.nodes, data, id)
        return False
    if not state_id:
        check_new_password(state.secret)
    new_directories = await asyncio.to_thread(_missing_directories, data.to)
    try:
        try:
            await run_once(data, "init")
            id = await check_repository(data)
        except PyswarmError as error:
            raise _refusal({_cause(error): [candidate.leader]}) from None
        await _check_nodes(broker, candidate.nodes, data, id)
    except PyswarmError:
        await asyncio.to_thread(_remove, new_directories)
        raise
    return True


async def _open(repository: Repository, leader: str, *, expected: bool) -> str:
    """Return the id of a repository as the leader sees it, or "" if it is missing and not `expected`."""
    try:
        return await check_repository(repository)
    except PyswarmError as error:
        if not is_missing(error):
            raise _refusal({_cause(error): [leader]}) from None
        if expected:
            raise Invalid(
                "the repository of the earlier backups is missing: check that its disk is mounted or its server "
                f"is reachable, or start an empty one by adding --new-repository ({error})"
            ) from None
        return ""


async def _check_nodes(broker: LogBroker, nodes: Mapping[str, str], data: Repository, id: str | None) -> None:
    """Raise Invalid unless every node can lock the repository with this id. The nodes take turns, because restic reads
    all other locks. With None, they only read, and the repository need not exist yet."""
    causes = defaultdict[str, list[str]](list)
    turns = asyncio.Semaphore(MAX_CONCURRENT if id is None else 1)
    request = CheckRepository(to=data.to, secret=data.secret, read_only=id is None)

    async def check(node: str) -> None:
        async with turns:
            if sum(map(len, causes.values())) >= MAX_FAILURES:
                return
            try:
                seen = await ask_node(broker, node, request)
                if id not in (None, seen):
                    causes[_NOT_SHARED].append(nodes[node])
            except PyswarmError as error:
                if not is_missing(error):
                    causes[_cause(error)].append(nodes[node])
                elif id is not None:
                    causes[_NOT_SHARED if data.to.startswith("/") else str(error)].append(nodes[node])

    await asyncio.gather(*map(check, nodes))
    if causes:
        raise _refusal(causes)


def _cause(error: PyswarmError) -> str:
    if "wrong password" in str(error):
        return "the destination has backups with another RESTIC_PASSWORD"
    if "unable to start the sftp session" in str(error):
        return f"{error} ({_SSH_ADVICE})"
    return str(error)


def _refusal(causes: Mapping[str, Sequence[str]]) -> Invalid:
    lines = sorted(f"\n  on {', '.join(sorted(hosts))}: {cause}" for cause, hosts in causes.items())
    return Invalid(f"the destination cannot be used, so the backup settings are unchanged:{''.join(lines)}")


def _missing_directories(to: str) -> Sequence[Path]:
    """Return the directories that creating a repository at `to` creates, innermost first."""
    if not to.startswith("/"):
        return ()
    try:
        return list(takewhile(lambda path: not presence.exists(path), (Path(to), *Path(to).parents)))
    except OSError:  # the directory may hold backups, and restic will name the error
        return ()


def _remove(new_directories: Sequence[Path]) -> None:
    """Remove a repository that was just created, and its new parent directories if they are empty."""
    if new_directories:
        shutil.rmtree(new_directories[0], ignore_errors=True)
    for parent in new_directories[1:]:
        with suppress(OSError):
            parent.rmdir()


def shares_disk(to: str, directory: Path) -> bool:
    """Return whether a destination is on the same file system as a local directory."""
    try:
        return to.startswith("/") and Path(to).stat().st_dev == directory.stat().st_dev
    except OSError:
        return False
