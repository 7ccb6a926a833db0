"""Turns the named volumes that stand for a project path (`o: bind`, `device: ./data`) into binds. Does no I/O."""

from collections.abc import Sequence
from dataclasses import replace

from compose.convert import StackSpecs
from compose.project import Project
from deployer.binds.declared import project_path
from pyswarm.rules.tasks.node_paths import bound_device
from pyswarm.specs import Mount, ServiceSpec, VolumeSpec, with_container


def as_binds(project: Project, specs: StackSpecs, running: Sequence[ServiceSpec]) -> StackSpecs:
    """Return the specs with those volumes replaced. One that the running stack mounts from a node keeps its data."""
    in_use = {
        m.source for spec in running for m in spec.task.container.mounts if bound_device(m.volume_driver)
    }
    replaced = {
        volume.name: volume
        for volume in specs.volumes
        if (device := bound_device(volume.driver))
        and project_path(project, device)
        and volume.per_node is None
        and volume.name not in in_use
    }
    for spec in specs.services:
        for mount in spec.task.container.mounts:
            if mount.volume_subpath or spec.volumes_per_slot:  # a bind has no equivalent of these
                replaced.pop(mount.source, None)
    if not replaced:
        return specs
    services = (
        with_container(
            spec, mounts=tuple(_as_bind(m, replaced.get(m.source)) for m in spec.task.container.mounts)
        )
        for spec in specs.services
    )
    volumes = (volume for volume in specs.volumes if volume.name not in replaced)
    return replace(specs, services=tuple(services), volumes=tuple(volumes))


def _as_bind(mount: Mount, volume: VolumeSpec | None) -> Mount:
    if volume is None or mount.type != "volume":
        return mount
    return Mount(
        type="bind",
        source=bound_device(volume.driver),
        target=mount.target,
        read_only=mount.read_only or "ro" in volume.driver.options["o"].split(","),
        bind_create_host_path=False,
    )
