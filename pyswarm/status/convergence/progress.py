"""Whether a service is what its spec says, how far it is, and what is left; pure.

`assess` looks at one service and its tasks at one moment, with the answers that the managers go by: which tasks are up
to date, and which will be followed by others. Converged means: no update is going on, and every slot runs such a task,
or has completed what it was to do once. What only a node that is down could confirm is not waited for, nor is a paused
node's copy of a global service, which stays as it is. A rollback is a failure of the update that it undid, and a task
that will not be tried again a failure of its service.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from typing import Literal

from pyswarm.docker import human
from pyswarm.objects import Service, Task, TaskState, alive
from pyswarm.specs import update_config
from pyswarm.status.pending_reasons import FOR_A_PLACE, NOT_DEPLOYED, waits_for, why_ended
from pyswarm.status.restarts import fails_each_time, followed
from pyswarm.status.tasks import (
    PAUSED_UPDATE,
    SELF_ENDED,
    age_order,
    by_slot,
    fits_nowhere,
    holds_resources,
    is_global,
    is_job,
    live,
    lost,
    of_service,
    running,
    running_since,
    updating,
    wanted,
)
from pyswarm.status.up_to_date import Known, Matcher
from pyswarm.validation.constraints import keeps_tasks, node_matches, takes_new_tasks

Verdict = Literal["going", "stable", "failed"]
Needs = Literal["", "turn", "service", "deploy", "place", "repair"]
"""What a slot cannot get on without: nothing, its turn in the update, another service, one that somebody has to deploy
first, a node that takes it, a change of what has failed each time."""


@dataclass(frozen=True, slots=True)
class Lagging:
    """A slot that is not where it should be."""

    name: str
    """`web.2`."""
    state: str
    """`starting`, `pending`, ..."""
    reason: str = ""
    task_id: str = ""
    needs: Needs = ""
    troubled: bool = False
    """Whether its task has met an error, or follows one that has."""


@dataclass(frozen=True, slots=True)
class Progress:
    """One service at one moment."""

    name: str
    running: int
    """Slots that are done: running the current spec, or completed."""
    desired: int
    verdict: Verdict
    why: str = ""
    """For a failure, the reason."""
    lagging: tuple[Lagging, ...] = ()
    since: float = 0.0
    """When the youngest of its tasks started to run: it counts as stable some time after that."""
    failing_task: str = ""
    """Id of a task whose log explains the failure; "" if there is none."""
    verb: str = "running"
    """`running`, or `completed` for jobs, and for services that have done what they were to do once."""
    notes: tuple[str, ...] = ()
    """What it does without: `w2 is down: ...`."""

    @property
    def works(self) -> bool:
        """Whether a job is at it: that may take as long as it takes."""
        return self.verb == "completed" and any(lag.state == "running" for lag in self.lagging)


def monitor(service: Service) -> float:
    """Seconds a task must run before it counts as stable: the update's monitor, Swarm's 5 by default."""
    said = update_config(service.spec.update).monitor
    return 5.0 if said is None else said


def assess(
    service: Service, tasks: Iterable[Task], now: float, known: Known, *, rolling_back: bool = False
) -> Progress:
    """How far `service` is. `rolling_back`: the user asked for a rollback."""
    if service.spec.cron is not None:
        return _scheduled(service, [task for task in tasks if task.service_id == service.id])
    look = _Look(service, now, known, of_service(service, tasks))
    return _judged(look, _progress(look), rolling_back)


def _scheduled(service: Service, tasks: Sequence[Task]) -> Progress:
    """A job that runs by the clock is in place once it is known: its next run may be a month away."""
    up = sum(map(running, tasks))
    return Progress(
        name=service.spec.name, running=up, desired=up, verdict="stable", verb="running, scheduled"
    )


class _Look:
    """One service at one moment, and what is asked of its slots: lists of tasks, the newest first."""

    def __init__(self, service: Service, now: float, known: Known, tasks: Sequence[Task]) -> None:
        self.service = service
        self.now = now
        self.known = known
        self.tasks = [task for task in tasks if not self._unconfirmed(task)]
        self._matcher = Matcher(known, service)
        in_order = sorted(self.tasks, key=lambda task: (task.slot, task.node_id if not task.slot else ""))
        self.slots = [sorted(slot, key=age_order, reverse=True) for slot in by_slot(in_order)]

    def _unconfirmed(self, task: Task) -> bool:
        """Whether the task was told to go, and its node cannot say that it has."""
        return not wanted(task) and holds_resources(task) and lost(self.known.node(task.node_id))

    def desired(self) -> int:
        """How many slots there are to be."""
        if self.service.spec.stopped or self.service.pending_delete:
            return 0
        if not is_global(self.service):
            job = is_job(self.service)
            return self.service.spec.mode.total_completions if job else self.service.replicas
        places = {node.id for node in self.known.nodes.values() if takes_new_tasks(node, self.service)}
        return len(places | {slot[0].node_id for slot in self.slots if self._stays(slot[0])})

    def _stays(self, task: Task) -> bool:
        """Whether the task is a global service's on a node that keeps what it has, and takes nothing new."""
        node = self.known.node(task.node_id)
        if node is None or not is_global(self.service) or takes_new_tasks(node, self.service):
            return False
        if not running(task) and not self._matcher.clean(task):
            return False  # nothing follows it there: it need not start either
        return keeps_tasks(node, self.service) and live(task) and holds_resources(task)

    def done(self, slot: Sequence[Task]) -> Task | None:
        """The task that makes its slot done, if there is one."""
        if is_job(self.service):
            return next((task for task in slot if task.status.state == TaskState.COMPLETE), None)
        for task in slot:
            if live(task) and running(task) and (self._matcher.clean(task) or self._stays(task)):
                return task
        newest = slot[0]
        over = newest.status.state == TaskState.COMPLETE and not followed(newest, self.service)
        return newest if over and self._matcher.clean(newest) else None

    def left(self, slot: Sequence[Task]) -> bool:
        """Whether something is still to happen in a slot that is not done."""
        newest = slot[0]
        if any(holds_resources(task) for task in slot if not wanted(task)):
            return True
        node = self.known.node(newest.node_id)
        if is_global(self.service) and (node is None or not takes_new_tasks(node, self.service)):
            return self._stays(newest)
        return live(newest) or (newest.desired_state != TaskState.REMOVE and followed(newest, self.service))

    def given_up(self, slot: Sequence[Task]) -> bool:
        """Whether the slot's newest task has ended, and no other comes."""
        newest = slot[0]
        if alive(newest.status.state) or newest.desired_state == TaskState.REMOVE:
            return False
        return self._matcher.clean(newest) and not followed(newest, self.service)


