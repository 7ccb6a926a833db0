"""In any order of assignments, container exits and crashes, a task runs once, its state never goes back, and the
machine ends up with exactly its assigned tasks."""

import asyncio
import shutil
import tempfile
from dataclasses import dataclass, field, replace
from pathlib import Path

from hypothesis import example, given, settings
from hypothesis import strategies as st

from node_agent.interfaces import Paths
from node_agent.task.context import NodeParts, WorkerOptions
from node_agent.worker import Worker
from pyswarm.objects import Assignments, Node, Task, TaskState, TaskStatus, TaskStatusUpdate, terminal
from pyswarm.plumbing.clock import SystemClock
from pyswarm.specs import ContainerSpec, TaskSpec
from tests.agent_fakes import (
    FakeImages,
    FakeNetwork,
    FakeProxy,
    FakeRuntime,
    FakeStorage,
    Machine,
    never_stalled,
    offline_bundles,
    reachable_managers,
)
from tests.inline_executor import InlineExecutor

IDS = ("t1", "t2", "t3")
TURNS = 120
"""Turns of the loop after which everything that can happen without a timer has happened."""

OPERATION = st.one_of(
    st.tuples(
        st.just("assign"), st.sampled_from(IDS), st.sampled_from(["web", "job", "crash", "missing", "slow"])
    ),
    st.tuples(st.sampled_from(["run", "shutdown", "remove", "exit"]), st.sampled_from(IDS), st.just("")),
    st.tuples(st.sampled_from(["kill", "reboot", "pulled", "full", "sync"]), st.just(""), st.just("")),
    st.tuples(st.just("turns"), st.just(""), st.integers(1, 40).map(str)),
)


@dataclass
class History:
    """A machine, the desired state from its managers, and a succession of agents."""

    directory: Path
    machine: Machine = field(default_factory=Machine)
    wanted: dict[str, Task] = field(default_factory=dict[str, Task])
    used: set[str] = field(default_factory=set[str])
    """The ids of removed tasks, which are never reused."""
    seen: dict[str, TaskStatus] = field(default_factory=dict[str, TaskStatus])

    synced: dict[str, TaskStatus] = field(default_factory=dict[str, TaskStatus])
    """The managers' view of the statuses, as of the last `sync`."""

    broken: list[str] = field(default_factory=list[str])
    """Reports that broke the rules. They are not raised immediately, because the agent would treat that as a failure of
    the task."""

    def __post_init__(self) -> None:
        self.paths = Paths(state=self.directory / "state", run=self.directory / "run")

    def report(self, update: TaskStatusUpdate) -> None:
        before = self.seen.get(update.task_id)
        if before is not None and update.status.state < before.state:
            self.broken.append(f"{update.task_id} went back: {before} -> {update.status}")
        self.seen[update.task_id] = update.status
        if terminal(update.status.state) and update.task_id in self.machine.containers:
            self.broken.append(f"{update.task_id} is reported to have ended before its container is gone")

    def reboot(self) -> None:
        """Reboot. Tasks that had not begun to start are prepared again, which the managers do not count as moving
        backwards."""
        self.machine.reboot()
        shutil.rmtree(self.paths.run, ignore_errors=True)
        self.seen = {id: status for id, status in self.seen.items() if status.state >= TaskState.STARTING}

    def agent(self) -> Worker:
        return Worker(
            NodeParts(
                paths=self.paths,
                node=Node(id="n"),
                runtime=FakeRuntime(self.machine),
                images=FakeImages(self.machine),
                storage=FakeStorage(self.machine, self.paths),
                bundles=offline_bundles(self.paths.state / "bundles"),
                network=FakeNetwork(self.machine),
                clock=SystemClock(),
                report=self.report,
                managers=reachable_managers(),
                proxy=FakeProxy(),
                disk_stalled=never_stalled,
                options=WorkerOptions(drain_delay=0.0),
            )
        )

    def full(self) -> Assignments:
        """Return the complete assignments that the managers would send, with their own view of each status."""
        known = [replace(task, status=self.synced.get(task.id, task.status)) for task in self.wanted.values()]
        return Assignments(tasks=tuple(known))

    def want(self, operation: str, task_id: str, image: str) -> Assignments | None:
        """Change the desired state, and return the delta that informs an agent."""
        task = self.wanted.get(task_id)
        if operation == "assign" and task is None and task_id not in self.used:
            task = Task(
                id=task_id,
                service_name=task_id,
                spec=TaskSpec(container=ContainerSpec(image=image)),
                status=TaskStatus(state=TaskState.ASSIGNED),
                desired_state=TaskState.RUNNING,
            )
        elif operation in ("run", "shutdown") and task is not None:
            desired = TaskState.RUNNING if operation == "run" else TaskState.SHUTDOWN
            task = replace(task, desired_state=max(desired, task.desired_state))
        elif operation == "remove" and task is not None:
            del self.wanted[task_id]
            self.used.add(task_id)
            return Assignments(complete=False, removed_tasks=(task_id,))
        else:
            return None
        self.wanted[task_id] = task
        return Assignments(complete=False, tasks=(task,))


