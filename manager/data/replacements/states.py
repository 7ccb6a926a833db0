"""The state machine of replacements, through which every restore, copy and load gives volumes new data.

The new data is made in scratch volumes. In a load, a client fills them and commits. For a backup or another volume,
the leader does both (`replacer`, `leader_steps`). The volumes, which may be on several nodes, go through these states
together:

    filling    only if it `fills_first`: the scratch volumes are filled while the services run
    pausing    the services that use the databases stop, while those still answer them
    stopping   the services that write to the volumes stop
    open       unless it `fills_first`, the client's one-off jobs fill the scratch volumes; only they may mount the
               original ones
    committed  the services have their new specs, and `swaps` or `deliveries` finishes without the client
    abandoned  waits until the jobs have ended; then the services start on their unchanged data

The client holds a lease until it commits. So if it is killed or cut off, the replacement is abandoned. So is one that
loses a node or a volume."""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace

from manager import query
from manager.core.state import Changed, Key, Plan, View
from manager.data.replacements import deliveries
from manager.data.volumes import copies as volume_copies
from manager.data.volumes.users import is_in_use, users
from manager.mounts.volume_affinity import in_final_sync
from manager.mounts.volume_generations import without_move
from pyswarm.docker.labels import BACKUP_LABEL
from pyswarm.identity.stack_names import stack_labels, stack_of
from pyswarm.identity.workloads import ONE_OFF, workload_of
from pyswarm.objects import MovePhase, Node, Replacement, Service, Task, TaskState, Volume
from pyswarm.objects.volume_operations import Load
from pyswarm.rules.databases.database_remedies import can_pause
from pyswarm.rules.tasks.states import holds_resources, is_job, live, lost
from pyswarm.specs import VolumeSpec


class Replacements:
    """The reconciler of replacements, except for their swaps. Its keys are the ids of their scratch volumes."""

    def keys(self, change: Changed, view: View) -> Iterable[Key]:
        obj = change.obj
        has_ended = isinstance(obj, Task) and not holds_resources(obj)
        return self.everything(view) if has_ended or isinstance(obj, Volume | Service | Node) else ()

    def everything(self, view: View) -> Iterable[Key]:
        return [("volume", scratch.id) for scratch in view.scratch_volumes()]

    def plan(self, view: View, keys: Collection[Key], now: float) -> Plan:
        plan = Plan()
        replacements: dict[str, Replacement] = {}
        jobs: dict[str, Service] = {}
        for key in keys:
            if (scratch := view.get(Volume, key[1])) is None:
                continue
            replacement = _replacement_from(view, scratch)
            if replacement is None or replacement.state in ("committed", "abandoned"):
                spared = replacement.job_id if replacement else ""
                jobs.update((job.id, job) for job in _jobs_of(view, scratch) if job.id != spared)
            if replacement is not None and (replacement.state != "committed" or replacement.job_id):
                replacements[replacement.id] = replacement
                if now < replacement.expires_at:
                    plan.wake_at(key, replacement.expires_at)
        for job in jobs.values():
            plan.put(replace(job, pending_delete=True))
        for replacement in replacements.values():
            if replacement.state == "abandoned":
                _release(view, replacement, plan)
            elif replacement.job_id:
                [volume] = volumes_of_replacement(view, replacement.id)
                deliveries.advance(
                    view, volume, plan, now, has_stopped=not _runs(view, replacement.service_id)
                )
            else:
                plan.puts.extend(_advance(view, replacement, now))
        return plan


def volumes_of_replacement(view: View, replacement_id: str) -> list[Volume]:
    volumes = (
        v for v in view.volumes_being_replaced() if v.replacement and v.replacement.id == replacement_id
    )
    return sorted(volumes, key=lambda volume: volume.spec.name)


def with_replacement(volumes: Iterable[Volume], replacement: Replacement) -> list[Volume]:
    """Return the volumes with this state of their replacement, and with the phase that keeps their tasks stopped."""
    changed: list[Volume] = []
    for volume in volumes:
        assert volume.move is not None, "it is being replaced"
        phase: MovePhase = "stopping"
        # A service that still runs is not stopped yet, and one that already waits for the new data goes on waiting.
        if replacement.state in ("filling", "pausing", "abandoned"):
            phase = volume.move.phase if in_final_sync(volume) else "copied"
        changed.append(replace(volume, move=replace(volume.move, phase=phase, replacement=replacement)))
    return changed