def _progress(look: _Look) -> Progress:
    """What is done and what is left, with the verdict still open."""
    found = [(slot, look.done(slot)) for slot in look.slots]
    done = [task for _, task in found if task is not None]
    rest = [slot for slot, task in found if task is None and look.left(slot)]
    desired = look.desired()
    over = len(done) >= desired > 0 and not rest and not any(map(running, done))
    failed = [task for task in look.tasks if task.status.state in (TaskState.FAILED, TaskState.REJECTED)]
    return Progress(
        name=look.service.spec.name,
        running=min(len(done), desired),
        desired=desired,
        verdict="going",
        lagging=tuple(_lagging(look, slot) for slot in rest),
        since=max((running_since(task) for task in done if running(task)), default=0.0),
        failing_task=max(failed, key=lambda t: (t.status.timestamp, t.id)).id if failed else "",
        verb="completed" if is_job(look.service) or over else "running",
        notes=tuple(_notes(look)),
    )


def _judged(look: _Look, base: Progress, rolling_back: bool) -> Progress:
    status = look.service.update_status
    state, message = (status.state, status.message) if status is not None else ("", "")
    if state in PAUSED_UPDATE:
        why = f"service {state.replace('_', ' ')}: {message}".rstrip(": ")
        if state == "paused" and look.service.previous_spec is not None:
            why += f". `pyswarm service rollback {look.service.spec.name}` brings back what ran before"
        return replace(base, verdict="failed", why=why)
    if state == "rollback_completed" and not rolling_back:
        return replace(base, verdict="failed", why=f"service rolled back: {message}".rstrip(": "))
    dead = next((slot[0] for slot in look.slots if look.done(slot) is None and look.given_up(slot)), None)
    if dead is not None and base.running < base.desired:
        return replace(base, verdict="failed", why=f"{_name(dead)}: {_end_of(dead)}", failing_task=dead.id)
    if updating(look.service) or base.running < base.desired or base.lagging:
        return base
    return replace(base, verdict="stable")


