"""Decides which images a backup must account for, and which of their snapshots to restore or delete. Does no I/O."""

import hashlib
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from pyswarm.identity.stack_kinds import IS_BACKED_UP, classify_stack
from pyswarm.objects import Cluster, Service, Verification
from pyswarm.rules.backups.series import descends_from, own_ids, same_writer
from pyswarm.specs import ServiceSpec


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageSnapshot:
    """One image in the data repository, or a further name for one."""

    id: str
    time: float
    series: str
    """The series of the cluster that wrote it. Each cluster has its own snapshots, which share their layers."""
    reference: str
    image_id: str
    is_alias: bool = False
    """An alias has no layers. Those of its image are in the snapshot that `find_content` returns."""


def images_of(spec: ServiceSpec | None) -> set[str]:
    """Return the images that a service runs or mounts."""
    if spec is None:
        return set()
    return set(spec.task.container.images)


def service_images(services: Iterable[Service]) -> Mapping[str, ServiceSpec]:
    """Return the images that the services use, followed by those that they would roll back to, each with a spec that
    names it. Previews have no backups."""
    included = (s for s in services if IS_BACKED_UP.holds(classify_stack(is_preview=bool(s.preview_of))))
    ordered = sorted(included, key=lambda service: service.spec.name)
    previous = (service.previous_spec for service in ordered if service.previous_spec is not None)
    images: dict[str, ServiceSpec] = {}
    for spec in (*(service.spec for service in ordered), *previous):
        for image in sorted(images_of(spec)):
            images.setdefault(image, spec)
    return images


def pending_images(cluster: Cluster, services: Iterable[Service]) -> Sequence[str]:
    """Return the needed images that the leader has not dealt with yet. Only meaningful while data is backed up."""
    recorded = {backup.reference for backup in cluster.image_backups}
    return [image for image in service_images(services) if image not in recorded]


def verification_of(cluster: Cluster, snapshot: str) -> Verification:
    """Return the last verification of an image's snapshot, which is empty if there was none."""
    outcomes = (entry.outcome for entry in cluster.image_verifications if entry.snapshot == snapshot)
    return next(outcomes, Verification())


def state_tag(reference: str) -> str:
    """Return the restic tag by which a snapshot of the cluster's state says that it needs this image."""
    return f"pyswarm:image={hashlib.sha256(reference.encode()).hexdigest()[:16]}"


def state_tags(cluster: Cluster, services: Iterable[Service]) -> Sequence[str]:
    """Return the tags for a snapshot of this state. They keep the snapshots of its images from being deleted."""
    published = {backup.reference for backup in cluster.image_backups if backup.in_registry}
    return [state_tag(image) for image in service_images(services) if image not in published]


def find_content(
    snapshots: Sequence[ImageSnapshot], series: str, reference: str, image_id: str
) -> ImageSnapshot | None:
    """Return the newest snapshot by the writer of `series` from which this image can be restored under `reference`.

    One image can have several digests, and a snapshot is only sure to prove that of its own reference."""
    digest = reference.partition("@")[2]
    matching = [
        snapshot
        for snapshot in snapshots
        if not snapshot.is_alias
        and snapshot.series in own_ids(series)
        and snapshot.image_id == image_id
        and (not digest or snapshot.reference.endswith(f"@{digest}"))
    ]
    return matching[-1] if matching else None


def _resolve_aliases(snapshots: Sequence[ImageSnapshot]) -> Iterator[ImageSnapshot]:
    """Yield the snapshots, each alias with the id of its content. An alias whose content is gone is left out."""
    for snapshot in snapshots:
        if not snapshot.is_alias:
            yield snapshot
        elif content := find_content(snapshots, snapshot.series, snapshot.reference, snapshot.image_id):
            yield replace(snapshot, id=content.id)


def own_snapshots(snapshots: Sequence[ImageSnapshot], series: str) -> Mapping[str, ImageSnapshot]:
    """Return the newest snapshot of each reference by the writer of `series`. `snapshots` are oldest first."""
    own = (snapshot for snapshot in _resolve_aliases(snapshots) if snapshot.series in own_ids(series))
    return {snapshot.reference: snapshot for snapshot in own}


def snapshot_to_restore(
    snapshots: Sequence[ImageSnapshot], reference: str, series: str
) -> ImageSnapshot | None:
    """Return the snapshot of an image for the cluster that writes `series`: its own, or that of its nearest ancestor.
    In an unrelated cluster, the same tag may name another image."""
    related = [
        snapshot
        for snapshot in _resolve_aliases(snapshots)
        if snapshot.reference == reference
        and (same_writer(series, snapshot.series) or descends_from(series, snapshot.series))
    ]
    return max(related, key=lambda snapshot: (len(snapshot.series), snapshot.time), default=None)


def expired_snapshots(
    snapshots: Sequence[ImageSnapshot], series: str, kept_tags: Collection[str]
) -> Sequence[str]:
    """Return the ids of the writer's own snapshots that can go: those whose `state_tag` is not in `kept_tags`, and
    those whose reference has moved on to another image. The content of a kept alias stays."""
    own = [snapshot for snapshot in snapshots if snapshot.series in own_ids(series)]
    newest = {snapshot.reference: snapshot for snapshot in own}
    needed = {
        snapshot.id
        for snapshot in (*newest.values(), *own_snapshots(own, series).values())
        if state_tag(snapshot.reference) in kept_tags
    }
    return [snapshot.id for snapshot in own if snapshot.id not in needed]
