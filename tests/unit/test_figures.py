"""What services and nodes use, from the reports of the agents."""

from __future__ import annotations

import pytest

from manager.dispatcher.usage_history import HOUR, MINUTE, Figures
from pyswarm.objects import ContainerStats, Task


class Clock:
    def __init__(self):
        self.at = 1000.0

    def monotonic(self):
        return self.at


def _task(id, service, node):
    return Task(id=id, service_id=service, node_id=node)


def _report(figures, task, at, cores, memory=100):
    """A report each five seconds, of a task that uses so many cores."""
    stats = [
        ContainerStats(task_id=task.id, timestamp=at + 5 * i, cpu_nanos=int(5e9 * cores * i), memory=memory)
        for i in (0, 1)
    ]
    figures.take(task, None, stats[0])
    figures.take(task, stats[0], stats[1])


def test_tasks_are_summed_by_service_and_by_node():
    figures = Figures(Clock())
    for id, service, node, cores in (
        ("a", "web", "n1", 0.5),
        ("b", "web", "n2", 1.0),
        ("c", "db", "n1", 2.0),
    ):
        _report(figures, _task(id, service, node), 10, cores)
    found = figures.now(("web",))
    assert {use.id: (use.cpu, use.memory) for use in found.services} == {"web": (1.5, 200), "db": (2.0, 100)}
    assert {use.id: use.cpu for use in found.nodes} == {"n1": 2.5, "n2": 1.0}
    assert [(use.id, use.cpu) for use in found.tasks] == [("a", 0.5), ("b", 1.0)]
    figures.forget("b")
    assert {use.id: use.cpu for use in figures.now().services} == {"web": 0.5, "db": 2.0}


def test_an_hour_is_remembered_and_no_more():
    clock = Clock()
    figures, task = Figures(clock), _task("a", "web", "n1")
    for minute in range(HOUR + 5):
        _report(figures, task, minute * MINUTE, minute)
        clock.at += MINUTE
    (web,) = figures.now(past=True).services
    assert len(web.cpu_hour) == HOUR == len(web.memory_hour)
    assert web.cpu_hour[-1] == pytest.approx(HOUR + 3)
    assert not figures.now().services[0].cpu_hour


def test_what_has_gone_is_forgotten():
    clock = Clock()
    figures = Figures(clock)
    _report(figures, _task("a", "web", "n1"), 0, 1)
    figures.forget("a")
    for minute in range(1, 3):
        clock.at += MINUTE
        _report(figures, _task("b", "db", "n1"), minute * MINUTE, 1)
    assert [use.id for use in figures.now(past=True).services] == ["db"]
    assert not figures._services.get("web")
