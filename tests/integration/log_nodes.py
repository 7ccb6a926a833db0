"""A manager whose nodes answer logs requests with the agent's reader, from real files."""

import asyncio
from contextlib import contextmanager
from unittest.mock import patch

from manager.control.streams import AgentStreams
from pyswarm.logs.batches import format_time
from pyswarm.objects import Cluster, Service, Task, TaskState, TaskStatus
from pyswarm.specs import ServiceSpec
from tests.unit.cli_manager import CliManager, ScriptedStreams
from tests.unit.leader import node
from tests.unit.manager.logs.log_cluster import LogNode
from tests.unit.timing import DEADLINE


class LogNodes:
    """Each service has one running task, on a node of its own. All three have the same name."""

    def __init__(self, manager, directory, tasks):
        self.manager, broker = manager, manager.parts.streams.broker
        broker.expected = lambda node_id: False
        self._nodes = {task.id: LogNode(directory, task.node_id, broker) for task in tasks}
        for task in tasks:
            host = self._nodes[task.id]
            host.tasks[task.id] = task
            for each in (host.paths.task_state(task.id), host.paths.task_run(task.id) / "bundle"):
                each.mkdir(parents=True)
            self.path(task.id).touch()
            self.connect(task.id)

    def path(self, name):
        return self._nodes[name].paths.log(name)

    def write(self, name, lines):
        """Append (nanoseconds, text) pairs to a task's log."""
        with self.path(name).open("ab") as file:
            file.writelines(
                b"%s stdout F %s\n" % (format_time(nanos), text.encode()) for nanos, text in lines
            )

    def connect(self, name):
        self._run(self._nodes[name].connect())

    def disconnect(self, name):
        self._run(self._nodes[name].disconnect())

    def _run(self, work):
        asyncio.run_coroutine_threadsafe(work, self.manager._loop).result(DEADLINE)


@contextmanager
def log_nodes(directory, *names):
    running = TaskStatus(state=TaskState.RUNNING)
    tasks = [
        Task(id=name, service_id=name, service_name=name, slot=1, node_id=name, status=running)
        for name in names
    ]
    services = [Service(id=name, spec=ServiceSpec(name=name)) for name in names]
    with (
        patch.object(ScriptedStreams, "logs", AgentStreams.logs),
        CliManager(directory, objects=(Cluster(id="c"), *map(node, names), *services, *tasks)) as manager,
    ):
        nodes = LogNodes(manager, directory, tasks)
        try:
            yield nodes
        finally:
            for name in names:
                nodes.disconnect(name)
