"""List and inspect the node's images, with the Engine API's field names."""

import re
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from node_agent.images.store.image_store import StoredImage, unix_time
from node_agent.images.store.library import Library
from node_agent.images.store.mounts import Holders
from node_agent.images.store.naming import familiar_names
from pyswarm.images.references import familiar
from pyswarm.plumbing.clock import rfc3339

COMMIT_PREFIX = "made of container "
"""The start of the history comment of an image made by `docker commit`. The comment continues with the id of the
committed container and the id of that container's image.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageSummary:
    """A row of `image ls`."""

    id: str
    names: tuple[str, ...]
    """As Docker shows them: `nginx:1.27`, `registry:5000/team/app:2`."""
    digests: tuple[str, ...]
    """`repository@sha256:...`."""
    created: float
    size: int
    labels: Mapping[str, str]
    containers: int
    """1 if a task on this node uses the image, or did so a moment ago."""
    shared: int
    """The part of `size` that other images share."""
    parent: str = ""
    """The id of the image that it was built on, with `sha256:`."""


class Listing:
    def __init__(self, library: Library, holders: Holders) -> None:
        self._library = library
        self._holders = holders

    async def list(self, *, all_images: bool = False, users: bool = True) -> Sequence[ImageSummary]:
        """Return the images, newest first. With `all_images`, build cache images are included. If `users` is false, the
        check for tasks that use each image is skipped, which saves a call to buildah, and every image is reported as
        unused.
        """
        used = set(await self._holders.used()) if users else set[str]()
        shown = [image for image in self._library.store.images() if all_images or not image.cache]
        layers = {image.id: self._library.store.layers([image]) for image in shown}
        common = Counter(layer for each in layers.values() for layer in each)
        return [self._summary(image, layers[image.id], common, used) for image in shown]

    def _summary(
        self, image: StoredImage, layers: Mapping[str, int], common: Mapping[str, int], used: Collection[str]
    ) -> ImageSummary:
        return ImageSummary(
            id=image.id,
            names=familiar_names(image),
            digests=_repo_digests(self._library.origins.digests(image)),
            created=image.created,
            size=sum(layers.values()),
            parent=self._parent(image),
            labels=self._library.store.config(image).labels,
            containers=1 if image.id in used else 0,
            shared=sum(size for layer, size in layers.items() if common[layer] > 1),
        )

    def _parent(self, image: StoredImage) -> str:
        store = self._library.store
        built_on = (f"sha256:{ancestor.id}" for ancestor in store.ancestors(image))
        return commit_origin(store.raw_config(image))["Parent"] or next(built_on, "")

    async def inspect(self, reference: str) -> Mapping[str, Any]:
        """Return an image as `docker image inspect` shows it."""
        image = self._library.get(reference)
        raw = self._library.store.raw_config(image)
        return {
            "Id": f"sha256:{image.id}",
            "RepoTags": list(familiar_names(image)),
            "RepoDigests": list(_repo_digests(self._library.origins.digests(image))),
            "Created": rfc3339(image.created),
            "Author": raw.get("author", ""),
            "Comment": raw.get("comment", ""),
            "Architecture": raw.get("architecture", ""),
            **({"Variant": raw["variant"]} if raw.get("variant") else {}),
            "Os": raw.get("os", ""),
            "Size": sum(self._library.store.layers([image]).values()),
            "Config": raw.get("config") or {},
            **commit_origin(raw),
            "Parent": self._parent(image),
            "ContainerConfig": raw.get("container_config") or {},
            "RootFS": {
                "Type": "layers",
                "Layers": list((raw.get("rootfs") or {}).get("diff_ids") or ()),
            },
        }

    async def history(self, reference: str) -> Sequence[Mapping[str, Any]]:
        """Return the steps that created an image, newest first, with the Engine API's field names."""
        image = self._library.get(reference)
        raw = self._library.store.raw_config(image)
        steps = raw.get("history") or ()
        sizes = list(self._library.store.layers([image]).values())
        shown: list[Mapping[str, Any]] = []
        for step in steps:
            shown.insert(
                0,
                {
                    "Id": "<missing>",
                    "Created": int(unix_time(str(step.get("created") or ""))),
                    "CreatedBy": str(step.get("created_by") or ""),
                    "Comment": "",  # buildah's comment only names the step's base image
                    "Tags": None,
                    "Size": 0 if step.get("empty_layer") or not sizes else sizes.pop(),
                },
            )
        for ancestor in (*reversed(self._library.store.ancestors(image)), image):
            ancestor_config = self._library.store.raw_config(ancestor)
            at = len(shown) - len(ancestor_config.get("history") or ())
            if 0 <= at < len(shown):
                known = {
                    "Tags": list(familiar_names(ancestor)) or None,
                    "Comment": str(ancestor_config.get("comment") or ""),
                }
                shown[at] = {**shown[at], "Id": f"sha256:{ancestor.id}", **known}
        return shown


def commit_origin(raw: Mapping[str, Any]) -> Mapping[str, str]:
    """Return the container that an image was committed from, and that container's image. Both are empty for other
    images."""
    comment = str((raw.get("history") or [{}])[-1].get("comment") or "")
    found = re.search(rf"{COMMIT_PREFIX}(\w+);(?: on (\S+);)?", comment)
    container, parent = found.groups("") if found is not None else ("", "")
    return {"Container": container, "Parent": parent}


def _repo_digests(digests: Mapping[str, str]) -> tuple[str, ...]:
    return tuple(f"{familiar(repository)}@{digest}" for repository, digest in digests.items())
