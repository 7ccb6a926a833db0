"""Garbage collection: removes superseded images and build cache, and more when the disk fills up.

It never removes an image that belongs to a user or that a task uses, and pauses while images are being added."""

import asyncio
import json
import logging
from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from enum import IntEnum, auto
from pathlib import Path

from node_agent.images.collection.cache_directories import CacheDirectories
from node_agent.images.collection.cached_layers import CachedLayers, LayerGroup, Relevance
from node_agent.images.collection.clean import MIN_AGE, Cleaner
from node_agent.images.collection.leftovers import remove_leftovers
from node_agent.images.collection.space import GIB, Space, measure
from node_agent.images.store import held_layers
from node_agent.images.store.cache_use import CACHE_LIFETIME
from node_agent.images.store.library import Library
from node_agent.images.store.mounts import Holders
from node_agent.images.store.naming import familiar_names
from pyswarm.api.node_commands import CollectImages, ImageHold
from pyswarm.errors import Fatal, PyswarmError
from pyswarm.host import durable, json_records
from pyswarm.images.references import parse

log = logging.getLogger(__name__)

HIGH_THRESHOLD, LOW_THRESHOLD = 0.85, 0.80
"""The used fractions of the disk at which periodic collection starts and stops. These are kubelet's defaults."""
CACHE_SHARE, MIN_CACHE_LIMIT = 0.2, GIB
"""The build cache may take this fraction of the disk or this many bytes, whichever is more."""
_RECENT = 86_400.0

Target = str | Path | LayerGroup
"""An image id, a cache directory or cached layers."""


class Loss(IntEnum):
    """What a removal costs, cheapest first."""

    OBSOLETE = auto()
    IDLE_CACHE = auto()
    UNUSED_PULL = auto()
    OLD_RELEASE = auto()
    """The image of a revision that is neither current nor the target of a plain rollback."""
    NEEDED_PULL = auto()
    RECENT_CACHE = auto()
    """Last, because the next build would take the same space again."""


@dataclass(frozen=True, slots=True, order=True)
class _Candidate:
    loss: Loss
    last_used: float
    target: Target = field(compare=False)


@dataclass(frozen=True, slots=True)
class ImageUsers:
    """The node's tasks, whose images must not be removed."""

    references: Callable[[], Sequence[str]]
    """Returns the images that the tasks need, mounted or not."""
    unmount_unused: Callable[[], Awaitable[None]]
    """Unmounts the images that no task uses, so that they can be removed."""


