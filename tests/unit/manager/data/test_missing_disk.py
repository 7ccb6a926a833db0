"""What the managers do, show and send while a task waits for a disk of its node."""

from dataclasses import replace

import pytest

from pyswarm.diagnosis import explanations, health, stacks
from pyswarm.objects import PreflightResult, TaskState
from pyswarm.rules.services.convergence.deadline import ProgressDeadline
from pyswarm.rules.tasks.states import awaited_disk, running
from pyswarm.status.codes import Code, DiskProblem
from pyswarm.status.reasons import reason, with_error
from tests.unit.manager.notifications.watched_stage import Watched
from tests.unit.pyswarm.diagnosis.staged_diagnosis import snapshot

MISSING = reason(Code.WAITING_FOR_DISK, source="/mnt/db", disk="/mnt", problem=DiskProblem.NOT_MOUNTED)
ALARM = "Service web waits for a disk"


class WithoutDisk(Watched):
    """The tasks of the image `db` wait until `has_disk` is set."""

    has_disk = False

    def _lacks_disk(self, task) -> bool:
        return not self.has_disk and task.spec.container.image == "db"

    def _next_state(self, task):
        state = super()._next_state(task)
        if state == TaskState.READY and self._lacks_disk(task):
            return None if awaited_disk(task) else TaskState.PREPARING
        return state

    def _advance(self, tx, task):
        if self._next_state(task) != TaskState.PREPARING:
            return super()._advance(tx, replace(task, status=with_error(task.status, None, self.now)))
        status = replace(task.status, state=TaskState.PREPARING, timestamp=self.now)
        return tx.put(replace(task, status=with_error(status, MISSING, self.now)))

    def _preflights(self):
        for old in self.view.tasks():
            result = PreflightResult(task_id=old.preflight_for, error=None if self.has_disk else MISSING)
            if old.preflight_for and old.status.preflight != result:
                yield replace(old, status=replace(old.status, preflight=result))

    def serving(self) -> list[str]:
        return [task.spec.container.image for task in self.view.tasks() if running(task)]


def test_a_first_start_is_reported_at_once_and_no_command_gives_up_on_it():
    stage = WithoutDisk()
    assert stage.after("create web image=db", seconds=40) == [ALARM]
    cluster = snapshot(stage)
    summary = stacks.summarize_service(stage.web, cluster)
    assert (summary.state, summary.problem.cause) == ("down", MISSING.text)
    assert "`pyswarm service start-empty web`" in summary.problem.remedy
    progress = health.progress_of(stage.web, cluster.tasks, stage.now, cluster.known)
    assert ProgressDeadline(stage.now).over([progress], [stage.web], stage.now + 7200) == ""

    stage.has_disk = True
    assert stage.after(seconds=90) == [f"Resolved: {ALARM}"]
    assert len(list(stage.view.tasks())) == 1


@pytest.mark.parametrize("options", ["", "host_port=80"], ids=["prepared", "in a preflight check"])
def test_an_update_keeps_the_old_task_and_goes_on_after_its_deadline(options):
    stage = WithoutDisk(f"create web image=a {options}")
    assert stage.after("update web image=db", seconds=700) == [ALARM]
    assert (stage.web.update_status.state, stage.serving()) == ("updating", ["a"])
    assert any(task.preflight_for for task in stage.view.tasks()) == bool(options)
    answer = explanations.service(stage.web, snapshot(stage))
    assert MISSING.text in " ".join(answer.said)
    assert ["start-empty" in advice for advice in answer.todo] == [True]

    stage.has_disk = True
    assert stage.after(seconds=90) == [f"Resolved: {ALARM}"]
    assert (stage.web.update_status.state, stage.serving()) == ("completed", ["db"])
