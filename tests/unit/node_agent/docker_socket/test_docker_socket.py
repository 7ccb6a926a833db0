"""The Docker socket in containers on workers: authorization, and relaying all data to the managers."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from manager.core.state import State
from manager.dispatcher.docker_socket import DockerSocket
from manager.scheduler.filters import request_of, static_reason
from node_agent.docker_socket.docker_relay import DockerRelay
from pyswarm.api import SocketPiece
from pyswarm.diagnosis import explanations
from pyswarm.objects import Node, NodeDescription, NodeState, NodeStatus, Service, Task, TaskState, TaskStatus
from pyswarm.plumbing.clock import SeededIds
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.rules.containers.docker_socket import NODE_LABEL
from pyswarm.rules.services.skipped_workers import notes_on_sockets
from pyswarm.rules.tasks.constraints import takes_new_tasks
from pyswarm.rules.tasks.up_to_date import Known
from pyswarm.specs import ContainerSpec, Mount, NodeSpec, ServiceMode, ServiceSpec, TaskSpec
from pyswarm.transport.calling_task import calling_task, socket_for, task_in
from pyswarm.transport.local_socket import listen
from tests.unit.leader import Leader, leading, node, task
from tests.unit.timing import DEADLINE

SOCKET = Mount(type="bind", source="/var/run/docker.sock", target="/var/run/docker.sock", read_only=True)
SPEC = TaskSpec(container=ContainerSpec(image="agent:1", mounts=(SOCKET,)))
UP = NodeStatus(state=NodeState.READY)
ALLOWED = {NODE_LABEL: "true"}


def machine(name: str, labels: dict[str, str] | None = None, **fields: object) -> Node:
    return Node(id=name, spec=NodeSpec(labels=labels or {}), status=UP, **fields)  # type: ignore[arg-type]


NODES = {
    "manager": machine("m", role="manager"),
    "worker": machine("w"),
    "worker that is allowed": machine("a", ALLOWED),
    "worker with a Docker of its own": machine("d", description=NodeDescription(docker_socket=True)),
}


def test_tasks_that_mount_the_socket_are_placed_on_nodes_that_provide_it() -> None:
    state = State(SeededIds(1))
    asked = request_of(Task(id="t", spec=SPEC), state.view)
    service = Service(id="s", spec=ServiceSpec(name="agent", task=SPEC, mode=ServiceMode(kind="global")))
    refused = {name for name, each in NODES.items() if static_reason(asked.static, each)}
    assert (
        refused == {name for name, each in NODES.items() if not takes_new_tasks(each, service)} == {"worker"}
    )
    (note,) = notes_on_sockets(list(NODES.values()), [service])
    assert "does not run on w." in note and f"{NODE_LABEL}=true" in note
    known = Known({each.id: each for each in NODES.values()}, {service.id: service})
    tasks = [
        Task(id=id, service_id="s", node_id=id, spec=SPEC, status=TaskStatus(state=TaskState.RUNNING))
        for id in "mad"
    ]
    answer = explanations.service(service, explanations.Snapshot(known=known, tasks=tasks, now=100.0))
    assert answer.well and "does not run on w." in " ".join(answer.said)


@pytest.fixture
async def leader() -> AsyncGenerator[Leader]:
    allowed = replace(node("w1"), spec=NodeSpec(name="w1", labels=ALLOWED))
    user = replace(task("t1", "w1"), spec=SPEC)
    async with leading(objects=[allowed, node("w2"), user, replace(user, id="t2", node_id="w2")]) as leader:
        yield leader


class Engine:
    """A fake server that echoes each line in upper case, and replies to the end of the input with `bye`."""

    def __init__(self, path: Path) -> None:
        self.path = path

    async def __aenter__(self) -> Engine:
        self._server = await asyncio.start_unix_server(self._answer, str(self.path))
        return self

    async def __aexit__(self, *error: object) -> None:
        self._server.close()

    async def _answer(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        async for line in reader:
            writer.write(line.upper())
        writer.write(b"bye")
        writer.close()


def relay_of(leader: Leader, node_id: str, path: Path) -> DockerRelay:
    """Serve a worker's Docker socket, connected directly to the managers."""
    door = DockerSocket(leader.controller, path / "engine.sock")

    async def dial(pieces: AsyncIterator[bytes], task_id: str) -> AsyncGenerator[bytes]:
        async for piece in door.serve(
            node_id, (SocketPiece(data=data, task_id=task_id) async for data in pieces)
        ):
            yield piece.data

    return DockerRelay(path / "relay" / "docker.sock", dial)