class Collector:
    def __init__(
        self,
        library: Library,
        holders: Holders,
        cleaner: Cleaner,
        directories: CacheDirectories,
        layers: CachedLayers,
        users: ImageUsers,
    ) -> None:
        self._library = library
        self._store, self._ownership, self._clock = library.store, library.ownership, library.clock
        self._holders = holders
        self._cleaner = cleaner
        self._directories = directories
        self._layers = layers
        self._users = users
        self._needs_file = library.buildah.conf / "needs.json"
        saved = json_records.read(self._needs_file, dict[str, list[str]]) or {}
        self._needs = CollectImages(
            keep=tuple(saved.get("keep", ())), expendable=tuple(saved.get("expendable", ()))
        )
        """The leader's last request. It is saved, so that a build right after a reboot can make room."""
        self._unreferenced: Collection[str] = ()
        """The newest builds that the leader's last request did not list, such as those of removed stacks."""
        self._obsolete: Collection[str] = ()
        self._listed: set[str] = set()
        """The images that earlier requests listed. A recent pull among them is not waiting for its deploy."""
        self._has_leftovers = True
        self._measured_cache: Mapping[Target, float] = {}
        self._evicting = asyncio.Lock()

    def list_irreplaceable(self) -> set[str]:
        """Return the ids of the images that the cluster needs, and that cannot be pulled again."""
        return self._essential() - self._pulled().keys()

    async def find_kept(self, holds: Sequence[ImageHold]) -> tuple[set[str], list[ImageHold]]:
        """Return the ids of the images that a prune keeps, and the holds on those that no task uses."""
        await self._users.unmount_unused()
        kept = {*await self._holders.used(), *self._ids(self._users.references())}
        held = [(hold, self._ids(hold["images"])) for hold in holds]
        built = {image.id for image in self._store.images() if self._ownership.was_built_by_deploy(image.id)}
        inputs = set(self._library.cache_use.used_since(built & kept.union(*(ids for _, ids in held))))
        bases = {image.id for image in self._store.images() if image.names and image.id in inputs} - built
        report: list[ImageHold] = []
        for hold, ids in (*held, (ImageHold(cause="base", stack="", images=[]), bases)):
            if hold["cause"] in ("backup", "restore_point", "base"):  # a restore or a build pulls again
                ids -= self._pulled().keys()
            if images := [image for image in self._store.images() if image.id in ids - kept]:
                size = self._library.disk_use(kept | ids) - self._library.disk_use(kept)
                names = [min(familiar_names(image), default=image.id[:12]) for image in images]
                report.append({**hold, "images": names, "size": size})
                kept |= ids
        return kept, report

    def _essential(self) -> set[str]:
        return self._ids([*set(self._needs.keep).difference(self._needs.expendable)])

    def expect_leftovers(self) -> None:
        self._has_leftovers = True

    async def remove_leftovers(self) -> None:
        if self._has_leftovers:
            try:
                self._has_leftovers = not await remove_leftovers(self._library)
            except (PyswarmError, OSError) as error:
                log.warning("cannot remove the leftovers of interrupted builds and pulls: %s", error)

    async def remove_obsolete(self, needs: CollectImages) -> int:
        """Remove the built and pulled images that the cluster has replaced. Returns how many must stay for now."""
        previous, self._needs = self._needs, needs
        with suppress(OSError):  # a full disk must not prevent collection
            if (needs.keep, needs.expendable) != (previous.keep, previous.expendable):
                data = json.dumps({"keep": needs.keep, "expendable": needs.expendable}).encode()
                await asyncio.to_thread(durable.write, self._needs_file, data)
            # An image that a task has used was deployed, even if it was replaced before the leader listed it.
            pinned = self._ids([name for name in needs.keep if "sha256:" in name])
            await self._ownership.end_grace(pinned.union(self._holders.released))
            await self._ownership.end_caching(self._ids(needs.purged))
        kept = self._ids(needs.keep)
        self._unreferenced = self._ownership.obsolete(kept, cache_lifetime=MIN_AGE)
        self._obsolete = (*self._ownership.obsolete(kept), *self._superseded_pulls() - kept)
        self._listed = self._ids(previous.keep).union(filter(self._store.has, self._listed))
        if needs.defer:
            return len(self._obsolete)
        if due := [id for id in self._obsolete if not self._ownership.in_grace(id)]:
            await self._users.unmount_unused()
        for id in due:
            await self._remove_image(id)
        await self.remove_superseded_cache()
        return len(self._ownership.obsolete(kept))

    async def remove_superseded_cache(self, *, results: bool = False) -> None:
        """Remove the cache that no recent build used. With `results`, also built images that have lost their name."""
        await self._layers.remove_superseded()
        use = self._library.cache_use
        for id in (use.last_used().keys() - use.current()) & self._spare_leaves():
            image = self._store.find(f"sha256:{id}")
            if image and (image.cache or (results and not image.names)) and id not in use.current():
                await self._remove_image(id)

    async def collect(self, full: Callable[[], float] | None = None) -> Sequence[Target]:
        """Apply the build cache's limits. Then, if the disk is nearly full, remove and return the cache and pulled
        images that have been unused for an hour. `full` returns the used fraction of the disk."""

        async def is_below(threshold: float = LOW_THRESHOLD) -> bool:
            return (full() if full else (await measure(self._library.buildah.root)).used_fraction) < threshold

        await self.remove_leftovers()
        await self.remove_superseded_cache()
        for image in held_layers.layer_images(self._library):  # of builds that failed, or went to other nodes
            if image.created < self._clock.now() - MIN_AGE:
                await self._remove_image(image.id)
        await self._limit_cache()
        if await is_below(HIGH_THRESHOLD):
            return []
        return await self._evict(is_below, set(Loss) - {Loss.OLD_RELEASE}, min_age=MIN_AGE)

    async def free(self, wanted: Space, worst: Loss) -> None:
        """Remove images and cache, cheapest loss first and up to `worst`, until `wanted` is free."""

        async def is_enough() -> bool:
            return (await measure(self._library.buildah.root)).free.covers(wanted)

        await self.remove_leftovers()
        if not await is_enough():
            await self._evict(is_enough, [loss for loss in Loss if loss <= worst])

    async def _limit_cache(self) -> None:
        async def fits() -> bool:
            disk = await measure(self._library.buildah.root)
            _, size = await self._cleaner.cache_size()
            return size <= max(CACHE_SHARE * disk.total.size, MIN_CACHE_LIMIT)

        await self._directories.prune(self._clock.now() - CACHE_LIFETIME)
        await self._layers.prune(self._clock.now() - CACHE_LIFETIME)
        cache = {candidate.target: candidate.last_used for candidate in await self._cache_candidates()}
        if cache and cache == self._measured_cache:  # no build since, and measuring is slow
            return
        if await fits():
            self._measured_cache = cache
        else:
            await self._evict(fits, (Loss.IDLE_CACHE, Loss.RECENT_CACHE))

    async def _evict(
        self, is_enough: Callable[[], Awaitable[bool]], losses: Collection[Loss], min_age: float = 0.0
    ) -> Sequence[Target]:
        tried: set[Target] = set()
        removed: list[Target] = []
        async with self._evicting:
            await self._users.unmount_unused()
            await self._layers.remove_superseded()
            tried.update(await self._holders.used(), self._ids(self._users.references()))
            while not await is_enough():
                # Choose anew each time: a removal exposes the image's parent, and the cluster's needs change.
                candidates = [
                    candidate
                    for candidate in (*await self._cache_candidates(), *self._image_candidates())
                    if candidate.loss in losses
                    and candidate.target not in tried
                    and (not min_age or candidate.last_used < self._clock.now() - min_age)
                ]
                if not candidates:
                    break
                cheapest = min(candidates)
                tried.add(target := cheapest.target)
                if await self._remove(target):
                    log.info("removed %s (%s) to free disk space", target, cheapest.loss.name.lower())
                    removed.append(target)
        return removed

    async def _remove(self, target: Target) -> bool:
        match target:
            case str():
                return await self._remove_image(target)
            case Path():
                return await self._directories.remove(target)
            case LayerGroup():
                return await self._layers.remove(target)

    async def _cache_candidates(self) -> list[_Candidate]:
        recent = self._clock.now() - _RECENT
        candidates = [
            _Candidate(Loss.RECENT_CACHE if used > recent else Loss.IDLE_CACHE, used, directory)
            for directory, used in (await self._directories.last_used()).items()
        ]
        for group in await self._layers.groups():
            is_useful = group.last_used > recent and group.relevance is Relevance.LATEST_BUILD
            loss = Loss.RECENT_CACHE if is_useful else Loss.IDLE_CACHE
            candidates.append(_Candidate(loss, group.last_used, group))
        return candidates

    def _image_candidates(self) -> Iterator[_Candidate]:
        recent = self._clock.now() - _RECENT
        leaves, use = self._spare_leaves(), self._library.cache_use
        last_used, newest = use.last_used(), use.current(builds=1)
        essential = self._essential()
        expendable = self._ids(self._needs.expendable) - essential
        for image in self._store.images():
            used = last_used.get(image.id, image.created)
            if image.cache and image.id in leaves:
                # A step without a record is from a failed build, which is likely to be repeated.
                is_useful = used > recent and (image.id in newest or image.id not in last_used)
                yield _Candidate(Loss.RECENT_CACHE if is_useful else Loss.IDLE_CACHE, used, image.id)
            elif image.id in self._obsolete and image.id not in essential:
                yield _Candidate(Loss.OBSOLETE, used, image.id)
            elif image.id in self._unreferenced and used < self._clock.now() - MIN_AGE:
                yield _Candidate(Loss.IDLE_CACHE, used, image.id)
            elif image.id in expendable and self._ownership.is_from_deploy(image.id):
                yield _Candidate(Loss.OLD_RELEASE, used, image.id)
        parents = self._parents()  # removing one would free nothing
        replaced = expendable | (self._listed - essential)
        for id, (_, used) in self._pulled().items():
            if id not in parents and (used < self._clock.now() - MIN_AGE or id in replaced):
                yield _Candidate(Loss.NEEDED_PULL if id in essential else Loss.UNUSED_PULL, used, id)

    def _spare_leaves(self) -> set[str]:
        """Return the images that have no owner and no child, and that the cluster does not refer to."""
        ids = {image.id for image in self._store.images() if not self._ownership.has_owner(image.id)}
        return ids - self._parents() - self._ids(self._needs.keep)

    def _parents(self) -> set[str]:
        """Return the images that others are built on."""
        ids: set[str] = set()
        for image in self._store.images():
            with suppress(Fatal):  # a damaged image
                if parent := self._store.parent(image):
                    ids.add(parent.id)
        return ids

    def _pulled(self) -> dict[str, tuple[str, float]]:
        """Return the repository and the time of the last use of each image that can be pulled again, by id."""
        pulled: dict[str, tuple[str, float]] = {}
        times, builds = self._library.pull_times, self._library.cache_use.last_used()
        sources = {parse(reference).repository for reference in times}
        for reference, time in sorted(times.items(), key=lambda pull: pull[1]):
            image, repository = self._store.find(reference), parse(reference).repository
            if image is None or self._ownership.has_owner(image.id):
                continue
            # A name that was never pulled shows that a user built or tagged the image, even if no record does.
            if all(parse(name).repository in sources for name in image.names):
                used = max(time, builds.get(image.id, 0.0), self._holders.released.get(image.id, 0.0))
                pulled[image.id] = repository, used
        return pulled

    def _superseded_pulls(self) -> set[str]:
        """Return the idle pulled images without a tag, of whose repository another version was pulled later."""
        pulled = self._pulled()
        newest = {repository: id for id, (repository, _) in pulled.items()}
        return {
            id
            for id, (repository, used) in pulled.items()
            if id != newest[repository]
            and used < self._clock.now() - MIN_AGE
            and not familiar_names(self._library.get(id))
        }

    async def _remove_image(self, id: str) -> bool:
        """Remove an image and its hidden ancestors, unless it has gained a use or an owner meanwhile."""
        ownership = self._ownership
        async with ownership.removing() as idle:
            if not idle:
                return False
            used = {*await self._holders.used(), *self._ids(self._users.references())}
            if id in used or not self._store.has(id) or ownership.in_grace(id) or ownership.is_from_user(id):
                return False
            others = (i.id for i in self._store.images() if not i.cache or ownership.has_owner(i.id))
            spared = {*used, *others, *self._ids(self._needs.keep), *self._library.cache_use.current()}
            return await self._cleaner.try_remove(self._library.get(id), spared)

    def _ids(self, references: Sequence[str]) -> set[str]:
        return {image.id for image in map(self._store.find, references) if image is not None}
