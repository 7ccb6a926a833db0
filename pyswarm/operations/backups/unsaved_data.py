"""Names the data that services use and that no backup holds, because it is in none of the cluster's volumes."""

from collections.abc import Collection, Sequence

from pyswarm.objects import Volume
from pyswarm.objects.anonymous_volumes import clean_path
from pyswarm.rules.data.mounts import is_machine_path
from pyswarm.rules.tasks.node_paths import bound_device
from pyswarm.rules.volumes.project_volumes import project_volumes
from pyswarm.specs import ServiceSpec


def unsaved_data(services: Sequence[ServiceSpec], volumes: Collection[Volume]) -> list[str]:
    """Return a warning for the services' bind mounts, and one for the unrecorded anonymous volumes of projects."""
    services = sorted(services, key=lambda service: service.name)
    recorded = {volume.spec.name for volume in volumes}
    binds = [f"{path} ({service.name})" for service in services for path in node_paths(service, volumes)]
    anonymous = [
        f"{volume.owner.path} ({service.name})"
        for service in services
        for slot in range(1, service.mode.replicas + 1)
        for volume in project_volumes(service, slot)
        if volume.owner and volume.spec.name not in recorded
    ]
    warnings: list[str] = []
    if binds:
        warnings.append(
            f"backups leave out these bind mounts, which are paths on the nodes: {', '.join(binds)}. Save them "
            "yourself, or move their data into volumes"
        )
    if anonymous:
        warnings.append(
            f"backups leave out these anonymous volumes of Compose projects: {', '.join(dict.fromkeys(anonymous))}. "
            "They are included once the project is deployed with `pyswarm stack deploy`"
        )
    return warnings


def node_paths(service: ServiceSpec, volumes: Collection[Volume]) -> list[str]:
    """Return the sources of the service's bind mounts that a new machine lacks, including volumes with `o: bind`."""
    drivers = {volume.spec.name: volume.spec.driver for volume in volumes}
    paths = {
        clean_path(m.source if m.type == "bind" else bound_device(drivers.get(m.source, m.volume_driver)))
        for m in service.task.container.mounts
    }
    return sorted(path for path in paths if not is_machine_path(path))
