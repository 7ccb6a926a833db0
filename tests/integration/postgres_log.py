"""A real PostgreSQL and restic under the agent's log commands, without containers."""

import asyncio
import itertools
import os
import shutil
import signal
import subprocess
import time
from contextlib import nullcontext, suppress
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

from node_agent.commands.database_logs import DatabaseLogCommands
from node_agent.volumes.backup import BackupJob, VolumeBackups, backups_of
from pyswarm.api import node_commands as ask
from pyswarm.objects import LogState, Task
from pyswarm.operations.backups import replay
from pyswarm.operations.databases.idle_jobs import _PRELUDE, WORK_DIRECTORY
from pyswarm.rules.backups.log_windows import find_ranges
from pyswarm.rules.backups.retention import LogMark

PROGRAMS = Path(os.environ.get("POSTGRES_PROGRAMS", "/usr/lib/postgresql/15/bin"))
AS_POSTGRES = {"user": "postgres", "group": "postgres", "cwd": "/"}
ENVIRONMENT = {"PATH": f"{PROGRAMS}:/usr/bin:/bin", "TZ": "Asia/Kathmandu"}


def run(*command: object) -> str:
    done = subprocess.run(
        list(map(str, command)), capture_output=True, text=True, env=ENVIRONMENT, **AS_POSTGRES
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout.strip()


def make_directory(path: Path) -> Path:
    path.mkdir(parents=True)
    shutil.chown(path, "postgres", "postgres")
    return path


class Server:
    def __init__(self, data: Path, sockets: Path) -> None:
        self.data, self.sockets = data, make_directory(sockets)

    def start(self, options: str = "") -> None:
        options = f"--listen_addresses= --unix_socket_directories={self.sockets} {options}"
        run("pg_ctl", "start", "-D", self.data, "-l", self.sockets / "log", "-o", options)

    def sql(self, *statements: str) -> str:
        return run(
            "psql", "-XqAt", "-h", self.sockets, "-v", "ON_ERROR_STOP=1", *(f"-c{s}" for s in statements)
        )

    def processes(self) -> list[int]:
        pid = int((self.data / "postmaster.pid").read_text().split()[0])
        return [pid, *map(int, Path(f"/proc/{pid}/task/{pid}/children").read_text().split())]

    def send(self, number: int) -> None:
        for pid in self.processes():
            with suppress(ProcessLookupError):
                os.kill(pid, number)

    def kill(self) -> None:
        with suppress(FileNotFoundError):
            self.send(signal.SIGKILL)
        for lock in (self.data / "postmaster.pid", *self.sockets.glob("*.lock")):
            lock.unlink(missing_ok=True)


class Node:
    """The volume `db`, whose server has the table `t`."""

    def __init__(self, directory: Path, segment_size: int = 1) -> None:
        self.directory, self.root = directory, directory / "volumes"
        self.server = Server(make_directory(self.root / "db") / "sub dir", directory / "sockets")
        run("initdb", "--no-sync", f"--wal-segsize={segment_size}", "--auth=trust", self.server.data)
        self.server.start()
        self.server.sql("CREATE TABLE t (n int, padding text)")
        self.backups, self.skew, self.history, self.position = VolumeBackups(self.root), 0.0, "", 0
        self.request = ask.ListLog(
            name="db",
            to=str(directory / "share/volumes"),
            log_to=str(directory / "share/log-db"),
            secret="RESTIC_PASSWORD=word",
            series="series",
        )
        self.programs = make_directory(directory / "bin")
        self._ids = map(str, itertools.count())
        self.restart_agent()

    def restart_agent(self) -> None:
        moves = SimpleNamespace(backups=self.backups, data=lambda name: self.root / name)
        commands = DatabaseLogCommands(self.root, moves, self, lambda: {"task": Task(id="task")}, self)
        self._handlers = commands.handlers()

    def now(self) -> float:
        return time.time() + self.skew

    async def exec(self, task_id, request, stdin):
        environment = ENVIRONMENT | dict(entry.split("=", 1) for entry in request.env)
        environment["PATH"] = f"{self.programs}:{environment['PATH']}"
        # A container has its own files, and sees no other server's entrypoint.
        private = str(self.programs)
        argv = [word.replace("/var/tmp", private).replace("/proc/", private) for word in request.argv]
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
        process = await asyncio.create_subprocess_exec(*argv, env=environment, **pipes, **AS_POSTGRES)
        output, errors = await process.communicate()

        async def events():
            for event in (("stdout", output), ("stderr", errors), ("exit", b"%d" % process.returncode)):
                yield event

        return events()

    async def ask(self, kind, **fields):
        shared = {name: getattr(self.request, name) for name in ("name", "to", "log_to", "secret", "series")}
        return await self._handlers[kind](ask.read(kind, kind(**shared | fields).arguments()), None)

    async def ship(self, **fields) -> ask.Shipped:
        shipped = await self.ask(
            ask.ShipLog,
            task="task",
            path=str(self.server.data),
            directory="/sub dir",
            generation="first",
            **{"history": self.history, "new_history": f"history{next(self._ids)}", **fields},
        )
        self.history, self.position = shipped["history"], shipped["position"]
        return shipped

    async def release(self) -> None:
        request = ask.ReleaseLog(name="db", task="task", path=str(self.server.data), directory="/sub dir")
        await self._handlers[ask.ReleaseLog](request, None)

    async def back_up(self, data: Path | None = None) -> str:
        job = BackupJob(
            repository=backups_of(self.request), data=data or self.root / "db", expects_repository=False
        )
        if self.history:
            job = replace(job, log_mark=str(LogMark(self.history, self.position)))
        self.server.send(signal.SIGSTOP)
        try:
            return (await self.backups.save([job], nullcontext))[0]
        finally:
            self.server.send(signal.SIGCONT)

    async def ranges(self):
        return list(find_ranges("db", await self.ask(ask.ListLog), LogState()))

    async def restore(self, snapshot: str, until: float | None) -> tuple[Server, float | None]:
        """Return a server that is not yet started, and the time of the last commit."""
        name = f"scratch{next(self._ids)}"
        await self.backups.load(backups_of(self.request), snapshot, self.root / name)
        fetched = await self.ask(ask.FetchLog, scratch=name, snapshot=snapshot, until=until)
        data, work = self.root / name / "sub dir", make_directory(self.directory / f"work-{name}")
        script = _PRELUDE.replace(WORK_DIRECTORY, str(work)) + replay.REPLAY
        output = run("sh", "-c", script, "sh", *replay.replay_arguments(str(data), fetched, until))
        return Server(data, self.directory / f"sockets-{name}"), replay.read_outcome(output, fetched)

    async def query_at(
        self, snapshot: str, until: float | None, query: str = "SELECT count(*) FROM t"
    ) -> str:
        server, _ = await self.restore(snapshot, until)
        server.start()
        try:
            return server.sql(query)
        finally:
            server.kill()

    def insert(self, count: int, size: int = 1) -> None:
        self.server.sql(f"INSERT INTO t SELECT n, repeat('x', {size}) FROM generate_series(1, {count}) n")
