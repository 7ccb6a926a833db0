"""Finds the changes with which a stack or a service begins to write to another stack's data, in any kind of mount."""

import re
from collections.abc import Iterator
from dataclasses import dataclass

from manager.core.sealed import unpack
from manager.core.staged import Staged
from manager.core.state import View
from pyswarm.identity.mentions import mention, mention_stack
from pyswarm.identity.stack_names import read_stack_label, stack_of
from pyswarm.identity.workloads import KEEPS_OFF_FOREIGN_DATA
from pyswarm.objects import Reason, Service, Volume
from pyswarm.objects.anonymous_volumes import clean_path, is_within
from pyswarm.rules.data.mounts import database_sources, is_system_path, is_written
from pyswarm.rules.tasks.constraints import meets_placement
from pyswarm.rules.tasks.node_paths import bound_device
from pyswarm.specs import Mount
from pyswarm.status.phrases import phrase
from pyswarm.status.risks import RiskCode, new_risk

_UNIQUE_SOURCE = re.compile(r"\.Service\.|\.Task\.(ID|Name)")
"""Finds the templates that give no two services the same source."""


@dataclass(frozen=True, slots=True)
class _Place:
    """The files that a service writes through one mount."""

    service: Service
    mount: Mount
    stores: frozenset[str]
    """Where `path` may be: in a volume, on a file server, or on each node that can run the service."""
    path: str
    is_system_path: bool = False
    """Whether it is a node's own path, such as /tmp/x, in which no database has been found."""

    @property
    def is_declared_own(self) -> bool:
        """Whether it is a volume that is not `external`. As with Docker's client, only those have the stack's label."""
        return read_stack_label(self.mount.volume_labels) == stack_of(self.service) != ""

    def overlap(self, other: _Place) -> _Place | None:
        """Return the inner of the two places, if they have files in common."""
        if self.stores.isdisjoint(other.stores) or (self.is_system_path and other.is_system_path):
            return None
        if is_within(self.path, other.path):
            return self
        return other if is_within(other.path, self.path) else None


def find_foreign_data(staged: Staged) -> Iterator[Reason]:
    view = staged.view
    places = [
        place
        for before, after in staged.changed(Service)
        if after and _is_lasting(after) and (before is None or before.spec.task != after.spec.task)
        for place in _list_places(view, after)
    ]
    if not places:
        return
    written = [p for s in view.services() if stack_of(s) and _is_lasting(s) for p in _list_places(view, s)]
    for place in places:
        if owner := _find_owner(staged, place, written):
            yield _describe(place, owner)


def _is_lasting(service: Service) -> bool:
    return not service.pending_delete and KEEPS_OFF_FOREIGN_DATA.holds(service.spec)


def _list_places(view: View, service: Service) -> Iterator[_Place]:
    for mount in filter(is_written, service.spec.task.container.mounts):
        if not mount.source or _UNIQUE_SOURCE.search(mount.source) or _is_for_sockets(mount):
            continue
        volume = view.by_name(Volume, mount.source) if mount.type != "bind" else None
        driver = volume.spec.driver if volume else mount.volume_driver
        options = driver.options if driver else {}
        device = options.get("device", "")
        if directory := mount.source if mount.type == "bind" else bound_device(driver):
            path = clean_path(f"{directory}/{mount.volume_subpath}")
            has_database = not {path, mount.source}.isdisjoint(database_sources(service))
            nodes = _list_nodes(view, service, clean_path(directory))
            yield _Place(service, mount, nodes, path, is_system_path(path) and not has_database)
        elif share := re.fullmatch(r"(?://([^/]+)|(.*):)(/.*)", device):  # //server/path, or server:/path
            address = re.search(r"(?:^|,)addr=([^,]+)", options.get("o", ""))
            server = address[1] if address else share[1] or share[2]
            path = clean_path(f"{share[3]}/{mount.volume_subpath}")
            yield _Place(service, mount, frozenset([f"server {server}"]), path)
        elif options.get("type") != "tmpfs":
            yield _Place(
                service, mount, frozenset([f"volume {mount.source}"]), clean_path(mount.volume_subpath)
            )


def _is_for_sockets(mount: Mount) -> bool:
    is_in_run = any(is_within(mount.target, directory) for directory in ("/run", "/var/run"))
    return is_in_run or mount.source.endswith((".sock", ".socket"))


def _list_nodes(view: View, service: Service, directory: str) -> frozenset[str]:
    """Return the ids of the nodes on which the service may use the directory."""
    allowed = frozenset(n.id for n in view.nodes() if meets_placement(service.spec.task.placement, n))
    tied_to = service.path_nodes.get(directory, "")
    return frozenset([tied_to]) if tied_to in allowed else allowed


def _find_owner(staged: Staged, place: _Place, written: list[_Place]) -> Service | Volume | None:
    """Return another stack's service that writes to the place, or else its volume, unless they shared it before."""
    view, stack = staged.view, stack_of(place.service)
    volume = view.by_name(Volume, place.mount.source)
    creator = stack_of(volume) if volume else ""
    for other in written:
        # A stack that has created a volume does not lose it to those that use it as `external`.
        is_guest = (
            creator == stack != "" and other.mount.source == place.mount.source and not other.is_declared_own
        )
        if stack_of(other.service) == stack or is_guest:
            continue
        if (common := place.overlap(other)) and not _wrote_before(
            staged, place.service, common, other, other.service
        ):
            return other.service
    # With `external`, a stack takes over the volume of one that is gone.
    is_kept = creator not in ("", stack) and (place.is_declared_own or view.stack(creator).members(Service))
    return (
        volume
        if volume and is_kept and not _wrote_before(staged, place.service, place, place, volume)
        else None
    )


def _wrote_before(
    staged: Staged, service: Service, common: _Place, other: _Place, owner: Service | Volume
) -> bool:
    """Return whether the service's stack already wrote to the `common` part of `other`.

    For a removed stack, that counts only if the `owner` was there too, and has not taken the data over since."""
    stack = staged.view.stack(stack_of(service))
    members = stack.members(Service) if stack_of(service) else [service]
    earlier = [before for before in map(staged.tx.original, members) if isinstance(before, Service)]
    if not earlier and stack.definitions and stack.definitions[-1].removed_at > owner.meta.created_at:
        specs = unpack(staged.factory, stack.definitions[-1].revision.content).services
        earlier = [Service(id="", spec=spec) for spec in specs]
    return any(
        not place.stores.isdisjoint(other.stores) and is_within(common.path, place.path)
        for before in earlier
        for place in _list_places(staged.view, before)
    )


def _describe(place: _Place, owner: Service | Volume) -> Reason:
    """Name only the writer's own source, since its user may not see the owner."""
    service, source, stack = place.service, place.mount.source, stack_of(place.service)
    if place.mount.type == "bind":
        subject, source, remedy = clean_path(source), clean_path(source), "mount another path, or a volume"
    else:
        subject = f"volume {source}"
        remedy = (
            "mount a volume without `name`, `external` or the same `device`"
            if stack
            else "mount another volume"
        )
    text = phrase(
        "{} would write to {}, which has the data of stack {}. To give it its own data, {}. To share the data on "
        "purpose, accept this risk once",
        f"stack {stack}" if stack else f"service {service.spec.name}",
        subject,
        mention(owner, stack_of(owner)),
        remedy,
    )
    return new_risk(
        RiskCode.FOREIGN_VOLUME_WRITTEN, text, stack=mention_stack(stack), volume=mention(service, source)
    )
