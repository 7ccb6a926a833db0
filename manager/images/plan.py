"""Decides which images the cluster needs, and which nodes get copies. Does no I/O."""

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping

from manager.core.state import Changed, View
from manager.data.restore_points.definitions import list_all_revisions
from pyswarm.api.node_commands import CollectImages, ImageHold
from pyswarm.errors import Invalid
from pyswarm.identity.stack_kinds import KEEPS_IMAGE_COPIES
from pyswarm.identity.workloads import recorded_stack
from pyswarm.objects import Node, RestorePoint, Service, StackDefinition, StackOrder, StackRevision, alive
from pyswarm.rules.backups.image_rules import images_of, service_images
from pyswarm.rules.stacks.revisions import current, in_progress, last_good, rollback_target
from pyswarm.specs import ServiceSpec

COPIES = 2


def recorded_images(view: View) -> set[str]:
    """Return the pinned images of all revisions. Only a pinned image can be copied between nodes."""
    return {image for revision in list_all_revisions(view) for image in revision.images if "@" in image}


def needed_images(view: View) -> set[str]:
    """Return the images of all revisions, and of the current and previous version of all services and containers."""
    images = {image for revision in list_all_revisions(view) for image in revision.images}
    return images.union(*map(_service_images, view.services()))


def list_holds(view: View, saved: Collection[str] = ()) -> list[ImageHold]:
    """Return the needed images by cause, strongest first. Restore points and backups hold no `saved` image."""
    live = _live_images(view).union(*map(_service_images, view.services()))
    history = {image for revision in view.all(StackRevision) for image in revision.images}
    past = needed_images(view).difference(live, history, saved)
    defined = {image for definition in view.all(StackDefinition) for image in definition.revision.images}
    of_backups = (past & defined) - protected_images(view)
    by_stack = defaultdict[str, set[str]](set)
    for revision in list_all_revisions(view):
        by_stack[revision.stack] |= past.intersection(revision.images) - of_backups
    holds = [
        ImageHold(cause="service", stack="", images=sorted(live)),
        ImageHold(cause="history", stack="", images=sorted(history - live)),
        *(ImageHold(cause="restore_point", stack=name, images=sorted(by_stack[name])) for name in by_stack),
        ImageHold(cause="backup", stack="", images=sorted(of_backups)),
    ]
    return [hold for hold in holds if hold["images"]]


def protected_images(view: View) -> set[str]:
    """Return the images that must survive the loss of a node: those that stacks run, or would roll back to."""
    # No destination need have the images of a restore point whose data is on the nodes.
    local = (view.get(StackDefinition, m.definition) for m in view.all(RestorePoint) if m.kind != "backup")
    return _live_images(view).union(*(definition.revision.images for definition in local if definition))


def _live_images(view: View) -> set[str]:
    images: set[str] = set()
    for stack in map(view.stack, {revision.stack for revision in view.all(StackRevision)}):
        if not KEEPS_IMAGE_COPIES.holds(stack.kind):
            continue
        services = [service for service in stack.members(Service) if recorded_stack(service.spec)]
        images.update(*map(_service_images, services))
        history = stack.revisions
        good = (last_good(history, service.spec.name) for service in services)
        revisions = (current(history), rollback_target(history), *good, *filter(in_progress, history))
        images.update(image for revision in revisions if revision for image in revision.images)
    return images


def lasting_images(view: View) -> set[str]:
    """Return the pinned images that must not leave with a node: the protected ones, and those of all services."""
    return {image for image in (*protected_images(view), *service_images(view.services())) if "@" in image}


def collect_request(view: View) -> CollectImages:
    """Return the request that tells a node which images to keep."""
    needed = needed_images(view)
    expendable = needed.difference(protected_images(view), *map(_service_images, view.services()))
    purged = {image for order in view.all(StackOrder) for image in order.purged_images} - needed
    return CollectImages(
        keep=tuple(sorted(needed)), expendable=tuple(sorted(expendable)), purged=tuple(sorted(purged))
    )


def _service_images(service: Service | None) -> set[str]:
    return images_of(service.spec) | images_of(service.previous_spec) if service else set()


def copy_targets(view: View, image: str, locations: Mapping[str, Collection[str]]) -> list[str]:
    """Return the nodes that could take a copy of the image, best first. `locations` has the nodes of each image.

    A node that runs the service fetches the image anyway, and one with another version has most of its layers."""
    services = (service for service in view.services() if image in images_of(service.spec))
    running = {t.node_id for s in services for t in view.tasks_of_service(s.id) if alive(t.status.state)}
    repository = _repository(image)
    related = {id for other, ids in locations.items() if _repository(other) == repository for id in ids}

    def rank(node: Node) -> tuple[bool, bool, bool, bool, str]:
        return node.id not in running, node.empties, node.id not in related, node.role != "manager", node.id

    nodes = (node for node in view.nodes() if view.is_ready(node.id) and not node.is_short_of_space)
    return [node.id for node in sorted(nodes, key=rank) if node.id not in locations[image]]


def drain_targets(view: View, node_id: str, locations: Mapping[str, Collection[str]]) -> dict[str, list[str]]:
    """Return the nodes, best first, to which a drain can copy each image of `locations` from this node."""
    source = view.node(node_id)
    if source is None or source.spec.availability != "drain":
        return {}
    # A copy brings its tag along. A worker could otherwise choose what a name means on the managers.
    images = set(locations) if source.role == "manager" else lasting_images(view).intersection(locations)
    staying = {node.id for node in view.nodes() if not node.empties}
    return {image: [id for id in copy_targets(view, image, locations) if id in staying] for image in images}


def _repository(image: str) -> str:
    return image.partition("@")[0].rsplit(":", 1)[0]


def affects_images(change: Changed) -> bool:
    """Return whether a change can alter which images are needed, or which nodes can hold them."""
    if isinstance(change.obj, Node):
        before, after = (
            node and (node.status.state, node.empties, node.is_short_of_space) for node in change.of(Node)
        )
        return before != after
    if isinstance(change.obj, Service):
        old, new = change.of(Service)
        return _service_images(old) != _service_images(new)
    if isinstance(change.obj, StackRevision):
        earlier, later = (
            revision and (revision.state, revision.images) for revision in change.of(StackRevision)
        )
        return earlier != later
    return isinstance(change.obj, StackDefinition)


def added_images(changes: Iterable[Changed]) -> dict[str, ServiceSpec]:
    """Return the pinned images to which these changes switch services, each with a spec that uses it."""
    return {
        image: after.spec
        for before, after in (change.of(Service) for change in changes)
        if after is not None
        for image in sorted(images_of(after.spec) - images_of(before.spec if before else None))
        if "@" in image
    }


def refuse_lost_images(changes: Iterable[Changed], lost: Collection[str]) -> None:
    """Raise Invalid if a staged rollback switches a service to one of the `lost` images."""
    for image, spec in added_images(changes).items():
        if image in lost:
            raise Invalid(
                f"service {spec.name} cannot be rolled back, because no ready node or registry has its image "
                f"{image}: bring back a node that has it, or deploy that version again"
            )
