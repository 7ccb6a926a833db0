"""The removal of services: the order in which they stop, and `docker run --rm`."""

from dataclasses import replace
from typing import Literal

import pytest

from manager.tasks.reaper import LINGER, TaskReaper
from pyswarm.identity.workloads import DEFAULTS_LABEL
from pyswarm.objects import Meta, NodeState, Service, Task, TaskState, TaskStatus
from pyswarm.specs import Dependency, ServiceSpec
from tests.unit.rounds import NOW, Rounds, node, tasks_of


@pytest.mark.parametrize(("standalone", "left"), [("remove", 0), ("keep", 1)])
def test_the_container_stays_briefly_after_it_exits(standalone: Literal["keep", "remove"], left: int) -> None:
    cluster = Rounds(TaskReaper())
    service = Service(id="s1", spec=ServiceSpec(name="once", standalone=standalone))
    task = Task(id="t1", service_id="s1", slot=1, status=TaskStatus(state=TaskState.RUNNING))
    cluster.put(service, task)
    cluster.advance(10 * LINGER)
    assert len(list(cluster.view.services())) == 1, "the service stays while its task runs"
    ended = TaskStatus(state=TaskState.COMPLETE, timestamp=cluster.now, finished_at=cluster.now, exit_code=0)
    cluster.put(replace(task, status=ended))
    cluster.advance(LINGER / 2)
    assert len(list(cluster.view.services())) == 1, "a client may still wait for the exit code"
    cluster.advance(LINGER)
    assert len(list(cluster.view.services())) == left
    assert len(list(cluster.view.tasks())) == left


def removed_stack(depends_on, labels=(DEFAULTS_LABEL,)):
    """Remove a stack. Each service has a task on a node of its own name, except `migrate`, which has completed."""
    cluster, services, tasks = Rounds(TaskReaper()), [], {}
    for name, needed in depends_on.items():
        dependencies = tuple(Dependency(service=other) for other in needed)
        spec = ServiceSpec(name=name, labels=dict.fromkeys(labels, "compose"), depends_on=dependencies)
        services.append(Service(id=name, spec=spec))
        state = TaskState.COMPLETE if name == "migrate" else TaskState.RUNNING
        (task,) = tasks_of(services[-1], 1, state=state, node_id=name)
        tasks[name] = replace(task, meta=Meta(updated_at=NOW))
    cluster.put(*map(node, depends_on), *services, *tasks.values())
    cluster.put(*(replace(service, pending_delete=True) for service in services))
    return cluster, tasks


def undisturbed(cluster):
    running = (task for task in cluster.view.tasks() if task.status.state == TaskState.RUNNING)
    return {task.service_id for task in running if task.desired_state == TaskState.RUNNING}


def test_services_stop_in_reverse_dependency_order():
    cluster, tasks = removed_stack(
        {"web": ["app"], "app": ["migrate"], "migrate": ["db"], "db": [], "mail": []}
    )
    assert undisturbed(cluster) == {"app", "db"}
    cluster.set_state(tasks["web"], state=TaskState.SHUTDOWN)
    assert undisturbed(cluster) == {"db"}
    cluster.set_state(tasks["app"], state=TaskState.SHUTDOWN)
    assert not undisturbed(cluster)
    cluster.set_state(tasks["db"], tasks["mail"], state=TaskState.SHUTDOWN)
    assert not list(cluster.view.services())


def test_the_wait_for_a_dependent_is_bounded():
    cluster, _ = removed_stack({"app": ["db"], "db": []})
    cluster.advance(19)
    assert undisturbed(cluster) == {"db"}
    cluster.advance(1)
    assert not undisturbed(cluster)


def test_nothing_waits_for_a_lost_node_in_a_cycle_or_in_a_swarm_stack():
    cluster, _ = removed_stack({"app": ["db"], "db": []})
    cluster.put(node("app", state=NodeState.DOWN))
    assert not undisturbed(cluster)
    assert not undisturbed(removed_stack({"app": ["db"], "db": ["app"]})[0])
    assert not undisturbed(removed_stack({"app": ["db"], "db": []}, labels=())[0])


def test_the_wait_stays_bounded_if_an_indirect_dependent_is_removed_later():
    cluster, _ = removed_stack({"app": ["db"], "db": []})
    spec = ServiceSpec(name="web", depends_on=(Dependency(service="app"),))
    web = Service(id="web", spec=spec, pending_delete=True)
    (task,) = tasks_of(web, 1, state=TaskState.RUNNING, node_id="app")
    cluster.put(web, replace(task, meta=Meta(updated_at=NOW)), cluster.view.get(Service, "db"))
    cluster.advance(20)
    assert not undisturbed(cluster)