@asynccontextmanager
async def serving(relay: DockerRelay, path: Path) -> AsyncGenerator[None]:
    relay.offer(True)
    async with Engine(path / "engine.sock"), run_concurrently(relay.run()):
        while not (path / "relay" / "docker.sock").is_socket():  # noqa: ASYNC110
            await asyncio.sleep(0.01)
        yield


@asynccontextmanager
async def connected(path: Path) -> AsyncGenerator[tuple[asyncio.StreamReader, asyncio.StreamWriter]]:
    reader, writer = await asyncio.open_unix_connection(str(path / "relay" / "docker.sock"))
    try:
        async with asyncio.timeout(DEADLINE):
            yield reader, writer
    finally:
        writer.close()
        await writer.wait_closed()


@pytest.mark.root
@pytest.mark.core
async def test_a_worker_that_is_allowed_reaches_the_managers_socket(leader: Leader, tmp_path: Path) -> None:
    relay = relay_of(leader, "w1", tmp_path)
    async with serving(relay, tmp_path):
        async with connected(tmp_path) as (reader, writer):
            writer.write(b"hello\n")
            assert await reader.readline() == b"HELLO\n"
            writer.write(b"x" * 30_000 + b"\n")
            assert len(await reader.readexactly(30_001)) == 30_001
            writer.write_eof()
            assert await reader.read() == b"bye"
        async with connected(tmp_path) as (reader, writer):
            writer.write(b"again\n")
            assert await reader.readline() == b"AGAIN\n"
            await leader.put(node("w1"))  # without the label
            assert await reader.read() == b""
        relay.offer(False)
        while (tmp_path / "relay" / "docker.sock").exists():  # noqa: ASYNC110
            await asyncio.sleep(0.01)


@pytest.mark.parametrize(
    ("node_id", "why"), [("w2", "may not use the managers' socket"), ("w1", "no task on this node mounts")]
)
@pytest.mark.root
@pytest.mark.core
async def test_other_workers_get_an_error_that_explains_the_refusal(
    leader: Leader, tmp_path: Path, node_id: str, why: str
) -> None:
    await leader.put(task("t1", "w1"))  # a task that does not mount the socket
    async with (
        serving(relay_of(leader, node_id, tmp_path), tmp_path),
        connected(tmp_path) as (reader, writer),
    ):
        writer.write(b"GET /containers/json HTTP/1.1\r\n\r\n")
        answer = (await reader.read()).decode()
        assert answer.startswith("HTTP/1.1 503 ") and why in answer


@pytest.mark.parametrize(
    ("cgroups", "found"),
    [
        (f"4:memory:/pyswarm/{'a' * 25}\n0::/\n", "a" * 25),
        (f"0::/pyswarm.slice/pyswarm-{'a' * 25}.scope/init.scope\n", "a" * 25),
        (f"0::/docker/{'a' * 64}\n", ""),
        ("0::/user.slice/user-0.slice/session-1.scope\n", ""),
    ],
)
def test_a_callers_task_is_read_from_its_cgroup(cgroups: str, found: str) -> None:
    assert task_in(cgroups) == found


@pytest.mark.root
@pytest.mark.core
def test_a_relayed_connection_names_its_task(tmp_path: Path) -> None:
    with listen(tmp_path / "s", None) as listening, socket_for("a" * 25) as relayed:
        relayed.connect(str(tmp_path / "s"))
        with listening.accept()[0] as accepted:
            assert calling_task(accepted) == "a" * 25
