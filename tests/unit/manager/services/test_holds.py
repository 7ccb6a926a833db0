"""A replica that a Docker client has stopped stays stopped."""

from dataclasses import replace

import pytest

from manager.core.planner import Transaction
from manager.notifications import problems
from manager.notifications.alarms.services import LONG_HOLD
from manager.services import desired, holds
from manager.services.reconciler import ServiceOrchestrator
from manager.tasks.reaper import TaskReaper
from manager.tasks.retry import retry_failed
from pyswarm.diagnosis import explanations
from pyswarm.errors import Conflict, Invalid, NotFound
from pyswarm.identity.workloads import DEFAULTS_LABEL
from pyswarm.objects import TaskState
from pyswarm.rules.tasks.states import live
from pyswarm.rules.tasks.up_to_date import Known
from pyswarm.specs import ServiceMode
from tests.unit.rounds import Rounds, node, service, tasks_of


class Stack(Rounds):
    def __init__(self, labels=(DEFAULTS_LABEL,)):
        super().__init__(ServiceOrchestrator(), TaskReaper())
        plain = service("db")
        spec = replace(plain.spec, labels=dict.fromkeys(labels, "compose"), mode=ServiceMode(replicas=2))
        self.db = replace(plain, spec=spec)
        self.first, second = tasks_of(self.db, 2, state=TaskState.RUNNING, node_id="n1")
        self.put(node("n1"), self.db, self.first, second)

    def request(self, change):
        tx = Transaction(self.state, self.now)
        tx.by = "ada"
        change(tx, self.get(self.db))
        for changed in tx.changes:
            self.note(changed)
        self.advance(1)

    def hold(self):
        self.request(lambda tx, db: holds.hold(tx, db, self.first.id))

    def live_slots(self):
        return sorted({task.slot for task in self.tasks(self.db) if live(task)})


@pytest.mark.parametrize(
    "release",
    [
        lambda tx, db: holds.release(tx, db, "db-1-00001"),
        retry_failed,
        holds.release_all,
        lambda tx, db: desired.update_service(tx, db, db.spec, force=True),
    ],
    ids=["start", "unchanged deploy", "deploy that replaces no task", "restart"],
)
def test_a_held_replica_stays_stopped_until_it_is_released(release):
    stack = Stack()
    stack.hold()
    stack.set_state(stack.first, state=TaskState.SHUTDOWN)
    for keys, reconciler in zip(stack.pending, stack.reconcilers, strict=True):  # as a new leader does
        keys.update(reconciler.everything(stack.view))
    stack.advance(3600)
    assert stack.live_slots() == [2]
    known = Known({"n1": stack.view.node("n1")})
    answer = explanations.service(
        stack.db, explanations.Snapshot(known=known, tasks=stack.tasks(stack.db), now=stack.now)
    )
    assert "db.1: stopped by ada through the Docker socket" in answer.summary
    assert f"`docker start {stack.first.name}`" in answer.todo[0]
    stack.request(release)
    assert stack.live_slots() == [1, 2]


def test_only_a_long_hold_causes_a_notification():
    stack = Stack()
    stack.hold()
    stack.set_state(stack.first, state=TaskState.SHUTDOWN)

    def notices_after(seconds):
        found = problems.find(stack.view, {}, stack.now + seconds).values()
        return [problem.notice for problem in found if problem.notice]

    assert not notices_after(600)
    stack.advance(LONG_HOLD + 1)
    (notice,) = notices_after(0)
    assert notice.title == "Service db has a stopped replica"
    assert "stopped by ada" in notice.body and f"docker start {stack.first.name}" in notice.body
    stack.request(holds.release_all)
    assert not notices_after(0)


def test_a_hold_cancels_a_pending_restart():
    stack = Stack()
    stack.set_state(stack.first, state=TaskState.FAILED)
    assert stack.live_slots() == [1, 2]
    stack.hold()
    stack.advance(3600)
    assert stack.live_slots() == [2]


def test_holds_that_are_refused():
    with pytest.raises(Invalid, match="scale it instead"):
        Stack(labels=()).hold()
    stack = Stack()
    (foreign,) = tasks_of(service("other"), 1, state=TaskState.RUNNING, node_id="n1")
    stack.put(service("other"), foreign)
    with pytest.raises(NotFound, match="has no task"):
        stack.request(lambda tx, db: holds.hold(tx, db, foreign.id))
    stack.request(lambda tx, db: desired.update_service(tx, db, db.spec, force=True))
    with pytest.raises(Conflict, match="is being updated"):
        stack.hold()
