"""What is the matter with a service, a task, a node, a volume or a stack, in a few sentences. Pure.

An answer says what is wrong and since when, what was tried, and what to do, and names the task whose log tells more.
"""

from __future__ import annotations

import time
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass

from pyswarm.docker import human
from pyswarm.objects import Node, NodeState, Service, Task, TaskState, Volume, terminal, volume_name
from pyswarm.specs import STACK_LABEL
from pyswarm.status.convergence.progress import Progress, assess
from pyswarm.status.pending_reasons import advice, way_out, why_ended
from pyswarm.status.tasks import PAUSED_UPDATE, WENT_WRONG, by_slot, lost
from pyswarm.status.up_to_date import Known
from pyswarm.status.volume_state import copied_at, failing, on_its_way

RECENT = 3600.0
"""Seconds for which a service that runs well again is asked after what ended before."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Answer:
    """What there is to say of one thing."""

    about: str
    well: bool
    said: tuple[str, ...]
    """Sentences, the most important one first."""
    todo: tuple[str, ...] = ()
    log_of: str = ""
    """Id of the task whose last lines tell more; "" for none."""
    of_data: tuple[str, ...] = ()
    """Those of the sentences that tell which copy of a volume is gone on from."""

    @property
    def summary(self) -> str:
        """For where there is little room: the first two sentences, and what becomes of data."""
        return " ".join(text for place, text in enumerate(self.said) if place < 2 or text in self.of_data)


@dataclass(frozen=True, slots=True, kw_only=True)
class Cluster:
    """What is known at one moment."""

    known: Known
    tasks: Sequence[Task]
    now: float
    volumes: Collection[Volume] = ()

    def host(self, node_id: str) -> str:
        node = self.known.node(node_id)
        return node.description.hostname if node is not None else "a node that is gone"

    def ago(self, moment: float) -> str:
        return human.ago(moment, self.now).lower()


# ---------------------------------------------------------------------------------------------- services


def service(found: Service, cluster: Cluster) -> Answer:
    tasks = [task for task in cluster.tasks if task.service_id == found.id]
    return judged(found, tasks, assess(found, tasks, cluster.now, cluster.known), cluster)


def judged(found: Service, tasks: Sequence[Task], progress: Progress, cluster: Cluster) -> Answer:
    """The same, by who has its tasks and its progress already."""
    name = found.spec.name
    failures = sorted((t for t in tasks if t.status.state in WENT_WRONG), key=lambda t: -t.status.timestamp)
    last = failures[0] if failures else None
    volumes = _volumes_of(found, tasks, cluster)
    data = tuple(text for each in volumes for text in _failover(each, cluster))
    if progress.verdict == "stable":
        said = (_well(progress, cluster), *_scar(failures, cluster), *data)
        return Answer(about=name, well=True, said=said, of_data=data)
    trouble = " ".join([progress.why, *(each.reason for each in progress.lagging)])
    said = [
        _short_of(progress, tasks, cluster),
        *_reasons(progress),
        *data,
        *_failures(failures, tasks, cluster),
    ]
    said += _update(found)
    held = next((each.reason for each in progress.lagging if way_out(each.reason)), "")
    todo = [
        advice(held or f"{trouble} {last.status.err if last else ''}", name),
        *_waiting(progress),
        *(_from_backup(each, cluster) for each in volumes),
        "" if held else _back(found),
    ]
    return Answer(
        about=name,
        well=False,
        said=tuple(said),
        todo=tuple(filter(None, todo))
        or (f"Wait a moment; pyswarm service ps {name} shows how it goes on.",),
        log_of=last.id if last is not None and last.status.container_id else "",
        of_data=data,
    )


def _well(progress: Progress, cluster: Cluster) -> str:
    if progress.desired == 0:
        return "It is well: it has nothing to run now."
    since = f", the youngest for {_span(cluster.now - progress.since)}" if progress.since else ""
    return f"It is well: {progress.running} of {progress.desired} {progress.verb}{since}."


def _span(seconds: float) -> str:
    return human.duration(seconds).lower()


def _tasks(count: int) -> str:
    return "1 task" if count == 1 else f"{count} tasks"


def _scar(failures: Sequence[Task], cluster: Cluster) -> Iterable[str]:
    recent = [task for task in failures if cluster.now - task.status.timestamp < RECENT]
    if recent:
        last = recent[0]
        yield (
            f"{_tasks(len(recent))} of it failed within the last hour and came back, the last one "
            f"{cluster.ago(last.status.timestamp)} on {cluster.host(last.node_id)}: {_why(last)}."
        )


def _short_of(progress: Progress, tasks: Sequence[Task], cluster: Cluster) -> str:
    since = _since(tasks, cluster)
    lasting = f", for {_span(cluster.now - since)}" if since else ""
    return f"{progress.running} of {progress.desired} {progress.verb}{lasting}."


def _since(tasks: Iterable[Task], cluster: Cluster) -> float:
    """Since when a slot is without a running task: the longest; 0 for none."""
    empty: list[float] = []
    for group in by_slot(tasks):
        nodes = [cluster.known.node(t.node_id) for t in group if t.status.state == TaskState.RUNNING]
        if not all(each is not None and lost(each) for each in nodes):
            continue
        ran = [t.status.finished_at or t.status.timestamp for t in group if t.status.running_since]
        ran += [each.status.since for each in nodes if each is not None]
        empty.append(max(ran) if ran else min(task.meta.created_at for task in group))
    return min(empty, default=0.0)


def _reasons(progress: Progress) -> Iterable[str]:
    """One sentence a reason, however many tasks have it."""
    by_reason: dict[str, list[str]] = {}
    for each in progress.lagging:
        if each.reason:
            by_reason.setdefault(each.reason, []).append(each.name)
    if progress.why and not by_reason:
        yield f"{progress.why}."
    for reason, names in by_reason.items():
        more = f" and {len(names) - 3} more" if len(names) > 3 else ""
        yield f"{', '.join(names[:3])}{more}: {reason}."


def _failures(failures: Sequence[Task], tasks: Sequence[Task], cluster: Cluster) -> Iterable[str]:
    """What was tried: the tasks that came and failed, and when the next one comes."""
    if not failures:
        return
    last = failures[0]
    count = max(len(failures), *(task.backoff for task in tasks))  # the history has the last ones alone
    times = "once" if count == 1 else f"{count} times"
    yield (
        f"It was tried {times}, the last time {cluster.ago(last.status.timestamp)} on {cluster.host(last.node_id)}: "
        f"{_why(last)}."
    )
    if last.not_before > cluster.now:
        yield f"The next try comes in {_span(last.not_before - cluster.now)}."


def _why(task: Task) -> str:
    return why_ended(task).rstrip(".")


def _update(found: Service) -> Iterable[str]:
    status = found.update_status
    if status is not None and status.state in (*PAUSED_UPDATE, "rollback_completed", "rollback_started"):
        message = f": {status.message}" if status.message else ""
        yield f"Its update: {status.state.replace('_', ' ')}{message}."


def _waiting(progress: Progress) -> Iterable[str]:
    """Whom to ask about next, where a task waits for another service."""
    for each in progress.lagging:
        if each.needs == "service":
            other = each.reason.removeprefix("waiting for ").split(" ")[0]
            yield f"Look at {other} first: pyswarm why {other}."
            return


def _back(found: Service) -> str:
    """The way back, where the present version is the one that does not run."""
    status = found.update_status
    if found.previous_spec is None or status is None or "rollback" in status.state:
        return ""
    return f"Or go back to the version before: pyswarm service rollback {found.spec.name}."


# ---------------------------------------------------------------------------------------------- tasks


def task(found: Task, cluster: Cluster) -> Answer:
    name = f"{found.service_name}.{found.slot or cluster.host(found.node_id)}"
    status, node = found.status, cluster.known.node(found.node_id)
    if node is not None and node.status.state == NodeState.DOWN and not terminal(status.state):
        said = (
            f"Its node {cluster.host(found.node_id)} is down, for {_span(cluster.now - node.status.since)}."
        )
        return Answer(
            about=name, well=False, said=(said,), todo=(f"pyswarm why {cluster.host(found.node_id)}",)
        )
    where = f" on {cluster.host(found.node_id)}" if found.node_id else ""
    state = f"It is {status.state.name.lower()}{where}, for {_span(cluster.now - status.timestamp)}"
    reason = found.waiting_for or status.err
    well = (
        not reason
        and status.health != "unhealthy"
        and status.state in (TaskState.RUNNING, TaskState.COMPLETE)
    )
    if found.desired_state > TaskState.RUNNING and terminal(status.state) and not reason:
        return Answer(about=name, well=True, said=(f"{state}: it was stopped on purpose.",))
    return Answer(
        about=name,
        well=well,
        said=(f"{state}{f': {reason}' if reason else ''}.",),
        todo=() if well else tuple(filter(None, (advice(reason, found.service_name),))),
        log_of=found.id if not well and status.container_id else "",
    )


# ---------------------------------------------------------------------------------------------- nodes


def node(found: Node, cluster: Cluster) -> Answer:
    name, status = found.description.hostname, found.status
    mine = [t for t in cluster.tasks if t.node_id == found.id and not terminal(t.status.state)]
    namesakes = sum(each.description.hostname == name for each in cluster.known.nodes.values())
    ref = found.id if namesakes > 1 else name
    said: list[str] = []
    todo: list[str] = []
    if status.state != NodeState.READY:
        why = f": {status.message}" if status.message else ""
        said.append(f"It is {status.state.name.lower()}, for {_span(cluster.now - status.since)}{why}.")
        todo.append(f"On it: pyswarm start, pyswarm doctor. Lost for good: pyswarm node rm --force {ref}.")
    manager = found.manager_status
    if manager is not None and manager.reachability == "unreachable":
        said.append("The other managers cannot reach its manager.")
    for finding in found.description.findings:
        said.append(f"{finding.text[:1].upper()}{finding.text[1:]}.")
        todo.append(finding.remedy)
    well = not said
    if found.spec.availability != "active":
        said.append(f"It takes no tasks: its availability is {found.spec.availability}.")
        todo.append(f"pyswarm node update --availability active {ref}")
    said.append(f"{'It is well: ' if well else ''}{_tasks(len(mine))} on it.")
    return Answer(about=name, well=well, said=tuple(said), todo=tuple(todo))


# ---------------------------------------------------------------------------------------------- stacks


def stack(name: str, cluster: Cluster) -> list[Answer]:
    """The services that are not well, those that others wait for first; one answer where all are."""
    mine = [each for each in cluster.known.services.values() if each.spec.labels.get(STACK_LABEL) == name]
    answers = [service(each, cluster) for each in mine]
    answers += [volume(v, cluster) for v in cluster.volumes if v.spec.labels.get(STACK_LABEL) == name]
    ill = [answer for answer in answers if not answer.well]
    if not ill:
        return [Answer(about=name, well=True, said=("It is well: all of its services are.",))]
    return sorted(ill, key=lambda answer: (any("waiting for" in text for text in answer.said), answer.about))


def everything(cluster: Cluster) -> list[Answer]:
    """What is not well, nodes first; one answer where all is."""
    answers = [node(each, cluster) for each in cluster.known.nodes.values()]
    answers += [service(each, cluster) for each in cluster.known.services.values()]
    answers += [volume(each, cluster) for each in cluster.volumes]
    ill = [answer for answer in answers if not answer.well]
    return ill or [Answer(about="the cluster", well=True, said=("It is well: all nodes and services are.",))]


# ---------------------------------------------------------------------------------------------- volumes


def volume(found: Volume, cluster: Cluster) -> Answer:
    """It is not well while what is to keep its data fails. Of a lost home its services tell, which wait for it."""
    name, failed = found.spec.name, failing(found)
    said = [f"Its {what} has failed: {why}." for what, why in failed.items()]
    if found.node_id:
        down = ", which does not answer" if lost(cluster.known.node(found.node_id)) else ""
        said.append(f"Its data are on {cluster.host(found.node_id)}{down}.")
    if found.move is not None:
        said.append(f"It is {on_its_way(found)} to {cluster.host(found.move.to)}: {found.move.phase}.")
    for what, moment in (("copy", copied_at(found)), ("backup", found.backups.at)):
        if moment and not (what == "copy" and lost(cluster.known.node(found.node_id))):
            said.append(f"Its newest {what} is of {cluster.ago(moment)}.")
    data = tuple(_failover(found, cluster))
    said += data
    ways = {
        "backup": f"pyswarm volume backup {name} starts another one.",
        "copy": "It is tried again within a minute; pyswarm doctor --all tells what the nodes lack.",
    }
    return Answer(
        about=name,
        well=not failed,
        said=tuple(said) or ("It has no home: each node has its own, or nobody has written to it.",),
        todo=tuple(filter(None, (*(ways[what] for what in failed), _from_backup(found, cluster)))),
        of_data=data,
    )


def _volumes_of(found: Service, tasks: Sequence[Task], cluster: Cluster) -> list[Volume]:
    names = {volume_name(task, mount) for mount in found.spec.task.container.mounts for task in tasks}
    return [each for each in cluster.volumes if each.spec.name in names]


def _failover(found: Volume, cluster: Cluster) -> Iterable[str]:
    """How old the data are that a service goes on from when their node is lost."""
    name, home = found.spec.name, cluster.known.node(found.node_id)
    if found.copies and lost(home):
        when = "when somebody says so"
        if home is not None and found.spec.failover is not None:
            left = home.status.since + found.spec.failover - cluster.now
            when = f"in {_span(left)}" if left > 0 else "when its node takes tasks"
        yield f"The volume {name} has a copy of {cluster.ago(copied_at(found))}, which takes over {when}."
    elif found.started_from:
        moment = time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime(found.started_from))
        yield f"The volume {name} went on from a copy of {moment}, without what its former node wrote later."


def _from_backup(found: Volume, cluster: Cluster) -> str:
    if not (found.node_id and found.backups.at and lost(cluster.known.node(found.node_id))):
        return ""
    age = cluster.ago(found.backups.at)
    return f"`pyswarm volume restore --node NODE {found.spec.name}` brings its backup of {age}."
