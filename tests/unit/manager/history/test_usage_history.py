"""The resource usage of services and nodes, computed from the agents' reports."""

import pytest

from manager.history.usage_history import HISTORY_MINUTES, MINUTE, UsageHistory
from node_agent.health.usage import MachineUsage
from pyswarm.api import MachineStats
from pyswarm.objects import ContainerStats, Node, NodeDescription, Task
from pyswarm.specs import Resources


class Clock:
    def __init__(self):
        self.at = 1000.0

    def monotonic(self):
        return self.at


def _task(id, service, node):
    return Task(id=id, service_id=service, node_id=node)


def _report(history, task, at, cores, memory=100):
    """Send a report every five seconds for a task that uses the given number of cores."""
    stats = [
        ContainerStats(task_id=task.id, timestamp=at + 5 * i, cpu_nanos=int(5e9 * cores * i), memory=memory)
        for i in (0, 1)
    ]
    history.record(task, None, stats[0])
    history.record(task, stats[0], stats[1])


def test_tasks_are_summed_by_service_and_by_node():
    history = UsageHistory(Clock())
    for id, service, node, cores in (
        ("a", "web", "n1", 0.5),
        ("b", "web", "n2", 1.0),
        ("c", "db", "n1", 2.0),
    ):
        _report(history, _task(id, service, node), 10, cores)
    found = history.now(("web",))
    assert {use.id: (use.cpu, use.memory) for use in found.services} == {"web": (1.5, 200), "db": (2.0, 100)}
    assert {use.id: use.cpu for use in found.nodes} == {"n1": 2.5, "n2": 1.0}
    assert [(use.id, use.cpu) for use in found.tasks] == [("a", 0.5), ("b", 1.0)]
    history.forget("b")
    assert {use.id: use.cpu for use in history.now().services} == {"web": 0.5, "db": 2.0}


def test_only_the_last_hour_is_kept():
    clock = Clock()
    history, task = UsageHistory(clock), _task("a", "web", "n1")
    for minute in range(HISTORY_MINUTES + 5):
        _report(history, task, minute * MINUTE, minute)
        clock.at += MINUTE
    (web,) = history.now(with_history=True).services
    assert len(web.cpu_hour) == HISTORY_MINUTES == len(web.memory_hour)
    assert web.cpu_hour[-1] == pytest.approx(HISTORY_MINUTES + 3)
    assert not history.now().services[0].cpu_hour


def test_removed_services_are_forgotten():
    clock = Clock()
    history = UsageHistory(clock)
    _report(history, _task("a", "web", "n1"), 0, 1)
    history.forget("a")
    for minute in range(1, 3):
        clock.at += MINUTE
        _report(history, _task("b", "db", "n1"), minute * MINUTE, 1)
    assert [use.id for use in history.now(with_history=True).services] == ["db"]
    assert not history._services.get("web")


def test_a_machine_reports_all_its_processes(tmp_path):
    stat = tmp_path / "stat"
    usage = MachineUsage(tmp_path, stat)
    stat.write_text("cpu  100 0 100 700 100 0 0 0 50 0\n")
    assert usage.sample().cpu_share == 0.2
    stat.write_text("cpu  170 0 105 720 105 0 0 0 90 0\n")
    found = usage.sample()
    assert found.cpu_share == 0.75
    assert found.memory > 0 and 0 < found.disk <= found.disk_size


def test_a_machines_usage_is_kept_until_it_stops_reporting():
    clock = Clock()
    history = UsageHistory(clock)
    node = Node(id="n1", description=NodeDescription(resources=Resources(nano_cpus=4 * 10**9)))
    for _ in range(13):
        history.record_machine(node, MachineStats(cpu_share=0.5, memory=7, disk=3, disk_size=9))
        clock.at += 5
    (use,) = history.now(with_history=True).machines
    assert (use.cpu, use.memory, use.disk_size, use.cpu_hour, use.disk_hour) == (2.0, 7, 9, (2.0,), (3.0,))
    history.record_machine(node, MachineStats(cpu_share=float("nan")))
    assert history.now().machines[0].cpu == 0
    clock.at += MINUTE
    assert history.now().machines == ()
