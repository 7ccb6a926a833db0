"""Upgrades PostgreSQL by streaming a dump of the old server into a new one.

pg_upgrade needs both versions' programs in one container, and an official image has only its own. The new image's
pg_dump reads the old server, as PostgreSQL's manual recommends, through a socket among the old files."""

import json
import posixpath
import re
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

from pyswarm.objects import Task
from pyswarm.objects.anonymous_volumes import clean_path, is_within, mount_at
from pyswarm.operations.databases import tools
from pyswarm.operations.databases.idle_jobs import Job
from pyswarm.operations.databases.servers import SOCKETS, TemporaryServer, find_superuser, prepare_postgresql
from pyswarm.operations.databases.tools import ToolFailed
from pyswarm.operations.databases.upgrade import postgresql_scripts as scripts
from pyswarm.operations.databases.upgrade.methods import Change, Facts, Method, Needs, RowCounts, refuse
from pyswarm.operations.volumes.events import Notice, OnEvent, Step, StepBegun
from pyswarm.plumbing.concurrency import both
from pyswarm.rules.data.engines import POSTGRESQL
from pyswarm.rules.databases.dumps.postgresql import TOOLS
from pyswarm.rules.databases.log_scripts import SLOT
from pyswarm.rules.databases.server_commands import find_server_command
from pyswarm.specs import tag_of
lazy from pyswarm.client import Client

Query = Callable[[str, str], Awaitable[list[Any]]]  # `Any`: JSON
"""Runs statements, whose rows are JSON values, in the database with a name."""

_MAX_LOG_SIZE = 1 << 30
"""The default of `max_wal_size`, with which the new server loads the dump."""
_EMPTY_SIZE = 64 << 20
_BUILT_IN = ("template1", "postgres")
"""The databases that initdb makes. Each is replaced over a connection to the other."""
_WHILE_LOADING = (
    *("--fsync=off", "--full_page_writes=off", "--synchronous_commit=off"),
    *("--wal_level=minimal", "--max_wal_senders=0", "--archive_mode=off", "--max_wal_size=1GB"),
)
"""The upgrade syncs the finished files once, before it switches to them."""
_OWN_DIRECTORY = re.compile(r"base|global|pg_(?!stat_tmp$|.*\.conf$).*")
_UNKNOWN_SETTING = re.compile(r'unrecognized configuration parameter "([^"]+)" in file "([^"]+)" line (\d+)')


@dataclass(frozen=True, slots=True, kw_only=True)
class Survey:
    """What the old server says about itself."""

    server: Mapping[str, Any]
    """The fields of `SURVEY`."""
    extensions: Mapping[str, Mapping[str, str]]
    """For each database, its extensions' versions."""


async def _take_survey(query: Query) -> Survey:
    (server,) = await query(scripts.SURVEY, "template1")
    extensions = {name: dict(await query(scripts.EXTENSIONS, name)) for name in server["databases"]}
    return Survey(server=server, extensions=extensions)


def _as_conninfo(database: str) -> str:
    """A plain name with `=` in it would be read as connection settings."""
    escaped = database.replace("\\", "\\\\").replace("'", "\\'")
    return f"dbname='{escaped}'"


# ------------------------------------------------------------------------------------------------ checks


def _find_directory(facts: Facts, old_directory: str) -> str | None:
    return next(filter(None, facts.get("PGDATA", ())), None)


async def _check(client: Client, change: Change, task: Task | None) -> Needs:
    problems, warnings = list(_find_layout_problems(change)), list[str]()

    async def query(statements: str, database: str) -> list[Any]:
        assert task is not None
        rows = await tools.query(client, task, TOOLS, statements, f"--dbname={_as_conninfo(database)}")
        return [json.loads(row) for row in rows]

    if task is not None:
        try:
            survey = await _take_survey(query)
        except ToolFailed as error:
            warnings.append(f"the extensions can be checked only once the database has stopped: {error}")
        else:
            problems += _find_problems(change, survey)
            warnings += _list_warnings(survey)
    refuse(change, problems)
    size = int(change.facts["data_size"][0]) * 1024
    return Needs(
        size=size + min(size, _MAX_LOG_SIZE) + _EMPTY_SIZE,
        other_directories=[*_linked(change, "log_link"), *_linked(change, "tablespace_link")],
        warnings=warnings,
    )


def _linked(change: Change, fact: str) -> list[str]:
    """Return the paths to which links among the old files lead."""
    return [clean_path(posixpath.join(change.old.directory, link)) for link in change.facts.get(fact, ())]


