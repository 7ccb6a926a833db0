"""Describes the anonymous volumes of a Compose project as inherited volumes. Does no I/O.

`compose up` and `migrate` give each anonymous mount a generated name that ends in the replica's number. Once such a
volume is recorded as an inherited volume, it is listed and backed up, and the stack that succeeds the project mounts
it. See `pyswarm.objects.anonymous_volumes`."""

from pyswarm.docker.labels import ANONYMOUS
from pyswarm.identity.stack_names import stack_of
from pyswarm.identity.workloads import is_project_service
from pyswarm.objects import Volume, VolumeOwner
from pyswarm.objects.anonymous_volumes import SLOT, clean_path
from pyswarm.rules.volumes.volume_owners import inherited_volume
from pyswarm.specs import ServiceSpec


def project_volumes(service: ServiceSpec, slot: int) -> list[Volume]:
    """Return records for one replica's anonymous volumes, or none if the service is not a Compose project's."""
    if not is_project_service(service):
        return []
    suffix = f".{slot}" if service.volumes_per_slot else ""
    return [
        inherited_volume(
            mount.source.replace(SLOT, str(slot)) + suffix,
            stack_of(service),
            VolumeOwner(service=service.name, replica=str(slot), path=clean_path(mount.target)),
        )
        for mount in service.task.container.mounts
        if ANONYMOUS in mount.volume_labels and mount.source.endswith(SLOT)
    ]
