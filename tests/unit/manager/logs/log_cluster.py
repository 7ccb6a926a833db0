"""A real leader, and nodes that answer its logs requests from real files. Tests write them in conmon's place."""

import asyncio
import shutil
import time
from contextlib import aclosing, asynccontextmanager
from dataclasses import dataclass, replace

from manager.logs.log_nodes import LogRecorder
from manager.logs.removed_logs import RemovalRecorder
from node_agent.interfaces import Paths
from node_agent.logs.answers import LogAnswers
from node_agent.logs.exact_times import with_time
from node_agent.logs.kept_logs import KeptLogs
from node_agent.logs.log_files import Logs
from pyswarm.api import AnswerMessage, LogsRequest
from pyswarm.identity.stack_names import stack_labels
from pyswarm.objects import Service, Task, TaskState, TaskStatus
from pyswarm.plumbing.clock import SystemClock
from pyswarm.plumbing.concurrency import Background
from pyswarm.specs import ServiceSpec
from pyswarm.transport.rpc import Peer
from tests.unit.leader import leading, node
from tests.unit.pyswarm.logs.log_parts import whole_lines

SECOND = 10**9
START = (int(time.time()) - 86_400) * SECOND
"""Yesterday."""


@dataclass(frozen=True, order=True)
class Line:
    nanos: int
    task: str
    stream: str
    text: str


def service(name, id=""):
    return Service(id=id or name, spec=ServiceSpec(name=name, labels=stack_labels(name.partition("_")[0])))


class LogNode:
    def __init__(self, directory, id, broker):
        self.id, self._broker = id, broker
        self.paths = Paths(state=directory / id / "state", run=directory / id / "run")
        self.tasks = {}
        self.kept = KeptLogs(self.paths, SystemClock())
        self._work = Background()

    async def connect(self):
        """Start an agent, which remembers nothing but its files and its assigned tasks."""
        self.kept = KeptLogs(self.paths, SystemClock())
        self._work.start(self._listen(LogAnswers(self.paths, Logs(self.paths), self.kept, self.tasks.copy)))
        await self._broker.wait_connected(self.id)

    async def disconnect(self):
        await self._work.end()

    async def _listen(self, answers):
        async with aclosing(self._broker.listen(self.id)) as demands:
            async for demand in demands:
                self._work.start(self._answer(answers, demand))

    async def _answer(self, answers, demand):
        async def messages():
            yield AnswerMessage(demand_id=demand.id)
            async with aclosing(answers.answer(demand.logs)) as log:
                async for message in log:
                    yield AnswerMessage(log=message)

        async for _ in self._broker.answer(self.id, messages()):
            pass


class LogCluster:
    def __init__(self, leader, nodes):
        self.leader, self.nodes = leader, nodes
        self.tasks = {}

    async def start(self, id, of, node_id, slot=1):
        task = Task(
            id=id,
            service_id=of.id,
            service_name=of.spec.name,
            service_labels=of.spec.labels,
            slot=slot,
            node_id=node_id,
            status=TaskStatus(state=TaskState.RUNNING, started_at=START / SECOND),
        )
        host = self.nodes[node_id]
        for directory in (host.paths.task_state(id), host.paths.task_run(id) / "bundle"):
            directory.mkdir(parents=True)
        host.paths.log(id).touch()
        host.kept.record_owner(task)
        host.tasks[id] = self.tasks[id] = task
        await self.leader.put(task)

    def write(self, task_id, nanos, text, stream="stdout", tag="F"):
        with self._host(task_id).paths.log(task_id).open("ab") as file:
            file.write(with_time(f"- {stream} {tag} {text}\n".encode(), nanos))

    async def end(self, task_id):
        host = self._host(task_id)
        shutil.rmtree(host.paths.task_run(task_id))
        status = TaskStatus(state=TaskState.SHUTDOWN, started_at=START / SECOND, timestamp=time.time())
        host.tasks[task_id] = replace(host.tasks[task_id], status=status)
        await self.leader.put(replace(await self.leader.task_of(task_id), status=status))

    async def reap(self, task_id, *, on_node=True):
        """Delete an ended task's record and, unless the node has not heard of that yet, its directory."""
        await self.leader.controller.submit(lambda tx: tx.delete(tx.view.get(Task, task_id)))
        if on_node:
            host = self._host(task_id)
            host.kept.keep(task_id)
            shutil.rmtree(host.paths.task_state(task_id))
            del host.tasks[task_id]

    async def ran(self, id, of, node_id, lines, slot=1):
        """Run a task that writes `{seconds after START: text}`, and delete it."""
        await self.start(id, of, node_id, slot)
        for second, text in lines.items():
            self.write(id, START + second * SECOND, text)
        await self.end(id)
        await self.reap(id)

    def stream(self, peer=None, **fields):
        request = LogsRequest(**{"kept": True, "batches": True, "overlapping": True, **fields})
        return whole_lines(self.leader.control.logs(request, peer or Peer("admin")))

    async def query(self, **fields):
        """Return the lines and the warnings."""
        messages = [message async for message in self.stream(**fields)]
        lines = [
            Line(each.nanos, each.task_id, each.stream, each.data.decode().removesuffix("\n"))
            for each in messages
            if not each.warning
        ]
        return lines, [each.warning for each in messages if each.warning]

    async def texts(self, **fields):
        lines, warnings = await self.query(**fields)
        return [line.text for line in lines], warnings

    def _host(self, task_id):
        return self.nodes[self.tasks[task_id].node_id]


@asynccontextmanager
async def log_cluster(directory, *objects, nodes=("n1", "n2", "n3")):
    async with leading(
        RemovalRecorder(), LogRecorder(), objects=[*map(node, nodes), *objects], seconds=120
    ) as leader:
        leader.broker.expected = lambda node_id: False
        cluster = LogCluster(leader, {id: LogNode(directory, id, leader.broker) for id in nodes})
        try:
            for each in cluster.nodes.values():
                await each.connect()
            yield cluster
        finally:
            await asyncio.gather(*(each.disconnect() for each in cluster.nodes.values()))
