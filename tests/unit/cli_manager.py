"""A manager for command line tests: the real Control service over an in-memory store, on a Unix socket, in its own
thread. The test scripts the agents' replies."""

import asyncio
import json
import threading
import time
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import click
import grpc.aio
from click.testing import CliRunner, Result

from cli.app import App
from cli.main import run
from manager.control.authorization import Authorizer
from manager.control.streams import AgentStreams
from manager.core.controller import Controller
from manager.core.factory import ObjectFactory
from manager.core.manager_info import ManagerInfo
from manager.core.planner import Transaction
from manager.core.state import State, View
from manager.dispatcher.reports import LatestReports
from manager.leader.api import control_handlers
from manager.leader.parts import LeaderParts, all_reconcilers
from manager.leader.workers import workers
from manager.networks.allocator import check_network
from manager.releases.checkpoint_step import CheckpointSteps
from manager.store import Put
from pyswarm.api import (
    ExecInputMessage,
    ExecOutputMessage,
    LogMessage,
    LogsRequest,
    MachineStats,
    NodeCommand,
    NodeReply,
)
from pyswarm.api.node_commands import BuildImage
from pyswarm.errors import NotFound, PyswarmError
from pyswarm.logs.search import searched
from pyswarm.objects import Cluster, Node, Object, ProxyReport, Task, TaskStatus
from pyswarm.plumbing.clock import RandomIds, SystemClock
from pyswarm.transport.compression import unpack
from pyswarm.transport.rpc import SERVER_OPTIONS, Peer, add_servicer, identify_local
from tests.memory_store import MemoryServer, MemoryStore
from tests.servicers import Calls
from tests.unit.build_events import event, reply_of
from tests.unit.docker_engine import NODE1, world
from tests.unit.leader import FACTS
from tests.unit.timing import DEADLINE

NODE = "n" * 25


@dataclass
class AgentScript:
    """The agents' scripted replies, and the requests that they received."""

    logs: list[LogMessage] = field(default_factory=list[LogMessage])
    log_requests: list[LogsRequest] = field(default_factory=list[LogsRequest])
    answers: dict[str, Any] = field(default_factory=lambda: {"image.identify": {}})
    """The scripted reply for each command verb. If it is an exception, it is raised."""
    asked: list[tuple[str, dict[str, Any]]] = field(default_factory=list[tuple[str, dict[str, Any]]])
    received: bytes = b""
    execs: list[Any] = field(default_factory=list[Any])
    exec_code: int = 0


class ScriptedStreams(AgentStreams):
    """The leader's streams to scripted agents."""

    played: AgentScript

    async def logs(self, request: LogsRequest, peer: Peer) -> AsyncIterator[LogMessage]:
        self.played.log_requests.append(request)

        async def lines() -> AsyncGenerator[LogMessage]:
            for message in _tails(self.played.logs, request):
                yield message

        async for message in searched(request.search, lines()):
            yield message

    async def command(self, messages: AsyncIterator[NodeCommand], peer: Peer) -> AsyncIterator[NodeReply]:
        first = await anext(messages)
        self.played.asked.append((first.verb, json.loads(first.args)))
        if not first.eof and first.verb == "image.build":
            if "mirror" in json.loads(first.args):  # the mirror gets the whole listing, and wants no file
                yield NodeReply(kind="data")
                yield NodeReply(kind="data")
            async for more in messages:
                self.played.received += unpack(more.verb, more.data)[1]
                if more.eof:
                    break
        answer = self.played.answers.get(first.verb, NotFound(f"no {first.verb} here"))
        line, is_build = f"doing {first.verb}", first.verb.startswith(BuildImage.verb)
        yield reply_of(event("output", text=line)) if is_build else NodeReply(kind="progress", text=line)
        if isinstance(answer, PyswarmError):
            yield NodeReply.of_error(answer)
        else:
            yield NodeReply(kind="result", text=json.dumps(answer))

    async def exec(
        self, messages: AsyncIterator[ExecInputMessage], peer: Peer
    ) -> AsyncIterator[ExecOutputMessage]:
        first = await anext(messages)
        self.played.execs.append(first.start)
        yield ExecOutputMessage(kind="stdout", data=b"out\n")
        yield ExecOutputMessage(kind="stderr", data=b"err\n")
        yield ExecOutputMessage(kind="exit", data=str(self.played.exec_code).encode())


