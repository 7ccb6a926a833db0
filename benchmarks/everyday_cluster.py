"""Runs and fills the cluster that `everyday.py` measures, and a dockerd with the same services and logs."""

import asyncio
import random
import subprocess
import sys
import time
from collections.abc import Awaitable, Iterable, Mapping, Sequence
from contextlib import AsyncExitStack, ExitStack, aclosing
from pathlib import Path
from types import SimpleNamespace

import aiohttp
from docker.types import ContainerSpec, TaskTemplate

from benchmarks.compose_commands import write_project
from benchmarks.docker_swarm import docker_swarm
from benchmarks.everyday_inputs import IMAGE, Log, Project, Size, word
from benchmarks.web_ui import signed_in
from deployer.deployment import Options, deploy
from deployer.loading import load
from pyswarm.client import Client
from pyswarm.specs import STACK_LABEL, ConfigSpec
from tests.clients.play import Engine, environment
from tests.e2e.browser import served
from tests.e2e.cluster import until
from tests.e2e.lab_cluster import LabCluster
from tests.scenarios.play import build_images

PYSWARM = str(Path(sys.executable).with_name("pyswarm"))
COMPOSE_SERVICES = 5
TIMEOUT = 900
"""The seconds that one command or request may take."""
AT_ONCE = 5
"""The number of concurrent writes that fill the cluster."""


def output(
    command: Sequence[str | Path], variables: Mapping[str, str], cwd: Path, stdin: bytes = b""
) -> bytes:
    done = subprocess.run(
        command, env=variables, cwd=cwd, input=stdin, capture_output=True, check=False, timeout=TIMEOUT
    )
    assert not done.returncode, f"exit code {done.returncode}: {done.stderr[-500:].decode(errors='replace')}"
    return done.stdout


class Docker:
    """Docker's CLI, connected to one of the two engines."""

    def __init__(self, address: str, directory: Path, project: Path) -> None:
        directory.mkdir()
        build_images(SimpleNamespace(address=address), directory)
        self._variables, self._project = environment(Engine(address, 0), directory), project
        self._containers: dict[str, str] = {}

    def __call__(self, *arguments: str, stdin: bytes = b"") -> bytes:
        return output(["docker", *arguments], self._variables, self._project, stdin)

    def container(self, service: str) -> str:
        """Return the container of a service whose task is never replaced."""
        if service not in self._containers:
            self._containers[service] = self("ps", "--quiet", f"--filter=name={service}").decode().strip()
        return self._containers[service]

    def log(self, service: str, text: bytes) -> None:
        """Make a service write the text in one burst, and wait until its log has it."""
        container = self.container(service)
        self("exec", "--interactive", container, "sh", "-c", "cat > /proc/1/fd/1", stdin=text)
        until(lambda: self("logs", "--tail=1", container).endswith(text[-20:]), f"{service} has logged")


class Peer:
    """One dockerd in swarm mode. Its services are on the host's network, where they start fastest."""

    def __init__(self, cleanup: ExitStack, project: Path) -> None:
        swarm = cleanup.enter_context(docker_swarm(1, 0))
        self.machines, self._engine = swarm.machines, swarm.engines[0]
        self.docker = Docker(swarm.hosts[0], swarm.directory / "client", project)
        self.docker("compose", "up", "-d")

    def add(self, projects: Iterable[Project]) -> None:
        task = TaskTemplate(ContainerSpec(IMAGE, init=True), networks=["host"])
        for project in projects:
            for name in project.services:
                self._engine.create_service(task, name=name, labels={STACK_LABEL: project.name})
            for name in project.volumes:
                self._engine.create_volume(name)
        wanted = len(self._engine.services()) + COMPOSE_SERVICES
        until(lambda: len(self._engine.containers(quiet=True)) == wanted, "dockerd's services run", TIMEOUT)


