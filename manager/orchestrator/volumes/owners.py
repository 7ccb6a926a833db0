"""Records the owners of inherited volumes that have none yet, and keeps each volume's labels true to its owner.

Labels that claim another owner are corrected in the round that brings them, by whichever route. So they are never
stored, and cannot mislead a manager of 0.5.0, which trusts them. Only the records that a new leader finds can come
from such a manager, and only their labels are read. A new leader also gives a stack the volumes that its services
created under a release that recorded no stack for them."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from dataclasses import replace

from manager import mounted_volumes, replica_volumes
from manager.scheduler.usage import volumes_of
from manager.state import Changed, Key, Plan, View
from pyswarm.objects import Service, Volume, VolumeOwner
from pyswarm.project_volumes import project_volumes
from pyswarm.stack_names import member_key, stack_labels, stack_of
from pyswarm.volume_owners import claimed_owner, with_owner
from pyswarm.workloads import is_project_service

_GENERATED_NAME = re.compile(r"[0-9a-f]{64}|[0-9a-z]{25,64}-(?P<slot>[0-9]{1,9})(\.[0-9]+)?")
"""The name of a task's or a Compose project's anonymous volume. The operator of a stack cannot choose such a name."""


class VolumeOwners:
    """The reconciler. Its keys are `("stored", id)` for the volumes that a new leader finds, and `("changed", id)`."""

    def keys(self, change: Changed, view: View) -> Iterable[Key]:
        before, after = change.before, change.after
        if not isinstance(after, (Volume, Service)):
            return ()
        if isinstance(before, (Volume, Service)) and before.spec == after.spec:
            return ()
        if isinstance(after, Volume):
            return (("changed", after.id),)
        volumes = view.volumes() if is_project_service(after.spec) else ()
        return [("changed", volume.id) for volume in volumes if volume.owner is None]

    def everything(self, view: View) -> Iterable[Key]:
        return [("stored", volume.id) for volume in view.volumes()]

    def plan(self, view: View, keys: Collection[Key], now: float) -> Plan:
        plan, stored = Plan(), {id for kind, id in keys if kind == "stored"}
        for volume in filter(None, (view.get(Volume, id) for id in sorted({id for _, id in keys}))):
            owner = volume.owner or (_credible_claim(view, volume) if volume.id in stored else None)
            corrected = with_owner(volume, owner or _project_owner(view, volume))
            if volume.id in stored and (stack := mounted_volumes.find_lost_stack(view, volume)):
                labels = {**corrected.spec.labels, **stack_labels(stack)}
                corrected = replace(corrected, spec=replace(corrected.spec, labels=labels))
            if corrected != volume:
                plan.put(corrected)
        return plan


def _credible_claim(view: View, volume: Volume) -> VolumeOwner | None:
    """Return the owner in the volume's labels, unless the record shows that a user wrote them."""
    spec, owner = volume.spec, claimed_owner(volume.spec)
    if owner is None or not _GENERATED_NAME.fullmatch(spec.name) or spec.driver.options:
        return None
    service = view.by_name(Service, owner.service)
    tasks = replica_volumes.tasks_of(view, service, owner.slot, owner.node_id) if service else ()
    # If the replica's tasks reach back to before the volume, the one that wrote it must be among them.
    witnessed = any(t.status.started_at and t.meta.created_at < volume.meta.created_at for t in tasks)
    return owner if not witnessed or any(spec.name in volumes_of(task) for task in tasks) else None


def _project_owner(view: View, volume: Volume) -> VolumeOwner | None:
    """Return the replica of a Compose project whose spec mounts the volume. `migrate` creates such volumes."""
    stack = stack_of(volume)
    name = _GENERATED_NAME.fullmatch(member_key(stack, volume.spec.name))
    if name is None or not name["slot"]:
        return None
    services = (service.spec for service in view.services() if stack_of(service) == stack)
    mounted = (record for service in services for record in project_volumes(service, int(name["slot"])))
    return next((record.owner for record in mounted if record.spec.name == volume.spec.name), None)
