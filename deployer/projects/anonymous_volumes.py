"""Lets a recreated container keep the anonymous volumes of the container that it replaces, as with Docker Compose.

By default, the managers give each new task new anonymous volumes. To prevent that, `pyswarm compose` turns each
anonymous volume into a named volume, with a generated name per replica. The volume also gets the label with which
Docker marks anonymous volumes.
"""

import posixpath
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from graphlib import TopologicalSorter

from deployer.projects.scope import Scope
from pyswarm.docker.labels import ANONYMOUS
from pyswarm.identity.stack_names import member_key, member_name, stack_of
from pyswarm.objects import Service, Task
from pyswarm.objects.anonymous_volumes import SHARED_SLOT, SLOT, clean_path
from pyswarm.operations.volumes.deletion import remove_anonymous, remove_volume
from pyswarm.plumbing.clock import RandomIds
from pyswarm.rules.tasks.node_paths import pinned_node
from pyswarm.specs import Mount, ServiceSpec, with_container
lazy from compose.convert import StackSpecs


def name_anonymous_volumes(
    scope: Scope, specs: StackSpecs, declared: Mapping[str, Collection[str]], *, renew: Callable[[str], bool]
) -> StackSpecs:
    """Return the specs with generated names for the anonymous volumes that Compose files and images declare.

    A deployed service keeps its volumes, unless `renew`, given its name, asks for new ones.
    `declared` has the paths of each image's volumes, by the image's name.
    """
    previous = {service.spec.name: service.spec for service in scope.services}
    wanted = {spec.name: spec for spec in specs.services}
    order = TopologicalSorter({spec.name: [d.service for d in spec.depends_on] for spec in specs.services})
    for name in filter(wanted.__contains__, order.static_order()):
        spec = with_shared(
            scope, wanted[name], previous | wanted, None if renew(name) else previous.get(name)
        )
        targets = declared.get(spec.task.container.image, ())
        wanted[name] = with_names(spec, previous.get(name), targets, renew=renew(name))
    return replace(specs, services=tuple(wanted.values()))


def with_shared(
    scope: Scope,
    spec: ServiceSpec,
    owners: Mapping[str, ServiceSpec],
    previous: ServiceSpec | None = None,
) -> ServiceSpec:
    """Return the spec with the anonymous volumes of the first replica of each service in its `volumes_from`."""
    project = scope.observed.loaded()
    service = project.services[member_key(project.name, spec.name)]
    mounts = {mount.target: mount for mount in spec.task.container.mounts}
    taken = {mount.target for mount in service.volumes}
    taken |= {path for path, mount in mounts.items() if mount.source or mount.type != "volume"}
    for key, _, access in (entry.partition(":") for entry in service.volumes_from):
        for mount in _anonymous_mounts(owners.get(member_name(project.name, key))):
            if clean_path(mount.target) in map(clean_path, taken):
                continue
            if mount.target in _own_volumes(previous):  # sharing would hide its data
                scope.display.warn(
                    f"{spec.name} keeps its own {mount.target}: `up -V SERVICE` shares that of {key} instead"
                )
                continue
            source = mount.source.replace(SLOT, str(SHARED_SLOT))
            mounts[mount.target] = replace(mount, source=source, read_only=mount.read_only or access == "ro")
    return with_container(spec, mounts=tuple(mounts.values()))


def _anonymous_mounts(spec: ServiceSpec | None) -> list[Mount]:
    return [mount for mount in spec.task.container.mounts if ANONYMOUS in mount.volume_labels] if spec else []


def _own_volumes(spec: ServiceSpec | None) -> dict[str, str]:
    """Map paths to the names of a service's anonymous volumes, except those that it has from `volumes_from`."""
    return {mount.target: mount.source for mount in _anonymous_mounts(spec) if SLOT in mount.source}


def with_names(
    spec: ServiceSpec, previous: ServiceSpec | None, declared: Collection[str], *, renew: bool = False
) -> ServiceSpec:
    """Return the spec with generated names for its anonymous volumes.

    The names in the previously deployed spec are reused, unless `renew` asks for new volumes.
    """
    known = _own_volumes(previous)
    if previous is not None and not known and previous.task == spec.task:
        # The service was deployed before anonymous volumes got names. Do not recreate its containers just to
        # add them.
        return spec
    return _name_mounts(spec, {} if renew else known, declared)


def _name_mounts(spec: ServiceSpec, known: Mapping[str, str], declared: Collection[str]) -> ServiceSpec:
    mounts = spec.task.container.mounts
    used_targets = {posixpath.normpath(mount.target) for mount in mounts}
    declared_mounts = (
        Mount(target=each) for each in sorted(declared) if posixpath.normpath(each) not in used_targets
    )
    ids = RandomIds()

    def with_name(mount: Mount) -> Mount:
        if mount.type != "volume" or mount.source:
            return mount
        source = known.get(mount.target) or member_name(stack_of(spec), f"{ids.new_id()}-{SLOT}")
        return replace(mount, source=source, volume_labels={**mount.volume_labels, ANONYMOUS: ""})

    return with_container(spec, mounts=tuple(map(with_name, (*mounts, *declared_mounts))))


async def remove(scope: Scope, services: Sequence[Service], tasks: Sequence[Task]) -> None:
    """Remove the anonymous volumes of removed services, given their `tasks`."""
    for service in services:
        slots = {task.slot for task in tasks if task.service_id == service.id}
        slots.update(range(1, service.spec.mode.replicas + 1))
        names = {
            name.replace(SLOT, str(slot)) for name in _own_volumes(service.spec).values() for slot in slots
        }
        if not names:
            continue
        for volume in await scope.client.volumes():
            if volume.spec.name in names:  # `migrate` has recorded it
                await remove_volume(scope.client, volume)
        await remove_anonymous(scope.client, names, pinned_node(service.spec) or await scope.node())
