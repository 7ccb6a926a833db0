"""Records the owners of a project's inherited volumes, and keeps each volume's labels true to its owner.

Labels that claim another owner are corrected in the round that brings them, by whichever route, so they are never
stored."""

from collections.abc import Collection, Iterable

from manager.core.state import Changed, Key, Plan, View
from pyswarm.identity.stack_names import member_key, stack_of
from pyswarm.identity.workloads import is_project_service
from pyswarm.objects import Service, Volume, VolumeOwner
from pyswarm.objects.anonymous_volumes import GENERATED_NAME
from pyswarm.rules.volumes.project_volumes import project_volumes
from pyswarm.rules.volumes.volume_owners import with_owner


class VolumeOwners:
    """The reconciler. Its keys are `("volume", id)`."""

    def keys(self, change: Changed, view: View) -> Iterable[Key]:
        before, after = change.before, change.after
        if not isinstance(after, (Volume, Service)):
            return ()
        if isinstance(before, (Volume, Service)) and before.spec == after.spec:
            return ()
        if isinstance(after, Volume):
            return (("volume", after.id),)
        volumes = view.volumes() if is_project_service(after.spec) else ()
        return [("volume", volume.id) for volume in volumes if volume.owner is None]

    def everything(self, view: View) -> Iterable[Key]:
        return [("volume", volume.id) for volume in view.volumes()]

    def plan(self, view: View, keys: Collection[Key], now: float) -> Plan:
        plan = Plan()
        for volume in filter(None, (view.get(Volume, id) for _, id in keys)):
            corrected = with_owner(volume, volume.owner or _project_owner(view, volume))
            if corrected != volume:
                plan.put(corrected)
        return plan


def _project_owner(view: View, volume: Volume) -> VolumeOwner | None:
    """Return the replica of a Compose project whose spec mounts the volume. `migrate` creates such volumes."""
    stack = stack_of(volume)
    name = GENERATED_NAME.fullmatch(member_key(stack, volume.spec.name))
    if name is None or not name["slot"]:
        return None
    services = (service.spec for service in view.services() if stack_of(service) == stack)
    mounted = (record for service in services for record in project_volumes(service, int(name["slot"])))
    return next((record.owner for record in mounted if record.spec.name == volume.spec.name), None)
