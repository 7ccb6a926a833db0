"""What the rows of the table of risks look at."""

from collections.abc import Collection
from dataclasses import dataclass, field
from typing import cast

from manager.core.factory import ObjectFactory
from manager.core.planner import Transaction
from manager.core.state import View
from pyswarm.api import DeployRequest
from pyswarm.objects import Node, NodeReboot, Object, Preview, Service, StackPreviews, StackRevision, Volume
from pyswarm.specs import ServiceSpec


@dataclass(frozen=True, slots=True)
class Disks:
    """What the nodes say about their disks. A missing entry is unknown."""

    free_space: dict[str, int] = field(default_factory=dict[str, int])
    """Bytes, by node id."""
    volume_sizes: dict[str, int] = field(default_factory=dict[str, int])
    """Bytes, by the id of each volume that a drain would move."""
    only_images: dict[str, list[str]] = field(default_factory=dict[str, list[str]])
    """The images that no other node and no registry has, by node id."""
    removed_images: Collection[str] = ()
    """The services' images of which an `image rm` would take the only copy."""


@dataclass(frozen=True, slots=True)
class Staged:
    tx: Transaction
    factory: ObjectFactory
    """Opens revisions and variables."""
    deployed: str = ""
    """The stack that the transaction deploys or rolls back, if any."""
    disks: Disks = field(default_factory=Disks)
    """Only `CheckRisks` and the removal of a node or an image fill this: other writes do not wait for the nodes."""
    unbuilt: Collection[str] = ()
    """The images that a deploy will build after this dry run."""
    request: DeployRequest | None = None
    """The deploy that the transaction stages, if a client has sent one. It says where the specs' values came from."""
    removed_stacks: Collection[str] = ()
    """The stacks that the transaction removes. Only a plan has them."""
    is_rollback: bool = False
    """Whether the transaction returns the `deployed` stack to an earlier revision."""

    def awaits_build(self, spec: ServiceSpec) -> bool:
        """Return whether an earlier build stands in for the spec's image, which is then judged once it is built."""
        return spec.task.container.image.partition("@")[0] in self.unbuilt

    def is_being_replaced(self, service: Service) -> bool:
        """Return whether the service gets new data with this change, which was made for its new spec."""
        mounted = {mount.source for mount in service.spec.task.container.mounts}
        return any(
            after.replacement.service_id == service.id
            or after.spec.name in mounted
            or (after.owner is not None and after.owner.service == service.spec.name)
            for before, after in self.changed(Volume)
            if after and after.replacement and after.replacement.state == "committed"
            if before is None or before.replacement != after.replacement
        )

    def find_restore(self) -> StackRevision | None:
        """Return the revision with which this change returns a stack and its data to an earlier time, if it does."""
        new = (after for before, after in self.changed(StackRevision) if after and before is None)
        # The others are a removed stack's history, which comes back with it.
        return next((each for each in new if each.restored_to and each.started_at == self.tx.now), None)

    @property
    def view(self) -> View:
        """The cluster with the change."""
        return self.tx.view

    def changed[ObjectT: Object](self, kind: type[ObjectT]) -> list[tuple[ObjectT | None, ObjectT | None]]:
        """Return each written object of this kind once, as it was before the transaction and as it is now."""
        written = {change.obj.id: change.obj for change in self.tx.changes if isinstance(change.obj, kind)}
        return [
            (cast("ObjectT | None", self.tx.original(obj)), self.view.get(kind, id))
            for id, obj in written.items()
        ]

    def updated[ObjectT: Object](self, kind: type[ObjectT]) -> list[tuple[ObjectT, ObjectT]]:
        """Like `changed`, without the objects that are created or deleted."""
        return [(before, after) for before, after in self.changed(kind) if before and after]

    def deleted[ObjectT: Object](self, kind: type[ObjectT]) -> list[ObjectT]:
        return [before for before, after in self.changed(kind) if before and after is None]

    def before[ObjectT: Object](self, kind: type[ObjectT], id: str) -> ObjectT | None:
        """Return an object as it was before the transaction."""
        changes = (
            before for before, after in self.changed(kind) if (obj := before or after) and obj.id == id
        )
        return next(changes, self.view.get(kind, id))


def list_created_services(staged: Staged) -> list[Service]:
    return [after for before, after in staged.changed(Service) if after and before is None]


def list_removed_services(staged: Staged) -> list[Service]:
    removed = (new for old, new in staged.updated(Service) if new.pending_delete and not old.pending_delete)
    return sorted(removed, key=lambda service: service.spec.name)


def list_removed_previews(staged: Staged) -> list[Preview]:
    return [
        preview
        for before, after in staged.updated(StackPreviews)
        for preview in before.active
        if preview.stack not in {remaining.stack for remaining in after.active}
    ]


def list_drained(staged: Staged) -> list[Node]:
    """Return the nodes whose drain the change begins."""
    return [
        node
        for before, node in staged.updated(Node)
        if node.spec.availability == "drain" and before.spec.availability != "drain"
    ]


def list_queued(staged: Staged) -> list[tuple[Node, NodeReboot]]:
    """Return the nodes whose reboot the change requests."""
    return [
        (node, node.reboot)
        for before, node in staged.updated(Node)
        if node.reboot and node.reboot.phase == "queued" and node.reboot != before.reboot
    ]