def _tails(messages: Sequence[LogMessage], request: LogsRequest) -> list[LogMessage]:
    """Return the last lines of each log, as the agents would send them."""
    until = round(request.until * 1e9)
    found: list[LogMessage] = []
    for task in dict.fromkeys(each.task_id for each in messages):
        mine = [each for each in messages if each.task_id == task]
        if until and request.tail_until:
            mine = [each for each in mine if each.nanos <= until]
        mine = mine[len(mine) - request.tail :] if 0 <= request.tail < len(mine) else mine
        found += [each for each in mine if each.nanos <= until or not until]
    return sorted(found, key=lambda each: each.nanos)


class CliManager:
    """A running manager, and a way to run `pyswarm` commands against it."""

    def __init__(
        self,
        run_dir: Path,
        *,
        live: bool = False,
        node_id: str = NODE,
        objects: Sequence[Object] = (),
    ) -> None:
        """With `live`, the reconcilers run too. Otherwise `objects` stay unchanged."""
        self._objects = objects
        self.run_dir = run_dir
        self.played = AgentScript()
        self._live = live
        self._node_id = node_id
        self._ready = threading.Event()
        self._error: BaseException | None = None
        self._loop = asyncio.new_event_loop()
        self._stop: asyncio.Event | None = None
        self._controller: Controller | None = None
        self._thread = threading.Thread(target=self._run, name="cli-manager", daemon=True)

    def __enter__(self) -> CliManager:
        self._thread.start()
        assert self._ready.wait(DEADLINE), "the test's manager did not start"
        if self._error is not None:
            raise self._error
        return self

    def __exit__(self, *_: object) -> None:
        if self._stop is not None:
            self._loop.call_soon_threadsafe(self._stop.set)
        self._thread.join(DEADLINE)
        assert not self._thread.is_alive()
        if self._error is not None:
            raise self._error

    def _run(self) -> None:
        try:
            self._loop.run_until_complete(self._serve())
        except BaseException as error:
            self._error = error
        finally:
            self._ready.set()
            self._loop.close()

    async def _serve(self) -> None:
        self._stop = asyncio.Event()
        ids, clock = RandomIds(), SystemClock()
        store = MemoryStore(MemoryServer())
        if self._objects:
            await store.commit(
                [Put(replace(each, meta=replace(each.meta, version=0))) for each in self._objects]
            )
        reconcilers = all_reconcilers({}, {}, ()) if self._live else ()
        controller = self._controller = Controller(store, State(ids), reconcilers, clock)
        factory, info = ObjectFactory(check_network, _same, _same), _facts(self._node_id)
        self.parts = LeaderParts(
            controller, LatestReports(), factory, info, clock, ids, streams=ScriptedStreams
        )
        self.parts.streams.played = self.played
        self.workers = workers(self.parts, {})
        control = control_handlers(self.parts)
        self.control = Calls(control)
        server = grpc.aio.server(options=SERVER_OPTIONS)
        server.add_insecure_port(f"unix:{self.run_dir / 'pyswarm.sock'}")
        add_servicer(
            server, "Control", Authorizer(control, controller, clock, self.parts.withholding), identify_local
        )
        loop = asyncio.create_task(controller.run())
        await controller.loaded.wait()
        supervisor = asyncio.create_task(self.workers["releases"]() if self._live else asyncio.sleep(0))
        switch = asyncio.create_task(self.workers["encryption switch"]() if self._live else asyncio.sleep(0))
        # The scripted agents have no sessions to wait for.
        steps = CheckpointSteps(controller, self.parts.checkpoints, self.parts.supervisor.advance)
        checkpoints = asyncio.create_task(
            steps.run(lambda: asyncio.sleep(0)) if self._live else asyncio.sleep(0)
        )
        await server.start()
        self._ready.set()
        await self._stop.wait()
        await server.stop(0)
        supervisor.cancel()
        switch.cancel()
        checkpoints.cancel()
        loop.cancel()
        await asyncio.gather(supervisor, switch, checkpoints, loop, return_exceptions=True)

    def _call(self, mutation: Callable[[Transaction], Any]) -> Any:
        assert self._controller is not None
        return asyncio.run_coroutine_threadsafe(self._controller.submit(mutation), self._loop).result(
            DEADLINE
        )

    def report(self, task: Task, status: TaskStatus) -> None:
        """Act as the task's agent reporting a status."""
        self.note(task, status=status)

    def report_usage(self, node: Node, stats: MachineStats) -> None:
        """Act as the node's agent reporting its machine's usage."""
        self.objects(lambda view: self.parts.dispatcher.usage_history.record_machine(node, stats))

    def report_proxy(self, node: Node, report: ProxyReport) -> None:
        """Act as the node's agent reporting the state of its proxy."""
        self.objects(lambda view: self.parts.dispatcher.proxies.update({node.id: report}))

    def note(self, obj: Object, **fields: Any) -> None:
        """Change an object as the managers would, if it still exists."""

        def mutation(tx: Transaction) -> None:
            current = tx.view.get(type(obj), obj.id)
            if current is not None:
                tx.put(replace(current, **fields))

        self._call(mutation)

    def wait_for[T](self, question: Callable[[View], T | None]) -> T:
        """Wait until `question` returns something other than None, and return that."""
        end = time.monotonic() + DEADLINE
        while time.monotonic() < end:
            answer = self.objects(question)
            if answer is not None:
                return answer
            time.sleep(0.01)
        raise AssertionError("the condition was not met in time")

    def objects[T](self, question: Callable[[View], T]) -> T:
        """Run a query on the manager's view of the cluster state, and return its result."""
        assert self._controller is not None
        return asyncio.run_coroutine_threadsafe(self._controller.read(question), self._loop).result(DEADLINE)

    def __call__(self, *arguments: str, input: str = "", code: int | None = 0) -> Result:
        """Run `pyswarm ARGUMENTS` in this process; `code` is the exit code that it must have."""
        result = CliRunner().invoke(
            Program("pyswarm"), ["--run-dir", str(self.run_dir), *arguments], input=input
        )
        if code is not None:
            assert result.exit_code == code, (arguments, result.exit_code, result.stdout, result.stderr)
        return result


