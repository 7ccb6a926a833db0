"""Prints the events and words the report of a restore on a new machine."""

import sys
from collections.abc import Collection, Iterable, Mapping, Sequence
from datetime import UTC
from typing import TypedDict

import click

from cli.app import warn
from cli.output.results import Result
from cli.output.status_line import StatusLine
from cli.reply import current_reply
from node_admin.backups import services
from node_admin.backups.new_machine import Report
from node_admin.backups.recovery import VolumeRecovery
from node_admin.backups.restore_events import Event, Loading, LoadingEnded, ManagerReady, Step
from node_admin.backups.survivors import Survey
from pyswarm.diagnosis import explanations
from pyswarm.docker import human
from pyswarm.errors import PyswarmError
from pyswarm.identity.stack_names import stack_of
from pyswarm.next_steps import advised, join_advice
from pyswarm.objects import Node, NodeState, Volume
from pyswarm.operations.backups.events import Notice
from pyswarm.operations.backups.restore_wording import describe_deletions, describe_gap
from pyswarm.plumbing.clock import Clock, rfc3339
from pyswarm.rules.backups import rehearsal
from pyswarm.rules.data.contents import holds_cache, holds_database
from pyswarm.rules.domains.descriptions import utc
from pyswarm.rules.volumes.held_volumes import services_needing
from pyswarm.rules.volumes.volume_owners import display_name
from pyswarm.status.wording import ACCEPT_LOST_HOME

_STEPS = {
    Step.READING_STATE: "Reading the cluster's state",
    Step.PROBING_NODES: "Looking for surviving nodes",
    Step.STARTING_MANAGER: "Starting the manager",
    Step.LOADING_DATA: "Loading images and volumes",
    Step.REPLAYING_LOGS: "Replaying PostgreSQL's log",
    Step.STARTING_SERVICES: "Waiting for the services",
}


class RestoredCluster(TypedDict):
    node_id: str
    took_over: bool
    images: Sequence[str]
    volumes: Mapping[str, str | None]
    """The time of each restored volume's data."""
    lost_volumes: Mapping[str, str]
    """Why each was not restored."""
    waiting_volumes: Mapping[str, str]
    """The id of the surviving node for which each waits."""


class EventPrinter:
    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._line = StatusLine(sys.stderr, clock)
        self._period = 0.2 if sys.stderr.isatty() else 3.0
        self._due = 0.0
        self._loading: dict[str, Loading] = {}

    def show(self, event: Event) -> None:
        match event:
            case Step():
                self._line.show(_STEPS[event])
            case ManagerReady():
                self.close()
                self._show_manager(event)
            case Notice():
                self.close()
                warn(event.text)
            case Loading():
                self._loading[event.name] = event
                if event.done and self._clock.monotonic() >= self._due:
                    self._due = self._clock.monotonic() + self._period
                    self._line.show(f"Loading {', '.join(map(_progress, self._loading.values()))}")
            case LoadingEnded():
                self._loading.pop(event.name, None)

    def close(self) -> None:
        self._line.clear()

    def _show_manager(self, event: ManagerReady) -> None:
        if event.continued:
            click.echo(
                "Continuing the earlier restore. Volumes that it has restored keep their current data."
            )
        click.echo(f"Swarm restored: current node ({event.node_id}) is now its manager.")
        click.echo(f"Its state is from {age(event.saved_at, self._clock.now())}.")
        if event.original_runs:
            click.echo(
                "The original cluster is still running and keeps its nodes, so all data comes from backups."
            )


def _progress(loading: Loading) -> str:
    name, total = (
        loading.name.partition("@")[0],
        f" of {human.decimal_size(loading.total)}" * bool(loading.total),
    )
    return f"{name} ({human.decimal_size(loading.done)}{total})" if loading.done else name


def conclude(report: Report) -> Result[RestoredCluster]:
    status, local, plan = report.status, report.local, report.volumes
    images = [image.partition("@")[0] for image in report.images.loaded]
    lines = [f"Loaded images: {', '.join(images)}"] if images else []
    lines += restored_lines(plan, status.volumes, status.now)
    if report.took_over:
        lines.append(
            "Took over the backups: a further recovery uses those that this cluster makes from now on."
        )
    lines += (
        *services.status_lines(status),
        *survivor_lines(plan, report.survey, local, _ready_nodes(report)),
    )
    if skipped := sorted({stack_of(s) or s.spec.name for s in report.skipped}):
        lines.append(
            f"Left out: {', '.join(skipped)}. To restore them too, repeat this command without --stack."
        )
    problems = list_missing(report)
    notes = [join_advice("\n  - ", ["Not restored:", *problems])] if problems else []
    if rehearsal.is_rehearsal(report.cluster):
        current_reply().warnings.append(rehearsal.WARNING)
        notes.append(f"warning: {rehearsal.WARNING}")
    restored = RestoredCluster(
        node_id=local.id,
        took_over=report.took_over,
        images=images,
        volumes={name: rfc3339(at) if at else None for name, at in plan.restored.items()},
        lost_volumes=plan.lost,
        waiting_volumes={volume.spec.name: id for id, held in plan.held.items() for volume in held},
    )
    return Result("\n".join(lines), restored, notes=notes, error=find_error(report))


