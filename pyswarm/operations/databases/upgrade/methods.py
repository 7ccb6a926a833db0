"""What an engine's method of upgrading gets, and what it has to provide."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass

from pyswarm.errors import Invalid
from pyswarm.objects import Service, Task
from pyswarm.operations.databases.idle_jobs import Job
from pyswarm.operations.volumes.events import OnEvent
from pyswarm.rules.data.engines import MARIADB, SERVER_PROGRAMS
from pyswarm.rules.data.versions import Server
from pyswarm.rules.databases.server_commands import find_server_command, list_needed_programs
from pyswarm.specs import ContainerSpec, Mount, ServiceSpec, tag_of
lazy from pyswarm.client import Client

Facts = Mapping[str, Sequence[str]]
"""The `name=value` lines that a script has printed in a container of the new image, by name."""
RowCounts = Mapping[str, int]
"""By the full name of the table or collection."""
_ROOM_TO_CONVERT = 256 << 20
"""Bytes for the logs and system tables that a new server writes next to the old ones."""
# A health check may be a script for bash, and use its builtins.
_LIST_MISSING = r"""
for name; do
    { command -v "$name" || bash -c 'command -v "$0"' "$name"; } > /dev/null 2>&1 || echo "$name"
done
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Side:
    """The database's service before or after the upgrade."""

    server: Server
    spec: ServiceSpec
    mounts: Sequence[Mount]
    """The container's mounts, with its anonymous volumes under their names."""
    directory: str
    """The path of the database's files in the container."""

    @property
    def container(self) -> ContainerSpec:
        return self.spec.task.container


@dataclass(frozen=True, slots=True, kw_only=True)
class Change:
    service: Service
    old: Side
    new: Side
    old_files: str
    """The path of the old files in a container of the new image."""
    facts: Facts

    @property
    def owner(self) -> str:
        """The old files' user and group, as whom a server can open them."""
        return self.facts["owner"][0]


@dataclass(frozen=True, slots=True, kw_only=True)
class Needs:
    size: int
    """The bytes that the new files take at most."""
    other_directories: Sequence[str] = ()
    """Further paths in the container with a part of the database, such as its log."""
    warnings: Sequence[str] = ()


Convert = Callable[[Change, Job, Job, OnEvent], Awaitable[tuple[RowCounts, RowCounts]]]
FindProblems = Callable[["Client", Change, Task | None], Awaitable[Sequence[str]]]


@dataclass(frozen=True, slots=True, kw_only=True)
class Method:
    probe: str
    """Prints `Facts`. It gets the path of the old files."""
    probe_options: str = ""
    """Prints more of them. It gets the options of the new server's command."""
    find_directory: Callable[[Facts, str], str | None]
    """Returns where the new image looks for its files, given where the old one has them. None if that is unknown."""
    check: Callable[[Client, Change, Task | None], Awaitable[Needs]]
    """Raises Invalid for what would fail. It gets the old server's task, if that runs."""
    convert: Convert
    """Makes the new files with a container of the old and of the new image, and returns the rows that each server has
    counted. Both servers have stopped cleanly by then."""
    is_in_place: bool
    """Whether both containers work on a copy of the old files. Otherwise the new one starts without any."""


def in_place(convert: Convert, find_problems: FindProblems, probe: str = "") -> Method:
    """Return the method of an engine whose new server converts a copy of the old files where they are."""

    async def check(client: Client, change: Change, task: Task | None) -> Needs:
        refuse(change, await find_problems(client, change, task))
        return Needs(size=int(change.facts["size"][0]) * 1024 + _ROOM_TO_CONVERT)

    return Method(
        probe=probe,
        find_directory=lambda _, directory: directory,
        check=check,
        convert=convert,
        is_in_place=True,
    )


async def probe_command(job: Job, container: ContainerSpec, method: Method) -> str:
    """Return lines of `Facts` about the programs and options that the container needs, and the job's image lacks."""
    image = await job.read_image()
    needed = list_needed_programs(container, image)
    missing = (await job.run(_LIST_MISSING, *needed)).split()
    facts = "".join(f"missing={program}, which its {needed[program]} runs\n" for program in missing)
    if method.probe_options and (command := find_server_command(container, image, tuple(SERVER_PROGRAMS))):
        facts += await job.run(method.probe_options, *command.options)
    return facts


def require_programs(change: Change) -> None:
    """Raise Invalid if the upgraded service could not start, or never get healthy."""
    advice = "change that in the same edit"
    if change.new.server.engine == MARIADB.name:
        advice += ". From 11 on, mysqladmin is mariadb-admin, mysql is mariadb, and mysqld is mariadbd"
    if missing := change.facts.get("missing"):
        refuse(change, [f"{tag_of(change.new.spec)} has no {', and no '.join(missing)}: {advice}"])


def refuse(change: Change, problems: Sequence[str]) -> None:
    """Raise Invalid if there are any problems."""
    if problems:
        raise Invalid(f"service {change.service.spec.name} cannot be upgraded: {'; '.join(problems)}")