def new_scratch(view: View, name: str, stack: str, node_id: str) -> Volume:
    spec = VolumeSpec(name=name, labels={**stack_labels(stack), BACKUP_LABEL: "false"})
    return Volume(id=view.new_id(), spec=spec, node_id=node_id, is_scratch=True)


def is_intact(view: View, replacement: Replacement, volumes: Sequence[Volume]) -> bool:
    """Return whether the replacement still has all its volumes, and the nodes that have their new data."""
    has_all = set(replacement.volumes) <= {volume.spec.name for volume in volumes}
    return has_all and not any(lost(view.node(volume.move.to)) for volume in volumes if volume.move)


def list_writers(view: View, replacement: Replacement, volumes: Sequence[Volume]) -> list[str]:
    """Return the ids of the services whose data the replacement replaces, as far as it may stop and start them."""
    writers = (service for volume in volumes for service in volume_copies.list_writers(view, volume))
    own = (service for service in writers if replacement.stack and stack_of(service) == replacement.stack)
    # The scheduler keeps tasks away from a volume, but not from a node's directory.
    binding = (s for volume in volumes if volume.node_path for s in volume_copies.list_writers(view, volume))
    services = filter(None, (view.get(Service, replacement.service_id), *own, *binding))
    return sorted({service.id for service in services if can_pause(service.spec) and not is_job(service)})


def stopped_tasks(view: View, service_ids: Iterable[str]) -> list[Task]:
    """Return the live tasks of these services, told to stop so that their successors wait for the data.

    A delay from crashes on the old data ends here."""
    return [
        replace(task, desired_state=TaskState.SHUTDOWN, stopped_by_replacement=True, not_before=0.0)
        for id in service_ids
        for task in view.tasks_of_service(id)
        if live(task)
    ]


def _replacement_from(view: View, scratch: Volume) -> Replacement | None:
    targets = (v for v in view.volumes_being_replaced() if v.move and v.move.scratch == scratch.spec.name)
    return next((target.replacement for target in targets), None)


def _jobs_of(view: View, scratch: Volume) -> list[Service]:
    mounting = view.services_with_volume(scratch.spec.name)
    return [job for job in mounting if workload_of(job.spec) is ONE_OFF and not job.pending_delete]


def _advance(view: View, replacement: Replacement, now: float) -> Sequence[Volume | Task]:
    """Return the replacement's volumes in their next state and the tasks that it stops, or nothing if it has to
    wait."""
    volumes = volumes_of_replacement(view, replacement.id)
    has_client = volumes[0].operation == Load()  # `leader_steps` aborts the others, and says why
    if has_client and (now >= replacement.expires_at or not is_intact(view, replacement, volumes)):
        return with_replacement(volumes, abandoned(replacement))
    if any(_runs(view, id) for id in replacement.held_services):
        return ()
    if replacement.state == "pausing":
        writers = list_writers(view, replacement, volumes)
        stopping = replace(
            replacement, state="stopping", paused=tuple(sorted({*replacement.paused, *writers}))
        )
        return [*with_replacement(volumes, stopping), *stopped_tasks(view, writers)]
    if replacement.state == "stopping" and not any(is_in_use(view, volume) for volume in volumes):
        return with_replacement(volumes, replace(replacement, state="open"))
    return ()


def abandoned(replacement: Replacement) -> Replacement:
    return replace(replacement, state="abandoned", paused=replacement.held_services)


def _release(view: View, replacement: Replacement, plan: Plan) -> None:
    volumes = volumes_of_replacement(view, replacement.id)
    # A job may still run a server on the original data, which a second server would corrupt.
    if not replacement.fills_first and any(_has_jobs(view, volume) for volume in volumes):
        return
    for volume in volumes:
        if volume.spec.name in replacement.created and not query.services_with_volume(view, volume):
            plan.delete(volume)
        else:
            plan.put(without_move(volume))


def _has_jobs(view: View, volume: Volume) -> bool:
    """A removed job's task counts until its node has confirmed the end, also while that node is down."""
    assert volume.move is not None, "it is being replaced"
    scratch = volume.move.scratch
    is_planned = any(workload_of(job.spec) is ONE_OFF for job in view.services_with_volume(scratch))
    return is_planned or bool(users(view, scratch, volume.move.to))


def _runs(view: View, service_id: str) -> bool:
    """Return whether a paused service has a container left. A node that is down cannot confirm a stop."""
    service = view.get(Service, service_id)
    if service is None or is_job(service):
        return False
    return any(
        holds_resources(task) and task.status.state > TaskState.READY and view.is_ready(task.node_id)
        for task in view.tasks_of_service(service_id)
    )