def list_missing(report: Report) -> list[str]:
    """Return what the selected stacks lack, each with its remedy."""
    status, local = report.status, report.local
    problems = [
        *lost_lines(report.volumes, local, status),
        *services.problems(status, local, report.survey.survivors, report.images.lost),
    ]
    if per_node := ", ".join(map(display_name, services.emptied_volumes(status))):
        problems.append(f"volumes {per_node}: per-node volumes are not backed up, so they start empty")
    return problems


def find_error(report: Report) -> PyswarmError | None:
    """Return an error unless the selected stacks have all their data, and run."""
    if report.file_error is not None:
        return report.file_error
    if list_missing(report):
        return PyswarmError(
            "the cluster runs, but the restore is incomplete: see what was not restored above"
        )
    if stopped := [service.spec.name for service, _ in services.unconverged(report.status)]:
        return PyswarmError(f"the cluster runs, but these services do not: {human.list_first(stopped, 5)}")
    if report.volumes.held.keys() - _ready_nodes(report):
        return PyswarmError("the cluster runs, but some volumes are on nodes that have yet to reconnect")
    return None


def _ready_nodes(report: Report) -> set[str]:
    return {node.id for node in report.status.known.nodes.values() if node.status.state == NodeState.READY}


def age(moment: float, now: float) -> str:
    return f"{utc(moment)} ({human.ago(moment, now).lower()})" if moment else "an unknown time"


def restored_lines(recovery: VolumeRecovery, volumes: Collection[Volume], now: float) -> list[str]:
    """Return the lines that say how old the data on this node is."""
    restored = dict(sorted(recovery.restored.items()))
    lines = [f"Loaded volumes: {', '.join(map(recovery.shown, restored))}"] if restored else []
    gaps = {volume.spec.name: _describe_missing_files(volume, volumes, restored) for volume in volumes}
    lines += [
        f"  {recovery.shown(name)}: data from {age(moment, now)}{gaps.get(name, '')}"
        for name, moment in restored.items()
    ]
    if recovery.local:
        kept = ", ".join(map(recovery.shown, recovery.local))
        lines.append(f"Kept this machine's data, which is newer than a backup: {kept}")
    return lines


def _describe_missing_files(files: Volume, volumes: Iterable[Volume], times: Mapping[str, float]) -> str:
    """Return a clause on the files that the rows of this volume's stack may lack, or ""."""
    stack, files_at = stack_of(files), times.get(files.spec.name)
    own = (volume for volume in volumes if stack_of(volume) == stack)
    databases = (v for v in own if holds_database(v.contents) and not holds_cache(v.contents))
    rows_at = [at for database in databases if (at := times.get(database.spec.name))]
    if not (stack and files_at and rows_at) or holds_database(files.contents):
        return ""
    if max(rows_at) > files_at:  # a log has brought them further
        return describe_gap(files_at, max(rows_at), UTC)
    return describe_deletions(min(rows_at), files_at, UTC) if min(rows_at) < files_at else ""


def lost_lines(recovery: VolumeRecovery, local: Node, cluster: explanations.Snapshot) -> list[str]:
    services = list(cluster.known.services.values())
    unused = {v.spec.name for v in cluster.volumes if not services_needing(v, services, cluster.tasks)}
    return [
        f"volume {recovery.shown(name)}: {why}. No service uses it"
        if name in unused
        else advised(
            t"volume {recovery.shown(name)}: {why}. Its services wait; `pyswarm volume update --node {local.id} "
            t"--accept volume-starts-empty {ACCEPT_LOST_HOME} {name}` starts them with an empty volume"
        )
        for name, why in recovery.lost.items()
    ]


def survivor_lines(
    recovery: VolumeRecovery, survey: Survey, local: Node, ready: Collection[str]
) -> list[str]:
    """Return the lines that say which old nodes hold data, and how to reconnect them or give them up.

    The nodes in `ready` have reconnected, as workers do if the manager has its old address."""
    lines: list[str] = []
    api = local.manager_status.api if local.manager_status is not None else local.status.addr
    for node in survey.survivors:
        name, held = node.hostname_or_id, recovery.held.get(node.id, [])
        data = ", ".join(map(display_name, held))
        data = f", and has newer data than a backup: {data}. Their services wait for it" if held else ""
        if node.id in ready:
            lines.append(f"Node {name} has reconnected, with its labels and data.")
        elif node.manager_status is None and node.spec.role != "manager":
            lines.append(f"Node {name} ({node.status.addr}) may still be running{data}.")
            lines.append(f"  To reconnect it with its labels and data, run on {name}: pyswarm rejoin {api}")
        else:
            lines.append(f"Node {name} ({node.status.addr}) may still be running{data}.")
            lines.append(
                f"  It was a manager. To reconnect it with its data, run `pyswarm leave --force` on {name}, and join "
                "with `pyswarm join-token worker`."
            )
            if labels := " ".join(f"--label-add {key}={value}" for key, value in node.spec.labels.items()):
                lines.append(f"  Then restore its labels: pyswarm node update {labels} NEW_ID")
        lines += [
            f"  Then start from its replica: pyswarm volume update --node {name} {ACCEPT_LOST_HOME} {volume.spec.name}"
            for volume in held
            if volume.node_id != node.id
        ]
        if held and node.id not in ready:
            lines.append(f"  To use the backups instead, repeat this command with `--lost {name}`.")
    homes = {volume.node_id for volume in recovery.needed.values()}
    if silent := [
        f"{node.hostname_or_id} ({node.status.addr})" for node in survey.silent if node.id in homes
    ]:
        lines.append(f"Treated as lost, because they do not answer: {', '.join(silent)}.")
    return lines
