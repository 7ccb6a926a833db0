"""Decides which images a backup must account for, and which of them are not protected yet. Does no I/O."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from pyswarm.objects import Cluster, ImageBackup, Service
from pyswarm.specs import ServiceSpec


def images_of(spec: ServiceSpec | None) -> set[str]:
    """Return the images that a service runs or mounts."""
    if spec is None:
        return set()
    container = spec.task.container
    return {container.image, *(mount.source for mount in container.mounts if mount.type == "image")}


def service_images(services: Iterable[Service]) -> Mapping[str, ServiceSpec]:
    """Return the images that the services use, followed by those that they would roll back to, each with a spec that
    names it."""
    ordered = sorted(services, key=lambda service: service.spec.name)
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


def failed_images(cluster: Cluster) -> Sequence[ImageBackup]:
    """Return the needed images whose backup has failed."""
    return [backup for backup in cluster.image_backups if backup.reason is not None]
