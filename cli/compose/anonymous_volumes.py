"""Lets a recreated container keep the anonymous volumes of the container that it replaces, as with Docker Compose.

By default, the managers give each new task new anonymous volumes. To prevent that, `pyswarm compose` turns each
anonymous volume into a named volume, with a generated name per replica. The volume also gets the label with which
Docker marks anonymous volumes.
"""

from __future__ import annotations

import asyncio
import posixpath
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from cli.compose.session import Scope
from pyswarm.api.node_commands import InspectImage
from pyswarm.clock import RandomIds
from pyswarm.docker.labels import ANONYMOUS
from pyswarm.objects import Service, Task
from pyswarm.objects.anonymous_volumes import SLOT
from pyswarm.remote import node_client
from pyswarm.remote.volume_deletion import remove_anonymous, remove_volume
from pyswarm.specs import Mount, ServiceSpec, with_container
from pyswarm.stack_names import member_name, stack_of

if TYPE_CHECKING:
    from compose.convert import StackSpecs


async def name_anonymous_volumes(
    scope: Scope, specs: StackSpecs, images: Mapping[str, str], *, renew: Callable[[str], bool]
) -> StackSpecs:
    """Return the specs with generated names for the anonymous volumes that Compose files and images declare.

    A deployed service keeps its volumes, unless `renew`, given its name, asks for new ones.
    `images` maps image names to ids.
    """
    paths = await asyncio.gather(*(_image_volume_paths(scope, id) for id in images.values()))
    declared = dict(zip(images, paths, strict=True))
    previous = {service.spec.name: service.spec for service in scope.services}
    services = tuple(
        with_names(
            spec, previous.get(spec.name), declared.get(spec.task.container.image, ()), renew=renew(spec.name)
        )
        for spec in specs.services
    )
    return replace(specs, services=services)


async def _image_volume_paths(scope: Scope, image: str) -> Collection[str]:
    """Return the paths at which the image declares volumes."""
    found = await node_client.ask(scope.client, InspectImage(name=image), node=await scope.node())
    return (found.get("Config") or {}).get("Volumes") or ()


def with_names(
    spec: ServiceSpec, previous: ServiceSpec | None, declared: Collection[str], *, renew: bool = False
) -> ServiceSpec:
    """Return the spec with generated names for its anonymous volumes.

    The names in the previously deployed spec are reused, unless `renew` asks for new volumes.
    """
    known = {
        each.target: each.source
        for each in (previous.task.container.mounts if previous is not None else ())
        if ANONYMOUS in each.volume_labels
    }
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


async def remove(scope: Scope, services: Sequence[Service], tasks: Iterable[Task]) -> None:
    """Remove the anonymous volumes of removed services, given their `tasks`."""
    slots = {(task.service_id, task.slot) for task in tasks}
    slots |= {(service.id, slot) for service in services for slot in range(1, service.spec.mode.replicas + 1)}
    by_id = {service.id: service.spec.task.container.mounts for service in services}
    names = {
        mount.source.replace(SLOT, str(slot))
        for id, slot in slots
        for mount in by_id.get(id, ())
        if ANONYMOUS in mount.volume_labels
    }
    for volume in await scope.client.volumes() if names else ():
        if volume.spec.name in names:  # `migrate` has recorded it
            await remove_volume(scope.client, volume)
    if names:
        await remove_anonymous(scope.client, names, await scope.node())