def _name(task: Task) -> str:
    return f"{task.service_name}.{task.slot or human.short(task.node_id)}"


def _end_of(task: Task) -> str:
    """Why a task has ended that no other follows."""
    if task.status.state in SELF_ENDED:
        return why_ended(task)
    return "it was taken off its node, and its restart policy makes no other"


def _lagging(look: _Look, slot: Sequence[Task]) -> Lagging:
    task = next((task for task in slot if wanted(task)), slot[0])
    needs = _needs(look.service, task)
    former = next((other for other in slot if other is not task), None)
    if not needs and fails_each_time(task, former, look.now):
        needs = "repair"
    reason = waits_for(task, look.now) or _holds_back(look, slot, task, needs)
    if task.not_before > look.now and not task.status.err and (error := _former_error(slot, task)):
        reason = f"{reason} ({error})"
    troubled = bool(task.status.err) or _tries_again(task, former, look.now)
    return Lagging(_name(task), task.status.state.name.lower(), reason, task.id, needs, troubled)


def _tries_again(task: Task, former: Task | None, now: float) -> bool:
    if not wanted(task) or running(task) or task.waiting_for:
        return False
    return task.not_before > now or (former is not None and bool(former.status.err))


def _needs(service: Service, task: Task) -> Needs:
    if not live(task):
        return ""
    if fits_nowhere(task):
        return "place"
    if task.waiting_for:
        return "deploy" if NOT_DEPLOYED in task.waiting_for else "service"
    if not running(task) or is_job(service):
        return ""
    return "place" if _no_place_for_next(service) else "turn"


def _no_place_for_next(service: Service) -> str:
    """Why an update keeps what runs: no node would take the next task; "" when it does not wait for that."""
    message = service.update_status.message if service.update_status is not None else ""
    return message[message.find(FOR_A_PLACE) :].rstrip(")") + ")" if FOR_A_PLACE in message else ""


def _holds_back(look: _Look, slot: Sequence[Task], task: Task, needs: Needs) -> str:
    """What a task waits for that does not know it itself."""
    if not wanted(task):
        return "being stopped"
    if running(task):
        return _no_place_for_next(look.service) if needs == "place" else ""
    if task.desired_state == TaskState.READY and any(holds_resources(t) for t in slot if not wanted(t)):
        return "waiting for the task before it to stop"
    former = _former_error(slot, task)
    return f"the task before it failed: {former}" if former else ""


def _former_error(slot: Sequence[Task], task: Task) -> str:
    """Why the task before it failed."""
    return next((other.status.err for other in slot if other.status.err and other is not task), "")


def _notes(look: _Look) -> Iterable[str]:
    """The nodes that a global service is not on as it should be, since they do not take part."""
    if not is_global(look.service):
        return
    if not any(takes_new_tasks(node, look.service) for node in look.known.nodes.values()):
        yield "no node takes a task of it now"
    running_on = {task.node_id for task in look.tasks if live(task) and running(task)}
    for node in sorted(look.known.nodes.values(), key=lambda node: (node.description.hostname, node.id)):
        name = node.description.hostname or node.id
        if not node_matches(look.service.spec.task.placement.constraints, node):
            continue
        if lost(node) and node.spec.availability == "active":
            yield f"{name} is down: it follows when the node is back"
        elif node.spec.availability == "pause" and node.id in running_on:
            yield f"{name} is paused: what runs there stays as it is"