def _find_layout_problems(change: Change) -> Iterator[str]:
    if change.facts.get("standby"):
        yield "it is a standby: upgrade its primary, and copy that anew"
    if change.facts.get("nameless") and mount_at(change.new.mounts, "/etc/passwd") is None:
        yield (
            f"{tag_of(change.new.spec)} has neither a name for user {change.facts['uid'][0]} nor nss_wrapper, and "
            "initdb needs one: choose an official image, or mount an /etc/passwd with that user"
        )
    if unknown := ", ".join(change.facts.get("unknown_setting", ())):
        yield f"{change.new.server} has no setting {unknown}: remove it from the command or the configuration"
    # The official entrypoint stands in for the image's own: the service's options are all that matters here.
    command = find_server_command(
        change.new.container, {"Entrypoint": ["entrypoint.sh"]}, POSTGRESQL.programs
    )
    flags = command.options if command else ()
    if any(flag.startswith("-D") or re.search("data[_-]directory=", flag) for flag in flags):
        yield "its command names the data directory: set PGDATA instead"
    for mount in change.old.mounts:
        top = posixpath.relpath(clean_path(mount.target), change.old.directory).partition("/")[0]
        if _OWN_DIRECTORY.fullmatch(top):
            yield f"{mount.target} is a mount of its own: dump the database, and load it into a service with one mount"


def _find_problems(change: Change, survey: Survey) -> Iterator[str]:
    image, server = tag_of(change.new.spec), survey.server
    if available := change.facts.get("extension"):  # an image without pg_config lists none
        for database, extensions in survey.extensions.items():
            if missing := ", ".join(name for name in extensions if name not in available):
                yield (
                    f"{image} lacks the extension {missing}, which database {database} uses: choose an image that "
                    "has it, or drop it"
                )
    for database, extensions in survey.extensions.items():
        installed, (offered, *_) = extensions.get("timescaledb"), change.facts.get("timescaledb", [""])
        # A dump has the extension's catalog, which differs between its versions.
        if installed and offered and installed != offered:
            yield (
                f"database {database} has TimescaleDB {installed}, and {image} has {offered}: choose an image with "
                "the same version, or first run `ALTER EXTENSION timescaledb UPDATE` with the old PostgreSQL"
            )
    if closed := ", ".join(server["closed_databases"]):
        yield f"database {closed} cannot be dumped: run `ALTER DATABASE ... ALLOW_CONNECTIONS true`, or drop it"
    if server["prepared_transactions"]:
        yield "a dump would lose its prepared transactions: commit them or roll them back"


def _list_warnings(survey: Survey) -> Iterator[str]:
    if slots := ", ".join(slot for slot in survey.server["replication_slots"] if slot != SLOT):
        yield f"the replication slot {slots} is not carried over, so its replica must be copied anew"
    if subscriptions := ", ".join(survey.server["subscriptions"]):
        yield f"the subscription {subscriptions} is carried over disabled: enable and refresh it afterwards"


# ------------------------------------------------------------------------------------------------ the conversion


