"""Makes a database's new files: a temporary server initializes them as the service would, and takes the dump."""

import asyncio
from collections.abc import AsyncGenerator
from contextlib import aclosing, suppress
from dataclasses import dataclass, replace

from pyswarm.errors import Conflict, Invalid, NotFound, Unavailable, reworded
from pyswarm.objects import Task
from pyswarm.operations.databases import tools
from pyswarm.operations.databases.jobs import describe_job, on_node, running_job
from pyswarm.operations.databases.load.planning import LoadPlan, Target
from pyswarm.operations.databases.load.reading import DumpReader, edited
from pyswarm.operations.databases.servers import describe_container
from pyswarm.operations.databases.tools import ToolFailed, describe_server
from pyswarm.operations.volumes.events import Notice, OnEvent, Step, StepBegun
from pyswarm.remote.wait import last_lines
from pyswarm.rules.data import engines
from pyswarm.rules.databases.dumps import mysql, postgresql
from pyswarm.rules.databases.dumps.framing import DumpHeader
from pyswarm.rules.databases.dumps.loading import Load, check_fit
from pyswarm.rules.tasks.states import running
from pyswarm.specs import Mount
lazy from pyswarm.client import Client

START_TIMEOUT = 600.0
RETRY_DELAY = 0.5

_PACK = """
cd "$1" && command -v tar > /dev/null || exit 0
patterns=$2
set --
for name in $patterns; do
    [ ! -e "$name" ] || set -- "$@" "$name"
done
[ $# = 0 ] || tar -cf - "$@"
"""


@dataclass(frozen=True, slots=True)
class Carried:
    """What a load takes over from the old server. It has password hashes and keys, so it stays in memory."""

    accounts: bytes | None = None
    settings: bytes = b""
    """A tar archive of the configuration files in the data directory."""


async def read_carried(client: Client, plan: LoadPlan) -> Carried:
    """Read from the old server, while that still runs."""
    database = plan.target.database
    if plan.server is None:
        return Carried()
    task, scripts = database.running_task(), database.tools
    settings = await tools.run(
        client, task, ("sh", "-c", _PACK, "sh", plan.target.directory, scripts.settings)
    )
    if not plan.server.superuser:
        return Carried(settings=settings)
    return Carried(await tools.run(client, task, scripts.command(scripts.accounts)), settings)


async def make_files(
    client: Client, plan: LoadPlan, carried: Carried, reader: DumpReader, mount: Mount, on_event: OnEvent
) -> None:
    """Make the new files in `mount`, which stands in for the target's. The server has stopped when this returns."""
    target = plan.target
    database, scripts = target.database, target.database.tools
    on_event(StepBegun(Step.INITIALIZING))
    container = describe_container(database.service.spec.task.container, mount, target.directory)
    spec = describe_job(
        database.service.spec, replace(container, env=mysql.with_root_login(container.env)), "load"
    )
    async with running_job(client, on_node(spec, target.node_id), await_end=True) as task:
        server = await await_server(
            client, task, database.files.engine, f"a new, empty server for {database.name}"
        )
        check_fit(reader.dump.header, server, database.name)
        can_restrict = server.engine == engines.POSTGRESQL.name and bool(
            await tools.run(client, task, scripts.command(postgresql.ASK_FOR_RESTRICT))
        )
        load = Load(reader.dump, replace(server, databases=(plan.server or server).databases), can_restrict)
        if load.lacks_database:
            raise Invalid(f"the dump names no database, and neither do the variables of {database.name}")
        accounts = carried.accounts or await tools.run(client, task, scripts.command(scripts.accounts))
        try:
            await tools.run(client, task, scripts.command(scripts.prepare, *load.arguments), accounts)
            on_event(StepBegun(Step.LOADING))
            await _load(client, task, target, load, reader, on_event)
            on_event(StepBegun(Step.FINISHING))
            if plan.revokes_passwords:
                await tools.run(client, task, scripts.command(scripts.revoke, *load.arguments), accounts)
            await _report_missing_database(client, task, load, on_event)
            if carried.settings:
                await tools.run(client, task, ("tar", "-C", target.directory, "-xf", "-"), carried.settings)
            output = await tools.run(client, task, scripts.command(scripts.finish, *load.arguments), accounts)
        except ToolFailed as error:
            raise reworded(error, f"cannot load the dump: {error}") from None
    if names := postgresql.list_accounts_not_in_dump(output):
        on_event(
            Notice(
                f"warning: the dump grants nothing to {', '.join(names)}, which it does not have. To give such an "
                "account the privileges of one in the dump, run `GRANT role_in_dump TO account`"
            )
        )
    if names := postgresql.list_locked_out(output):
        on_event(
            Notice(
                f"warning: {', '.join(names)} cannot log in until your own pg_hba.conf has `md5` in place of "
                "`scram-sha-256`, which rejects MD5 hashes"
            )
        )
    if load.renamed:
        on_event(Notice(f"the dump's database {load.renamed} is named {server.database} here"))


async def _load(
    client: Client, task: Task, target: Target, load: Load, reader: DumpReader, on_event: OnEvent
) -> None:
    scripts, failures = target.database.tools, postgresql.FailedStatements()
    is_lenient = load.server.engine == engines.POSTGRESQL.name and not load.dump.is_framed
    is_whole = False

    async def read() -> AsyncGenerator[bytes]:
        nonlocal is_whole
        edit = scripts.make_edit(load)
        async for chunk in edited(reader.body(), edit) if edit else reader.body():
            yield chunk
        is_whole = True

    command = scripts.command(scripts.load, *load.arguments)
    async with aclosing(read()) as chunks:
        await tools.run(client, task, command, chunks, failures.read if is_lenient else bytes)
    if not is_whole:  # as after a `\q`
        raise ToolFailed("the engine's client has stopped before its end")
    if failures.skipped_grants:
        on_event(
            Notice(
                f"{failures.skipped_grants} owners or privileges were left out, because the dump does not create "
                f"their roles: those objects belong to {load.server.user}"
            )
        )


async def _report_missing_database(client: Client, task: Task, load: Load, on_event: OnEvent) -> None:
    """Warn if the dump has created its databases under their own names, and the app's is not among them."""
    dump, wanted = load.dump, load.server.database
    if dump.format != "cluster" or load.renamed or not wanted:
        return
    loaded = dump.header if dump.is_framed else await describe_server(client, task, load.server.engine)
    if wanted not in loaded.database_names and wanted != dump.header.database and loaded.database_names:
        names = ", ".join(loaded.database_names)
        on_event(Notice(f"warning: database {wanted} is empty, because the dump has only others: {names}"))


async def await_server(client: Client, task: Task, engine: str, title: str) -> DumpHeader:
    """Wait until a temporary server admits its user, and describe it. Raises Conflict with its `title`."""
    deadline = asyncio.get_running_loop().time() + START_TIMEOUT
    while True:
        try:
            return await describe_server(client, task, engine)
        except (ToolFailed, Conflict, NotFound, Unavailable) as error:
            cause = str(error)
        has_ended = True
        with suppress(NotFound):
            has_ended = not running(await client.get(Task, task.id))
        if has_ended or asyncio.get_running_loop().time() > deadline:
            log = "".join(f"\n  {line}" for line in await last_lines(client, task.id))
            raise Conflict(f"{title} did not start: {log or cause}")
        await asyncio.sleep(RETRY_DELAY)
