"""A service that has not worked yet is given up only after its own error."""

from dataclasses import replace

import pytest

from pyswarm.objects import Task, TaskState, TaskStatus
from pyswarm.rules.tasks.restarts import is_given_up


@pytest.mark.parametrize(("exit_code", "given_up"), [(1, True), (137, False), (None, False)])
def test_a_container_that_was_killed_or_lost_in_a_reboot_is_restarted(exit_code, given_up):
    status = TaskStatus(state=TaskState.FAILED, started_at=1.0, running_since=1.0, finished_at=2.0)
    task = Task(id="t", unproven=True, status=replace(status, exit_code=exit_code))
    assert is_given_up(task) == given_up