async def turns(count: int) -> None:
    for _ in range(count):
        await asyncio.sleep(0)


async def play(history: History, operations: list[tuple[str, str, str]]) -> None:
    """Run one agent after another. Each lives until the next kill or reboot."""
    asyncio.get_running_loop().set_default_executor(InlineExecutor())
    rest = iter([*operations, ("end", "", "")])
    operation = ""
    while operation != "end":
        async with history.agent() as worker:
            await worker.apply(history.full())
            for operation, task_id, argument in rest:
                if operation in ("kill", "reboot", "end"):
                    break
                await step(history, worker, operation, task_id, argument)
            if operation == "end":
                await finish(history, worker)
        assert not history.broken
        if operation == "reboot":
            history.reboot()


async def step(history: History, worker: Worker, operation: str, task_id: str, argument: str) -> None:
    machine = history.machine
    if operation == "turns":
        await turns(int(argument))
    elif operation == "pulled":
        machine.pull_gate.set()
    elif operation == "sync":
        history.synced.update(history.seen)
    elif operation == "full":
        await worker.apply(history.full())
    elif operation == "exit":
        if task_id in machine.containers and machine.containers[task_id].started:
            machine.exit(task_id, 9)
    elif (delta := history.want(operation, task_id, argument)) is not None:
        await worker.apply(delta)


async def finish(history: History, worker: Worker) -> None:
    """Let everything settle, and then compare the machine with the desired state."""
    history.machine.pull_gate.set()
    await worker.apply(history.full())
    history.synced.update(history.seen)
    await turns(TURNS)
    machine = history.machine
    assert all(count == 1 for count in machine.started_in_all.values()), machine.started_in_all
    assert set(worker.tasks()) == set(history.wanted)
    alive = {
        task.id
        for task in history.wanted.values()
        if task.desired_state == TaskState.RUNNING and not terminal(history.seen[task.id].state)
    }
    assert set(machine.containers) == alive
    assert machine.namespaces == alive
    for task_id in history.wanted:
        state = history.seen[task_id].state
        assert terminal(state) or state == TaskState.RUNNING, f"{task_id} stays {state.name}"
    assert machine.layers <= set(history.wanted)
    await worker.remove_all()
    assert not (machine.containers or machine.namespaces or machine.layers)


@settings(max_examples=60, deadline=None)
@given(st.lists(OPERATION, max_size=25))
@example([("assign", "t1", "missing"), ("turns", "", "20"), ("reboot", "", ""), ("kill", "", "")])
@example([("assign", "t1", "web"), ("turns", "", "20"), ("reboot", "", ""), ("kill", "", "")])
def test_any_history_converges(operations: list[tuple[str, str, str]]) -> None:
    directory = Path(tempfile.mkdtemp(prefix="psw-", dir="/dev/shm"))
    try:
        asyncio.run(play(History(directory), operations))
    finally:
        shutil.rmtree(directory)
