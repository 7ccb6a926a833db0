"""Finds the database that a service runs, and runs its engine's tools in a task."""

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import aclosing
from dataclasses import dataclass

from pyswarm.api import ExecInputMessage, ExecStart
from pyswarm.docker.container_state import state
from pyswarm.errors import Conflict, Invalid, Unavailable
from pyswarm.objects import DatabaseFiles, MountContent, Service, Task
from pyswarm.plumbing.clock import SystemClock
from pyswarm.plumbing.concurrency import run_concurrently, until_first
from pyswarm.remote.changes import changes, read_until
from pyswarm.rules.data import engines
from pyswarm.rules.data.contents import contents_of_service, server_contents
from pyswarm.rules.databases.dumps.framing import DumpHeader
from pyswarm.rules.databases.dumps.recognition import LOADING_SQLITE
from pyswarm.rules.databases.dumps.scripts import ERROR_LIMIT, Tools, describe_failure
from pyswarm.rules.databases.dumps.tools import SUPPORTED, TOOLS, choose_dumped, dumpable
lazy from pyswarm.client import Client

REPORT_WAIT = 20.0
"""Seconds after a task's start within which its node has reported a new database."""
POLL_INTERVAL = 0.25
_FOR_OTHER_DATA = (
    "Save its files with `pyswarm volume backup VOLUME`, and give them to another stack with "
    "`pyswarm volume restore --from-volume VOLUME TARGET`"
)


class ToolFailed(Invalid):
    """A script has exited with an error. The message has the end of its error output."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Database:
    service: Service
    content: MountContent
    """The mount that holds it."""
    files: DatabaseFiles
    tasks: Sequence[Task]
    """Those whose containers run, by slot."""

    @property
    def name(self) -> str:
        return self.service.spec.name

    @property
    def tools(self) -> Tools:
        return TOOLS[self.files.engine]

    def running_task(self) -> Task:
        """Return the first running task. Raises Conflict if there is none."""
        if not self.tasks:
            raise Conflict(t"service {self.name} has no running task: see `pyswarm why {self.name}`")
        return self.tasks[0]


async def find_database(client: Client, name: str, *, with_sqlite: bool = False) -> Database:
    """Return the database of a service, which need not run. Raises Invalid unless its engine has tools, or is SQLite
    and that is allowed."""

    async def read() -> tuple[Service, list[Task], list[MountContent]]:
        service = await client.get(Service, name)
        wanted = await client.tasks([("service", service.id), ("desired-state", "running")])
        tasks = sorted((task for task in wanted if state(task) == "running"), key=lambda task: task.slot)
        return (
            service,
            tasks,
            [*contents_of_service(service), *(c for task in tasks for c in task.status.contents)],
        )

    def is_reported(result: tuple[Service, list[Task], list[MountContent]]) -> bool:
        _, tasks, contents = result
        return any(content.database for content in contents) or not any(map(_may_be_initializing, tasks))

    reports = changes(client, read, poll=POLL_INTERVAL, timeout=REPORT_WAIT, connected=False)
    service, tasks, contents = await read_until(reports, is_reported)
    if (content := choose_dumped(contents) if with_sqlite else dumpable(contents)) and content.database:
        return Database(service=service, content=content, files=content.database, tasks=tasks)
    if with_sqlite and tasks and contents and not server_contents(contents):
        # A report may be ten minutes old, and the node looks again for the dump.
        files = DatabaseFiles(engine=engines.SQLITE.name)
        return Database(service=service, content=contents[0], files=files, tasks=tasks)
    raise Invalid(_explain_absence(service, tasks, contents))


def _may_be_initializing(task: Task) -> bool:
    return SystemClock().now() - task.status.started_at < REPORT_WAIT


def _explain_absence(service: Service, tasks: Sequence[Task], contents: Sequence[MountContent]) -> str:
    name = service.spec.name
    if files := next((content.database for content in contents if content.database), None):
        if files.engine == engines.SQLITE.name:
            return f"service {name} has SQLite. {LOADING_SQLITE}"
        return f"service {name} has {engines.describe(files)}, not {SUPPORTED}. {_FOR_OTHER_DATA}"
    if not tasks:
        return f"service {name} has no running task, and no known database: see `pyswarm why {name}`"
    return f"no mount of service {name} holds a database of {SUPPORTED}. {_FOR_OTHER_DATA}"


async def run(
    client: Client,
    task: Task,
    argv: Sequence[str],
    source: bytes | AsyncIterator[bytes] = b"",
    on_errors: Callable[[bytes], object] = bytes,
    *,
    user: str = "",
) -> bytes:
    """Run a command, such as a `Tools.command`, with the input `source`, and return its output.

    Raises ToolFailed, or the error of `source` or of `on_errors`, which gets the error output as it arrives. The
    command is then killed, and never sees the end of its input."""
    inputs: asyncio.Queue[ExecInputMessage] = asyncio.Queue(2)

    async def messages() -> AsyncIterator[ExecInputMessage]:
        start = ExecStart(task=task.id, argv=tuple(argv), user=user, stdin=True)
        yield ExecInputMessage(start=start, kind="start")
        while True:
            yield await inputs.get()

    async def feed() -> None:
        if isinstance(source, bytes):
            await inputs.put(ExecInputMessage(data=source))
        else:
            async for chunk in source:
                await inputs.put(ExecInputMessage(data=chunk))
        await inputs.put(ExecInputMessage(kind="eof"))

    async def collect() -> bytes:
        output, errors = bytearray(), b""
        async with aclosing(client.exec(messages())) as replies:
            async for reply in replies:
                if reply.kind == "stdout":
                    output += reply.data
                elif reply.kind == "stderr":
                    on_errors(reply.data)
                    errors = (errors + reply.data)[-ERROR_LIMIT:]
                elif code := int(reply.data or b"0"):
                    raise ToolFailed(describe_failure(code, errors))
                else:
                    return bytes(output)
        raise Unavailable(f"the connection to task {task.name} was lost")

    async with run_concurrently(collect(), feed()) as (collecting, feeding):
        await until_first(collecting, feeding)
        if feeding.done():
            feeding.result()
        return await collecting


async def describe_server(client: Client, task: Task, engine: str) -> DumpHeader:
    """Log in to a task's server. Raises ToolFailed if that fails, or if it is still being initialized."""
    tools = TOOLS[engine]
    return DumpHeader.from_description(engine, await run(client, task, tools.command(tools.describe)))


async def query(client: Client, task: Task, tools: Tools, statements: str, *options: str) -> list[str]:
    """Run SQL as the superuser, and return its rows. `options` are for `psql` or `mysql`. Raises ToolFailed."""
    output = await run(client, task, tools.command('client "$@"', *options), statements.encode())
    return output.decode(errors="replace").splitlines()