def live_manager(run_dir: Path, *objects: Object) -> CliManager:
    """Return a manager that runs its reconcilers on the sample cluster's two nodes and `objects`."""
    run_dir.mkdir(exist_ok=True)
    nodes = [node for node in world(0.0) if isinstance(node, Node)]
    return CliManager(run_dir, live=True, node_id=NODE1, objects=[Cluster(id="c" * 25), *nodes, *objects])


def at_terminal(monkeypatch) -> SimpleNamespace:
    """Make commands ask their questions as on a terminal. Returns the fake terminal."""
    terminal = SimpleNamespace(isatty=lambda: True)
    for module in "cli.consent", "cli.reply":
        monkeypatch.setattr(f"{module}.sys", SimpleNamespace(stdin=terminal, stderr=terminal))
    return terminal


class Program(click.Command):
    """The entry point for CliRunner: the console script's own `run`, which maps errors to exit codes."""

    def main(self, args: Sequence[str] | None = None, *_: Any, **__: Any) -> Any:
        raise SystemExit(run(list(args or ()), App()))


def _same(data: bytes) -> bytes:
    return data


def _facts(node_id: str) -> ManagerInfo:
    return replace(
        FACTS,
        node_id=node_id,
        version="1.2.3",
        raft_version=lambda: "3.4.23",
        state_dir="/var/lib/pyswarm",
        run_dir="/run/pyswarm",
        tokens=lambda cluster: ("SWMTKN-1-a-worker", "SWMTKN-1-a-manager"),
        rotate=lambda cluster, request: cluster,
        sign_client=lambda cluster, name, csr, lifetime: "-----BEGIN CERTIFICATE-----\n",
        sign_user=lambda cluster, id, csr, lifetime: "-----BEGIN CERTIFICATE-----\n",
    )
