"""Records what follows from replacing a volume's data, whichever command did it.

The stack gets a *replaced* restore point with the old data, and its `pre_deploy` commands become due."""

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import replace

from manager import query
from manager.core.state import Changed, Key, Plan, View
from manager.data.restore_points.definitions import Put
from manager.data.restore_points.recording import describe_volume, record_restore_point
from manager.mounts.one_offs import origin_of
from pyswarm.docker.labels import KEPT_OF
from pyswarm.identity.stack_names import stack_of
from pyswarm.identity.workloads import recorded_stack
from pyswarm.objects import Omission, RestorePoint, SavedVolume, Service, Task, TaskState, Volume
from pyswarm.rules.volumes.generations import generation_of
from pyswarm.rules.volumes.kept_data import lifetime


def begin_replaced_point(view: View, put: Put, volumes: Sequence[Volume], cause: str, now: float) -> None:
    """Record the code that belongs to the data which these volumes' moves replace. Call it before that code changes.

    While the restore point is pending, its volumes' times are those by which their kept data is found."""
    volumes = [volume for volume in volumes if not volume.scrub]  # an undo passes over such data
    for stack in sorted({stack_of(volume) for volume in volumes}):
        entries = [describe_volume(v, v.move.since) for v in volumes if v.move and stack_of(v) == stack]
        if stack and view.revisions(stack):
            record_restore_point(view, put, stack, "replaced", entries, now=now, cause=cause, is_pending=True)


class ReplacedPoints:
    """The reconciler that completes replaced restore points, and sets and clears `Service.data_replaced_at`."""

    def keys(self, change: Changed, view: View) -> Iterator[Key]:
        match change.before, change.after:
            case Volume() as before, Volume() as after:
                generation = generation_of(after)
                is_new = generation.id != generation_of(before).id and generation.origin in (
                    "restore",
                    "copy",
                )
                if is_new and not (before.replacement and before.replacement.is_migrated):
                    yield "replaced", after.id
                if before.move and not after.move:
                    yield from self.everything(view)
            case _, RestorePoint(kind="replaced", is_pending=True) as point:
                yield "point", point.id
            case Task() as before, Task() as after if before.status.state != after.status.state:
                if after.status.state == TaskState.COMPLETE:
                    yield "completed", after.service_id
            case _:
                pass

    def everything(self, view: View) -> Iterable[Key]:
        return [("point", m.id) for m in view.all(RestorePoint) if m.kind == "replaced" and m.is_pending]

    def plan(self, view: View, keys: Collection[Key], now: float) -> Plan:
        plan, services = Plan(), dict[str, Service]()
        for kind, id in keys:
            if kind == "point" and (point := view.get(RestorePoint, id)) and point.is_pending:
                _complete(view, point, plan, now)
            elif kind == "completed" and (service := _find_migrated(view, id)):
                services[service.id] = replace(service, data_replaced_at=0.0, pre_deploy_job="")
            elif kind == "replaced" and (volume := view.get(Volume, id)):
                services |= {s.id: s for s in make_commands_due(view, volume, now)}
        plan.puts.extend(services.values())
        return plan


def _complete(view: View, point: RestorePoint, plan: Plan, now: float) -> None:
    for entry in point.volumes:
        if (volume := view.by_name(Volume, entry.name)) and volume.move and volume.move.since == entry.at:
            return
    at = point.meta.created_at or now
    entries = [replace(entry, at=at, kept=_find_kept(view, entry)) for entry in point.volumes]
    # A node keeps nothing of a volume that was empty, new or elsewhere.
    lacking = [_describe_lack(view, entry) for entry in entries if not entry.kept]
    kept = tuple(entry for entry in entries if entry.kept)
    if kept or any(omission.cause == "empty" for omission in lacking):
        omitted, expires_at = (*point.omitted, *lacking), 0.0 if kept else at + lifetime("replaced")
        plan.put(
            replace(point, at=at, volumes=kept, omitted=omitted, expires_at=expires_at, is_pending=False)
        )
    else:
        plan.delete(point)


def _describe_lack(view: View, entry: SavedVolume) -> Omission:
    volume = view.by_name(Volume, entry.name)
    is_swapped = volume and volume.node_id == entry.node_id and generation_of(volume).id != entry.generation
    # A volume in which a task had found a database was not empty: its node had lost the data.
    return Omission(name=entry.name, cause="empty" if is_swapped and not entry.has_database else "failed")


def _find_kept(view: View, entry: SavedVolume) -> str:
    kept = (v for v in view.volumes() if v.spec.labels.get(KEPT_OF) == entry.name and v.kept_at == entry.at)
    return next((volume.spec.name for volume in kept), "")


def make_commands_due(view: View, volume: Volume, now: float) -> list[Service]:
    """Return the services with a `pre_deploy` command in the stacks that own or mount the volume, with that due."""
    if volume.is_scratch:
        return []
    stacks = {stack_of(volume), *map(stack_of, query.services_with_volume(view, volume))} - {""}
    services = (service for stack in sorted(stacks) for service in view.stack(stack).members(Service))
    migrating = (service for service in services if service.spec.pre_deploy and recorded_stack(service.spec))
    return [replace(service, data_replaced_at=now, pre_deploy_job="") for service in migrating]


def _find_migrated(view: View, job_id: str) -> Service | None:
    """Return the service whose due command the completed job has run on the new data, as `stack run` may."""
    job = view.get(Service, job_id)
    service = job and origin_of(view, job.spec)
    if job and service and job.spec.name == service.pre_deploy_job:  # even if the clock was set back
        return service
    if job is None or service is None or not 0 < service.data_replaced_at <= job.meta.created_at:
        return None
    return service if job.spec.task.container.args == service.spec.pre_deploy else None
