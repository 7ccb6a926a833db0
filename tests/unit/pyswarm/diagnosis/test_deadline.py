"""When a command stops waiting for services that do not converge."""

import pytest

from pyswarm.objects import Service, TaskState
from pyswarm.rules.services.convergence.deadline import (
    BLOCKED_TIMEOUT,
    FAILS,
    FITS_NOWHERE,
    NOT_THERE,
    ProgressDeadline,
)
from pyswarm.rules.services.convergence.progress import Lagging, Progress, Verb
from pyswarm.specs import ServiceSpec, UpdateConfig

WEB = Service(id="s", spec=ServiceSpec(name="web", update=UpdateConfig(progress_deadline=100.0, monitor=0.0)))


def left(needs: str, running: int = 1, state: str = "pending", verb: str = "running") -> Progress:
    lagging = (Lagging("web.2", state, needs=needs, task_state=TaskState[state.upper()]),)  # type: ignore[arg-type]
    return Progress(name="web", running=running, desired=2, verdict="going", lagging=lagging, verb=Verb(verb))


@pytest.mark.parametrize(
    ("needs", "expected"),
    [("place", FITS_NOWHERE), ("deploy", NOT_THERE), ("repair", FAILS), ("service", "")],
)
def test_the_wait_ends_when_only_the_user_can_fix_the_problem(needs: str, expected: str) -> None:
    deadline = ProgressDeadline(0.0)
    assert deadline.over([left(needs)], [WEB], BLOCKED_TIMEOUT - 1) == ""
    assert deadline.over([left(needs)], [WEB], BLOCKED_TIMEOUT) == expected


def test_the_wait_continues_while_any_task_can_still_start() -> None:
    deadline = ProgressDeadline(0.0)
    assert deadline.over([left("place"), left("")], [WEB], 40.0) == ""
    assert deadline.over([left("place")], [WEB], 60.0) == ""
    assert deadline.over([left("place")], [WEB], 70.0) == FITS_NOWHERE


def test_a_crash_loop_is_no_progress() -> None:
    deadline = ProgressDeadline(0.0)
    for at in range(0, 100, 10):
        assert deadline.over([left("", running=at // 10 % 2)], [WEB], at) == ""
    assert "100 s" in deadline.over([left("", running=1)], [WEB], 110.0)


def test_a_running_job_has_no_deadline() -> None:
    deadline = ProgressDeadline(0.0)
    assert deadline.over([left("", state="running", verb="completed")], [WEB], 1_000.0) == ""