class Site:
    """A manager and two workers with their clients, and a record of what they hold. `cleanup` removes it all."""

    def __init__(self, cleanup: ExitStack, seed: int, *, with_peer: bool) -> None:
        self.rng, self.began = random.Random(seed), time.time()
        self.cluster = LabCluster("e", 1, 2)
        cleanup.callback(self.cluster.leave)
        self.cluster.init()
        self.cluster.lab.join_all()
        self.directory, self._manager = self.cluster.directory, self.cluster.first
        self._variables = self._manager.environment
        self._compose_project = write_project(self.directory, COMPOSE_SERVICES)
        address = f"unix://{self.cluster.config.docker_socket}"
        self.docker = Docker(address, self.directory / "client", self._compose_project)
        self.cli("swarm", "update", "--stack-history-limit=100")
        self.compose("up", "-d")
        self.peer = Peer(cleanup, self._compose_project) if with_peer else None

        # With the manager's host name, the web UI counts among its processes.
        on_manager = ["nsenter", f"--uts={self._manager.directory / 'uts'}", "--"]
        link = cleanup.enter_context(served(on_manager, self._variables, passwords=False))
        self._runner, connections = cleanup.enter_context(asyncio.Runner()), AsyncExitStack()
        cleanup.callback(lambda: self._runner.run(_disconnect(connections)))
        self.client, self.browser = self.wait(self._connect(connections, link))

        self.projects: list[Project] = []
        self.logs: dict[str, Log] = {}
        self.notes: list[str] = []
        """The configs that were created and removed for the sake of their events."""
        self.files = self.directory / "files"
        self.files.mkdir()

    async def _connect(self, connections: AsyncExitStack, link: str) -> tuple[Client, aiohttp.ClientSession]:
        client = Client.local(self._manager.run / "pyswarm.sock", TIMEOUT)
        return await connections.enter_async_context(client), await connections.enter_async_context(
            signed_in(link)
        )

    def wait[T](self, work: Awaitable[T]) -> T:
        return self._runner.run(asyncio.wait_for(work, TIMEOUT))

    def cli(self, *arguments: str, cwd: Path | None = None, **variables: str) -> bytes:
        return output(
            self._manager.argv([PYSWARM, *arguments]), self._variables | variables, cwd or self.directory
        )

    def compose(self, *arguments: str) -> bytes:
        return self.cli("compose", *arguments, cwd=self._compose_project)

    @property
    def dockerd(self) -> Docker:
        assert self.peer, "no dockerd was started"
        return self.peer.docker

    def processes(self, *, of_peer: bool) -> list[int]:
        machines = self.peer.machines if of_peer and self.peer else self.cluster.lab.machines
        return [pid for machine in machines for pid in machine.processes()]

    @property
    def talker(self) -> Project:
        """The stack that has the logs."""
        return self.projects[0]

    @property
    def app(self) -> Project:
        """The stack that has the revisions, and is deployed again."""
        return self.projects[1]

    def new_project(self) -> Project:
        name = word(self.rng)
        return Project(name, self.directory / name)

    async def deploy(self, project: Project) -> None:
        options = Options(timeout=120)
        await deploy(self.client, load(project.write()), options, lambda _: None)

    async def note(self) -> None:
        """Cause two events."""
        name = f"note-{word(self.rng)}"
        await self.client.create(ConfigSpec(name=name, data=b"note"))
        await self.client.remove("config", name)
        self.notes.append(name)

    # ------------------------------------------------------------------------------ growing

    def add_stacks(self, size: Size) -> None:
        added = [self.new_project() for _ in range(len(self.projects), size.stacks)]
        self.wait(_a_few_at_once(map(self.deploy, added)))
        self.projects += added
        if self.peer:
            self.peer.add(added)

    def add_revisions(self, size: Size) -> None:
        for _ in range(max(1, size.revisions - len(self.wait(self.client.revisions(self.app.name))))):
            self.app.label = word(self.rng)
            self.wait(self.deploy(self.app))

    def add_events(self, size: Size) -> None:
        missing = size.events - self.wait(self._count_events())
        self.wait(_a_few_at_once(self.note() for _ in range(max(1, missing // 2))))

    async def _count_events(self) -> int:
        count = 0
        async with aclosing(self.client.events(after=1, since=self.began, marked=True)) as events:
            async for event in events:
                if event.action == "replayed":
                    break
                count += bool(event.id)
        return count

    def add_logs(self, size: Size) -> None:
        for service in self.talker.services:
            text = self.logs.setdefault(service, Log()).grow(size.lines_per_log, self.rng)
            for docker in (self.docker, self.dockerd) if self.peer else (self.docker,):
                docker.log(service, text)

    def add_files(self, size: Size) -> None:
        for number in range(size.files):
            (self.files / f"{number:06}").write_bytes(self.rng.randbytes(self.rng.randrange(8192)))


GROWTH = (Site.add_stacks, Site.add_revisions, Site.add_events, Site.add_logs, Site.add_files)
"""The steps that bring a site to a size."""


async def _a_few_at_once(jobs: Iterable[Awaitable[None]]) -> None:
    waiting = iter(jobs)

    async def work() -> None:
        for job in waiting:
            await job

    await asyncio.gather(*(work() for _ in range(AT_ONCE)))


async def _disconnect(connections: AsyncExitStack) -> None:
    interrupted = asyncio.all_tasks() - {asyncio.current_task()}
    for task in interrupted:
        task.cancel()
    await asyncio.gather(*interrupted, return_exceptions=True)
    await connections.aclose()
