"""Dumps a task's database with the tools in its container."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from node_agent.archive.sqlite_dumps import SqliteDumps
from node_agent.command_exchange import Exchange, Handlers, on
from node_agent.interfaces import ExecInput, ExecRequest, RuntimePort, added_groups
from node_agent.threads import entered, in_thread
from node_agent.volumes import disk
from node_agent.volumes.store import check_name
from pyswarm.api.node_commands import DumpDatabase, Dumped, read
from pyswarm.errors import Invalid, NotFound, PyswarmError
from pyswarm.objects import Task
from pyswarm.plumbing.clock import Clock
from pyswarm.restic.meter import Meter
from pyswarm.rules.data.engines import SQLITE
from pyswarm.rules.databases.dumps.framing import Checksum, DumpHeader
from pyswarm.rules.databases.dumps.scripts import ERROR_LIMIT, Tools, describe_failure
from pyswarm.rules.databases.dumps.tools import SUPPORTED, TOOLS

CHUNK = 512 * 1024
"""The least bytes in a chunk of output. Each chunk has a cost in every process that relays it."""
START_WAIT = 60.0
"""Seconds after a task's start for which a dump waits until the server answers."""
RETRY_DELAY = 0.5
STALL_LIMIT = 900.0
"""Seconds for which a tool may print nothing, as when it waits for a lock. A backup holds up others meanwhile."""

Write = Callable[[bytes], Awaitable[object]]


@dataclass(eq=False, repr=False)
class DatabaseCommands:
    _runtime: RuntimePort
    _tasks: Callable[[], Mapping[str, Task]]
    """Returns the `Worker`'s tasks by id."""
    _sqlite: SqliteDumps
    _clock: Clock

    def handlers(self) -> Handlers:
        return on(DumpDatabase, self._send_dump)

    async def _send_dump(self, request: DumpDatabase, exchange: Exchange) -> Dumped:
        return await self.dump(request, exchange.send)

    async def dump(self, request: DumpDatabase, write: Write) -> Dumped:
        """Pass a dump to `write`. Raises Invalid if a tool fails, and the dump then lacks its trailer."""
        task, tools = self._tasks().get(request.task), TOOLS.get(request.engine)
        if task is None:
            raise NotFound(f"task {request.task} is not on this node")
        if request.engine == SQLITE.name:
            return {"version": "", "size": await self._sqlite.dump(task, write), "has_roles": True}
        if tools is None:
            raise Invalid(f"cannot dump {request.engine}: it is not {SUPPORTED}")
        if request.app_only:
            if not tools.app_login:
                raise Invalid(f"cannot dump {task.service_name}: `app-only` is only for MySQL and MariaDB")
            tools = replace(tools, login=tools.login + tools.app_login)
        checksum = Checksum()

        async def add(data: bytes) -> None:
            checksum.add(data)
            await write(data)

        header = DumpHeader.from_description(request.engine, await self._describe(task, tools))
        if not (header.superuser or request.app_only):
            raise Invalid(
                f"cannot dump all of {task.service_name}, because its variables do not give root's password. Set it "
                "there, or dump only the app's databases, without accounts: add `--app-only`, or for backups write "
                "`dump: app-only`"
            )
        await add(header.to_line())
        await self._run(task, tools.command(tools.dump), add)
        await add(checksum.trailer())
        return {"version": header.version, "size": checksum.size, "has_roles": bool(header.superuser)}

    async def _describe(self, task: Task, tools: Tools) -> bytes:
        """Return the output of `Tools.describe`. A server that has just started gets time to initialize."""
        output = bytearray()

        async def collect(data: bytes) -> None:
            output.extend(data[: CHUNK - len(output)])

        started_at = task.status.started_at or self._clock.now()
        while True:
            try:
                await self._run(task, tools.command(tools.describe), collect)
                return bytes(output)
            except Invalid:
                if self._clock.now() > started_at + START_WAIT:
                    raise
            output.clear()
            await asyncio.sleep(RETRY_DELAY)

    async def _run(self, task: Task, argv: tuple[str, ...], write: Write) -> None:
        # As the container's main process, PostgreSQL takes a killed orphan for a crash, and ends all its sessions.
        request = ExecRequest(argv=argv, groups=added_groups(task), kills_children_first=True, bulk=True)
        events = await self._runtime.exec(task.id, request, _no_input())
        errors, code = b"", None
        while code is None:
            chunks: list[bytes] = []
            size = 0
            try:
                async with asyncio.timeout(STALL_LIMIT):
                    while code is None and size < CHUNK:
                        kind, data = await anext(events)
                        if kind == "stdout":
                            chunks.append(data)
                            size += len(data)
                        elif kind == "stderr":
                            errors = (errors + data)[-ERROR_LIMIT:]
                        else:
                            code = int(data)
            except TimeoutError:
                raise Invalid(
                    f"cannot dump {task.service_name}: its tool has stalled for {STALL_LIMIT:g} s"
                ) from None
            if code:
                raise Invalid(f"cannot dump {task.service_name}: {describe_failure(code, errors)}")
            await write(b"".join(chunks))


@dataclass(eq=False, repr=False)
class BackupDumps:
    """Writes the dumps of one backup. A failed dump does not keep the volumes' files from being saved."""

    _databases: DatabaseCommands
    errors: dict[str, str] = field(default_factory=dict[str, str])
    """By a service's name, why its dump has failed."""

    async def write(self, dumps: Mapping[str, str], directory: Path, meter: Meter) -> None:
        """Write a file for each entry of `BackUpVolume.dumps`."""
        meter.phase = "dumping"
        for service, arguments in dumps.items():
            path = directory / check_name(service)
            try:
                await self._write_file(read(DumpDatabase, arguments), path, meter)
            except (PyswarmError, OSError) as error:
                is_worded = isinstance(error, Invalid)
                self.errors[service] = str(error) if is_worded else f"cannot dump {service}: {error}"
                await in_thread(path.unlink, missing_ok=True)
        meter.phase, meter.done = "preparing", 0

    async def _write_file(self, request: DumpDatabase, path: Path, meter: Meter) -> None:
        async with entered(lambda: path.open("wb")) as file:

            def store(data: bytes) -> None:
                if disk.is_nearly_full(path.parent):  # the database may need what is left
                    raise Invalid(f"cannot dump {path.name}: its node's disk is nearly full")
                meter.done += file.write(data)

            await self._databases.dump(request, partial(in_thread, store))


async def _no_input() -> AsyncIterator[ExecInput]:
    yield ("eof", b"")
