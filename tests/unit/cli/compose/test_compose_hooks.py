"""What `pyswarm compose` makes of the hook results in a task's status."""

from deployer.projects.hooks import hook_failures
from deployer.projects.observed import Observed
from deployer.projects.startup import obstacles, startup_status
from pyswarm.objects import Meta, Service, Task, TaskState, TaskStatus
from pyswarm.objects.tasks import HookResult
from pyswarm.specs import ServiceSpec
from pyswarm.stack_names import stack_labels
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason

WEB = Service(id="s", spec=ServiceSpec(name="shop_web", labels=stack_labels("shop")))


def started(**status) -> Task:
    return Task(id="t", service_id="s", slot=1, status=TaskStatus(started_at=1.0, **status))


def test_a_container_has_not_started_until_its_post_start_hooks_have_succeeded() -> None:
    for awaits in (True, False):
        task = started(state=TaskState.STARTING, awaits_post_start=awaits)
        assert bool(startup_status([WEB], [task], healthy=False, now=2.0).waiting) == awaits


def test_a_failed_hook_is_named_with_its_output() -> None:
    failed = HookResult(name="pre_stop[1]", exit_code=3, error="failed", output="no space\n")
    task = started(state=TaskState.SHUTDOWN, hooks=(HookResult(name="pre_stop[0]", exit_code=0), failed))
    assert hook_failures([WEB], [task]) == [
        "web hook exited with status 3 (pre_stop[1] of shop-web-1)\n  no space"
    ]


def test_a_replaced_task_with_a_failed_hook_fails_only_the_wait_for_its_service() -> None:
    cause = reason(Code.HOOK_FAILED, detail="post_start[0] exited with code 3")
    failed = started(state=TaskState.FAILED, reason=cause, err=cause.text)
    tasks = [failed, Task(id="u", service_id="s", slot=1, meta=Meta(created_at=2.0), restarts=1)]
    other = Service(id="o", spec=ServiceSpec(name="shop_db"))
    for awaited, errors in ((WEB, [f"container shop-web-1: {cause.text}"]), (other, [])):
        status = startup_status([awaited], tasks, healthy=False, now=3.0)
        observed = Observed(name="shop", services=[WEB, other], tasks=tasks)
        assert obstacles(status, observed, before=(), now=3.0) == errors