class _Conversion:
    def __init__(self, change: Change, old: Job, new: Job, on_event: OnEvent) -> None:
        self._change = change
        self._old = old
        self._new = new
        self._on_event = on_event
        # The official entrypoint changes to this user if it starts as root.
        self._new_user = "postgres" if change.facts["uid"][0] == "0" else ""

    async def run(self) -> tuple[RowCounts, RowCounts]:
        change = self._change
        directory = change.old.directory
        old = await prepare_postgresql(self._old, change.old.container, directory, sockets=directory)
        superuser = await find_superuser(old)
        await old.start()
        query_old = partial(self._query, superuser, change.old_files)
        query_new = partial(self._query, superuser, SOCKETS)
        survey = await _take_survey(query_old)
        refuse(change, list(_find_problems(change, survey)))
        new = await self._start_new(superuser, survey)

        databases = sorted(survey.server["databases"], key=lambda name: (name not in _BUILT_IN, name))
        await self._new.run(scripts.COPY_ROLES, superuser, change.old_files, survey.server["superuser"])
        for database in databases:
            await self._copy(superuser, database)

        self._on_event(StepBegun(Step.COUNTING))
        counts = await both(
            _count_and_stop(old, query_old, databases), _count_rows(query_new, databases, analyze=True)
        )
        await new.stop()
        await self._new.run(scripts.CHECK_STOPPED, change.new.directory, user=self._new_user)
        return counts

    async def _query(self, superuser: str, socket: str, statements: str, database: str) -> list[Any]:
        output = await self._new.run(
            scripts.QUERY, superuser, socket, _as_conninfo(database), source=statements
        )
        return [json.loads(row) for row in output.split("\n") if row]

    async def _start_new(self, superuser: str, survey: Survey) -> TemporaryServer:
        change, user = self._change, self._new_user
        directory, log = change.new.directory, _linked(change, "log_link")
        mount = mount_at(change.new.mounts, directory)
        assert mount is not None, "the plan has found its volume"
        # The old files' directory may now be a parent of the new one, and another image may have another user.
        owned = (mount.target, directory, *log, *_linked(change, "tablespace_link"))
        await self._new.run(scripts.MAKE_DIRECTORIES, *owned)
        options = [*_initdb_options(superuser, survey), *(f"--waldir={path}" for path in log)]
        await self._new.run(scripts.INITIALIZE, directory, *options, user=user)
        await self._new.run(scripts.COPY_SETTINGS, change.old_files, directory)
        server = await prepare_postgresql(
            self._new, change.new.container, directory, previous=change.old_files
        )
        await self._disable_unknown_settings(server)
        await server.start(*_WHILE_LOADING)
        return server

    async def _disable_unknown_settings(self, server: TemporaryServer) -> None:
        """Comment out the settings that the new version has removed, in the copied files. Any other stops its start."""
        change, user = self._change, self._new_user
        errors = await server.read_errors("-C", "port")
        for name, path, line in _UNKNOWN_SETTING.findall(errors):
            mount = mount_at(change.new.mounts, path)
            if not is_within(path, change.new.directory) or mount != mount_at(
                change.new.mounts, change.new.directory
            ):
                refuse(change, [f"{change.new.server} has no setting {name}: remove it from {path}"])
            await self._new.run('sed -i "$1s/^/# /" "$2"', line, path, user=user)
            self._on_event(
                Notice(f"{change.new.server} has no setting {name}, so it is commented out in {path}")
            )

    async def _copy(self, superuser: str, database: str) -> None:
        self._on_event(StepBegun(Step.COPYING, database))
        other = "postgres" if database == "template1" else "template1"
        options = ("--clean",) if database in _BUILT_IN else ()
        source = self._change.old_files
        try:
            await self._new.run(
                scripts.COPY_DATABASE, superuser, source, _as_conninfo(database), other, *options
            )
        except ToolFailed as error:
            raise ToolFailed(f"database {database} was not copied: {error}") from None


async def _count_and_stop(server: TemporaryServer, query: Query, databases: Sequence[str]) -> RowCounts:
    counts = await _count_rows(query, databases, analyze=False)
    await server.stop()
    return counts


async def _count_rows(query: Query, databases: Sequence[str], *, analyze: bool) -> RowCounts:
    """A dump has no statistics for the planner, so the new server must `analyze` before it serves."""
    statements = scripts.COUNT_ROWS + ("ANALYZE;" if analyze else "")
    counts: dict[str, int] = {}
    for database in databases:
        counts |= {f"{database}.{table}": rows for table, rows in await query(statements, database)}
    return counts


def _initdb_options(superuser: str, survey: Survey) -> Iterator[str]:
    """Yield the options that give the new server the old one's defaults, whatever the variables say by now."""
    template = survey.server["template"]
    yield f"--username={superuser}"
    yield f"--encoding={survey.server['encoding']}"
    yield f"--lc-collate={template['datcollate']}"
    yield f"--lc-ctype={template['datctype']}"
    if provider := {"i": "icu", "b": "builtin"}.get(template.get("datlocprovider")):
        yield f"--locale-provider={provider}"
        yield f"--{provider}-locale={template.get('datlocale') or template.get('daticulocale')}"
    if rules := template.get("daticurules"):
        yield f"--icu-rules={rules}"
    if survey.server["has_checksums"]:
        yield "--data-checksums"
    if survey.server["log_segment"] != "16MB":
        yield "--wal-segsize=" + survey.server["log_segment"].replace("MB", "").replace("1GB", "1024")


METHOD = Method(
    probe=scripts.PROBE,
    probe_options=scripts.PROBE_OPTIONS,
    find_directory=_find_directory,
    check=_check,
    convert=lambda change, old, new, on_event: _Conversion(change, old, new, on_event).run(),
    is_in_place=False,
)
