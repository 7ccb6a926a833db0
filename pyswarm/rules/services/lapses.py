"""Finds out whether a service fails to do its work although it has converged. Does no I/O.

A deploy does not wait for such a lapse to end. `status`, `why` and notifications warn about it."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Literal

from pyswarm.identity.workloads import REPORTS_CRASHES
from pyswarm.next_steps import advised
from pyswarm.objects import Service, Task, TaskState, alive
from pyswarm.rules.services.convergence.progress import Progress, Verb
from pyswarm.rules.tasks import serving
from pyswarm.rules.tasks.pending_reasons import end_reason
from pyswarm.rules.tasks.restarts import STABLE
from pyswarm.rules.tasks.states import SELF_ENDED, by_slot, ended_at, is_global, is_job, live, ran_for
from pyswarm.specs import ServiceSpec
from pyswarm.status.codes import Code
from pyswarm.status.wording import advice, plain_text

CRASH_LOOP_THRESHOLD = 3
"""The number of consecutive failures of one replica that count as a crash loop."""
CRASH_WINDOW = 3600.0
"""A replica that runs for a while between its crashes is in a loop if that many fall within these seconds."""


@dataclass(frozen=True, slots=True)
class Lapse:
    kind: Literal[
        "crashes", "no node", "exited", "not listening", "check fails", "memory", "disk", "migration"
    ]
    cause: str
    remedy: str
    log_of: str = ""
    """The id of the task whose last log lines have the details; "" for none."""


def find_lapse(service: Service, tasks: Sequence[Task], progress: Progress, now: float) -> Lapse | None:
    """Return the lapse of a converged service, given its own tasks."""
    spec = service.spec
    if is_job(service) or spec.stopped or service.pending_delete or not REPORTS_CRASHES.holds(spec):
        return None
    if crashed := _find_repeated_crash(tasks, now):
        failure = end_reason(crashed)
        cause = f"it runs now, but keeps crashing: {plain_text(failure)}"
        return Lapse("crashes", cause, advice(failure, name=spec.name), crashed.id)
    has_ended = any(task.status.state in SELF_ENDED for task in tasks)
    if is_global(service) and not progress.desired and not has_ended:
        cause = "no available node meets its placement constraints"
        return Lapse("no node", cause, advised(t"Check the nodes with `pyswarm node ls`."))
    if progress.verb == Verb.COMPLETED and spec.endpoint.ports:
        cause = "it exited with code 0 and is not restarted, so nothing answers on its published ports"
        remedy = "To keep it running, set `restart: unless-stopped`."
        return Lapse("exited", cause, remedy, max(tasks, key=ended_at).id)
    return _find_serving_lapse(serving.list_serving(tasks), spec, now) or _find_due_command(service)


def _find_due_command(service: Service) -> Lapse | None:
    if not service.is_pre_deploy_due:
        return None
    cause = "its `pre_deploy` command has not run since its stack's data was replaced, so the schema may be too old"
    log = advised(t"See `pyswarm logs {service.pre_deploy_job}`. ") if service.pre_deploy_job else ""
    return Lapse(
        "migration", cause, advised(t"{log}If it has failed, deploy the stack again, even without a change.")
    )


def _find_serving_lapse(tasks: Sequence[Task], spec: ServiceSpec, now: float) -> Lapse | None:
    name = spec.name
    for task in tasks:
        if closed := serving.find_closed_ports(spec, task, now):
            return Lapse("not listening", closed.text, advice(closed, name=name), task.id)
    for task in tasks:
        if serving.keeps_running_out_of_memory(task, now):
            kills = serving.describe_memory_kills(task)
            return Lapse("memory", kills.text, advice(kills, name=name), task.id)
    for task in serving.list_failing(tasks, Code.CHECK_FAILS):
        return Lapse(
            "check fails", str(task.request_failure), advice(task.request_failure, name=name), task.id
        )
    return None


def _find_repeated_crash(tasks: Sequence[Task], now: float) -> Task | None:
    """Return the last crashed task of a replica that keeps crashing, too slowly for its restarts to back off.

    The restart counter is used, because the task history may be too short to hold all crashes."""
    for slot in by_slot(tasks):
        if not any(live(task) and task.restarts >= CRASH_LOOP_THRESHOLD for task in slot):
            continue
        ended = sorted((task for task in slot if not alive(task.status.state)), key=ended_at)
        latest = ended[-CRASH_LOOP_THRESHOLD:]
        recent = all(t.status.state == TaskState.FAILED and now - ended_at(t) < CRASH_WINDOW for t in latest)
        if recent and any(STABLE <= (ran_for(task) or 0.0) < CRASH_WINDOW for task in latest):
            return latest[-1]
    return None
