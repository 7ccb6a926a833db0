"""Volumes without a name: whoever takes a container's place has those of that one, as with docker compose.

The managers give each task new ones. So here each gets a name, one for each slot, and the label by which docker knows a
volume without a name.
"""

from __future__ import annotations

import asyncio
import posixpath
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Literal

from cli.compose.session import Scope
from pyswarm.api.node_commands import InspectImage
from pyswarm.clock import RandomIds
from pyswarm.docker.labels import ANONYMOUS
from pyswarm.objects import Service, Task
from pyswarm.remote import node_client
from pyswarm.remote.volume_deletion import remove_anonymous
from pyswarm.specs import Mount, ServiceSpec, with_container

if TYPE_CHECKING:
    from compose.convert import StackSpecs

_SLOT = "{{.Task.Slot}}"
Renewed = Literal["never", "changed", "always"]
"""Which containers get new ones: none, those that are replaced in any case, or all."""


async def kept(scope: Scope, specs: StackSpecs, images: Mapping[str, str], *, renew: Renewed) -> StackSpecs:
    """The specs with names for the volumes that files and images have without one: those of the containers that there
    are, but for what `renew` says. `images` are ids by the images' names."""
    declared = dict(
        zip(images, await asyncio.gather(*(_declared(scope, id) for id in images.values())), strict=True)
    )
    former = {each.spec.name: each.spec for each in scope.services}
    services = tuple(
        with_names(each, former.get(each.name), declared.get(each.task.container.image, ()), renew=renew)
        for each in specs.services
    )
    return replace(specs, services=services)


async def _declared(scope: Scope, image: str) -> Collection[str]:
    """Where the image wants volumes."""
    found = await node_client.ask(scope.client, InspectImage(name=image), node=await scope.node())
    return (found.get("Config") or {}).get("Volumes") or ()


def with_names(
    spec: ServiceSpec, former: ServiceSpec | None, declared: Collection[str], *, renew: Renewed = "never"
) -> ServiceSpec:
    """The spec with names for such volumes, those that `former` has for them, but for what `renew` says."""
    known = {
        each.target: each.source
        for each in (former.task.container.mounts if former is not None else ())
        if ANONYMOUS in each.volume_labels
    }
    if former is not None and not known and former.task == spec.task:
        return spec  # from before they had names: that alone is no reason for new containers
    same = _named(spec, known, declared)
    changed = former is None or former.task != same.task
    return _named(spec, {}, declared) if renew == "always" or (renew == "changed" and changed) else same


def _named(spec: ServiceSpec, known: Mapping[str, str], declared: Collection[str]) -> ServiceSpec:
    mounts = spec.task.container.mounts
    taken = {posixpath.normpath(each.target) for each in mounts}
    more = (Mount(target=each) for each in sorted(declared) if posixpath.normpath(each) not in taken)
    ids = RandomIds()

    def named(mount: Mount) -> Mount:
        if mount.type != "volume" or mount.source:
            return mount
        source = known.get(mount.target) or f"{ids.new_id()}-{_SLOT}"
        return replace(mount, source=source, volume_labels={**mount.volume_labels, ANONYMOUS: ""})

    return with_container(spec, mounts=tuple(map(named, (*mounts, *more))))


async def remove(scope: Scope, services: Sequence[Service], tasks: Iterable[Task]) -> None:
    """Remove such volumes of services that are gone, whose `tasks` these were."""
    slots = {(each.service_id, each.slot) for each in tasks}
    slots |= {(each.id, slot) for each in services for slot in range(1, each.spec.mode.replicas + 1)}
    by_id = {each.id: each.spec.task.container.mounts for each in services}
    names = {
        mount.source.replace(_SLOT, str(slot))
        for id, slot in slots
        for mount in by_id.get(id, ())
        if ANONYMOUS in mount.volume_labels
    }
    if names:
        await remove_anonymous(scope.client, names, await scope.node())
