"""What `pyswarm compose` makes of the hook results in a task's status."""

import pytest

from deployer.projects.containers import container_of
from deployer.projects.errors import NotStarted
from deployer.projects.hooks import hook_failures
from deployer.projects.startup import find_attempts, has_started
from pyswarm.identity.stack_names import stack_labels
from pyswarm.objects import Meta, Service, Task, TaskState, TaskStatus
from pyswarm.objects.tasks import HookResult
from pyswarm.specs import ServiceSpec
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason

WEB = Service(id="s", spec=ServiceSpec(name="shop_web", labels=stack_labels("shop")))


def started(**status) -> Task:
    return Task(id="t", service_id="s", slot=1, status=TaskStatus(started_at=1.0, **status))


def test_a_container_has_not_started_until_its_post_start_hooks_have_succeeded() -> None:
    for awaits in (True, False):
        task = started(state=TaskState.STARTING, awaits_post_start=awaits)
        assert has_started(container_of(WEB, task), [task]) != awaits


def test_a_failed_hook_is_named_with_its_output() -> None:
    failed = HookResult(name="pre_stop[1]", exit_code=3, error="failed", output="no space\n")
    task = started(state=TaskState.SHUTDOWN, hooks=(HookResult(name="pre_stop[0]", exit_code=0), failed))
    assert hook_failures([WEB], [task]) == [
        "web hook exited with status 3 (pre_stop[1] of shop-web-1)\n  no space"
    ]


def test_a_failed_hook_fails_the_start_although_a_restart_follows() -> None:
    cause = reason(Code.HOOK_FAILED, detail="post_start[0] exited with code 3")
    failed = started(state=TaskState.FAILED, reason=cause, err=cause.text)
    tasks = [failed, Task(id="u", service_id="s", slot=1, meta=Meta(created_at=2.0), restarts=1)]
    (attempt,) = find_attempts(WEB, tasks, ())
    with pytest.raises(NotStarted, match=r"container shop-web-1: .*post_start\[0\] exited with code 3"):
        has_started(attempt, tasks)
