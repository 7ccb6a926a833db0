"""Connection draining: which nodes must acknowledge a stopping task, and when its node is notified."""

from collections.abc import Iterable, Mapping
from dataclasses import replace

import pytest

from manager.core.state import Changed
from manager.dispatcher.connection_draining import ConnectionDraining
from pyswarm.objects import (
    Assignments,
    IngressChange,
    NetworkAttachment,
    NetworkChange,
    Task,
    TaskState,
    TaskStatus,
)

S = TaskState
NETWORK_DELTA = Assignments(complete=False, network_changes=(NetworkChange(network_id="net"),))
OTHERS = Assignments(complete=False, network_changes=(NetworkChange(network_id="another"),))
PORTS = Assignments(complete=False, ingress_changes=(IngressChange(service_id="s"),))


def running(id: str = "t", node_id: str = "own") -> Task:
    return Task(
        id=id,
        node_id=node_id,
        networks=(NetworkAttachment(network_id="net"),),
        status=TaskStatus(state=S.RUNNING),
        desired_state=S.RUNNING,
    )


def desired_state_change(task: Task, desired: TaskState = S.SHUTDOWN) -> Changed:
    return Changed(task, replace(task, desired_state=desired))


def begin(
    draining: ConnectionDraining, *changes: Changed, disconnected: Iterable[str] = (), **deltas: Assignments
) -> Mapping[str, tuple[int, tuple[str, ...]]]:
    """Return what each node is asked to acknowledge, and which of its tasks are released immediately."""
    sent = draining.begin(changes, deltas, disconnected)
    assert {id: replace(delta, acknowledge=0, released=()) for id, delta in sent.items()} == deltas
    return {id: (delta.acknowledge, delta.released) for id, delta in sent.items()}


def test_released_when_the_last_node_has_applied_its_tables() -> None:
    draining = ConnectionDraining()
    asked = begin(
        draining, desired_state_change(running()), own=NETWORK_DELTA, a=NETWORK_DELTA, b=PORTS, c=OTHERS
    )
    assert asked == {"own": (0, ()), "a": (1, ()), "b": (1, ()), "c": (0, ())}
    assert draining.applied("a", 1) == {}
    assert draining.applied("a", 1) == {}
    assert draining.applied("b", 1) == {"own": ("t",)}
    assert draining.applied("b", 1) == {}, "a release is reported only once"


def test_released_immediately_when_no_other_node_sends_to_the_task() -> None:
    assert begin(ConnectionDraining(), desired_state_change(running()), own=NETWORK_DELTA, c=OTHERS) == {
        "own": (0, ("t",)),
        "c": (0, ()),
    }


def test_a_disconnected_node_prevents_an_early_release() -> None:
    draining = ConnectionDraining()
    assert begin(
        draining, desired_state_change(running()), own=NETWORK_DELTA, a=NETWORK_DELTA, disconnected=["away"]
    )["own"] == (0, ())
    assert draining.applied("a", 1) == {}


def test_acknowledging_a_later_table_covers_earlier_ones_but_not_the_reverse() -> None:
    draining = ConnectionDraining()
    begin(draining, desired_state_change(running("t1")), own=NETWORK_DELTA, a=NETWORK_DELTA)
    begin(draining, desired_state_change(running("t2", "other")), own=NETWORK_DELTA, a=NETWORK_DELTA)
    assert draining.applied("a", 1) == {"own": ("t1",)}
    assert draining.applied("own", 2) == {}
    assert draining.applied("a", 2) == {"other": ("t2",)}


@pytest.mark.parametrize("end", [None, replace(running(), status=TaskStatus(state=S.FAILED))])
def test_a_task_that_has_ended_is_forgotten(end: Task | None) -> None:
    draining = ConnectionDraining()
    begin(draining, desired_state_change(running()), own=NETWORK_DELTA, a=NETWORK_DELTA)
    begin(draining, Changed(running(), end), own=NETWORK_DELTA, a=NETWORK_DELTA)
    assert draining.applied("a", 2) == {}


@pytest.mark.parametrize(
    "changed",
    [
        Changed(None, running()),
        Changed(running(), replace(running(), slot=2)),
        desired_state_change(replace(running(), status=TaskStatus(state=S.STARTING))),
        desired_state_change(replace(running(), desired_state=S.SHUTDOWN), S.REMOVE),
    ],
    ids=["it is new", "it goes on", "it got no requests yet", "it was told before"],
)
def test_other_task_changes_need_no_draining(changed: Changed) -> None:
    assert begin(ConnectionDraining(), changed, own=NETWORK_DELTA, a=NETWORK_DELTA) == {
        "own": (0, ()),
        "a": (0, ()),
    }
