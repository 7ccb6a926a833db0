"""Backs up the services' images that no registry has, and deletes those that no state backup needs. Runs on the leader.

The data repository itself says what is backed up, so a new or emptied one is filled again. `Cluster.image_backups` is
the report for users."""

import asyncio
import logging
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace

from manager.core.controller import Controller
from manager.core.planner import Transaction
from manager.core.state import Changed, View
from manager.data.state_backups import destination
from manager.data.transfers.locks import Holder, Locks
from manager.data.transfers.transfer import data_repository
from manager.images.plan import affects_images
from pyswarm.api.node_commands import BackUpImage, InspectImage
from pyswarm.errors import Invalid, PyswarmError
from pyswarm.images.image_sources import SURVEY_TIMEOUT, Ask, find_sources
from pyswarm.objects import Cluster, ImageBackup, Node, Secret, Service, StackDefinition
from pyswarm.plumbing.clock import Clock
from pyswarm.plumbing.concurrency import within
from pyswarm.restic import image_snapshots
from pyswarm.restic.repository import Repository, is_missing
from pyswarm.rules.backups import secret_file
from pyswarm.rules.backups.image_rules import (
    ImageSnapshot,
    expired_snapshots,
    find_content,
    images_of,
    own_snapshots,
    service_images,
    snapshot_to_restore,
    state_tag,
)
from pyswarm.rules.volumes.backup_rules import data_settings, keeps_all
from pyswarm.specs import ServiceSpec
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason, started

log = logging.getLogger(__name__)

DELAY = 3.0
"""Seconds between a change and the backup, so that a deploy starts its tasks first."""
FIRST_RETRY, LAST_RETRY = 5.0, 600.0
IDLE_PERIOD = 3600.0
"""The most seconds between two checks. A registry can lose an image, and a login can expire."""
PRUNE_PERIOD = 86_400.0
UPLOAD_TIMEOUT = 86_400.0
"""Seconds for one image. The node stops an upload that makes no progress much earlier."""
_VANISHED = (
    "the repository of volumes and images is missing: check that its disk is mounted or its server is reachable, or "
    "start an empty one with `pyswarm backup --new-repository`"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class _Needs:
    """The cluster's state at the start of a check."""

    images: Mapping[str, ServiceSpec]
    in_use: set[str]
    """The images that are needed for more than a rollback."""
    recorded: Mapping[str, ImageBackup]
    nodes: Mapping[str, Node]
    """The ready nodes, by id."""


class ImageBackups:
    def __init__(
        self, controller: Controller, ask: Ask, clock: Clock, locks: Locks, unseal: Callable[[bytes], bytes]
    ) -> None:
        """`locks` are shared with the backups of volumes, because pruning needs the repository for itself."""
        self._controller = controller
        self._ask = ask
        self._clock = clock
        self._locks = locks
        self._unseal = unseal
        self._due = asyncio.Event()
        self._prune_at = 0.0

    async def run(self) -> None:
        await self._controller.until(lambda view: not (view.cluster and view.cluster.restoring))
        delay = FIRST_RETRY
        with self._controller.on_change(_affects_backups, self._due.set):
            while True:
                await asyncio.sleep(DELAY)
                self._due.clear()
                finished = False
                try:
                    finished = await self.back_up()
                    if self._clock.monotonic() >= self._prune_at and await self.prune():
                        self._prune_at = self._clock.monotonic() + PRUNE_PERIOD
                except PyswarmError as error:
                    log.warning("the backups of images could not be checked or pruned: %s", error)
                except Exception:  # a bug here must not stop the leader
                    log.exception("the backups of images could not be checked")
                await within(IDLE_PERIOD if finished else delay, self._due.wait())
                delay = FIRST_RETRY if self._due.is_set() else min(2 * delay, LAST_RETRY)

    async def back_up(self) -> bool:
        """Back up each needed image that lacks a snapshot, and record the outcome. Returns whether nothing is left."""
        needs = await self._controller.read(_needs)
        if not needs.images and not needs.recorded:
            return True
        sources = await find_sources(self._ask, list(needs.nodes.values()), needs.images)
        private = [image for image in needs.images if image in sources.to_save or image in sources.missing]
        report = {
            image: ImageBackup(reference=image, in_registry=True) for image in needs.images.keys() - private
        }
        if not private:
            await self._record(report)
            return True
        try:
            repository = await self._controller.read(self._data_repository)
            snapshots = await image_snapshots.listed(repository)
        except PyswarmError as error:
            detail = _VANISHED if isinstance(error, Invalid) and is_missing(error) else str(error)
            await self._record(report | {image: self._failure(needs, image, detail) for image in private})
            return False
        own = own_snapshots(snapshots, repository.series)
        damaged = await self._damaged(needs, repository, [own[image] for image in private if image in own])
        uploads: list[str] = []
        for image in private:
            holders = sources.to_save.get(image)
            if holders and image in own.keys() - damaged and await self._is_current(own[image], holders[0]):
                report[image] = _saved(own[image])
            elif holders:
                uploads.append(image)
            elif snapshot := snapshot_to_restore(snapshots, image, repository.series):
                report[image] = _saved(snapshot)
            elif image in needs.in_use:
                report[image] = self._failure(needs, image, sources.missing[image])
            else:
                report[image] = ImageBackup(reference=image)
        earlier = (needs.recorded.get(image) for image in uploads)
        report |= {backup.reference: backup for backup in earlier if backup and backup.reason}
        # A snapshot under a digest can serve a plain tag too, but not the other way round.
        for image in sorted(uploads, key=lambda image: "@" not in image):
            await self._record(report)
            report[image] = await self._save(needs, repository, image, sources.to_save[image])
        await self._record(report)
        awaited = (needs.in_use & sources.missing.keys()) - own.keys()
        return not awaited and not any(backup.reason for backup in report.values())

    async def _damaged(
        self, needs: _Needs, repository: Repository, snapshots: Sequence[ImageSnapshot]
    ) -> set[str]:
        """Return the images whose snapshots may have lost data. Only snapshots that are about to be reported anew, as
        after a user's request, are checked."""
        reported = {backup.snapshot for backup in needs.recorded.values()}
        if unchecked := [snapshot for snapshot in snapshots if snapshot.id[:8] not in reported]:
            async with self._locks.share(repository.to):
                if not await image_snapshots.are_complete(
                    repository, {snapshot.id for snapshot in unchecked}
                ):
                    return {snapshot.reference for snapshot in unchecked}
        return set()

    async def _is_current(self, snapshot: ImageSnapshot, node_id: str) -> bool:
        """Return whether the snapshot has the image that its reference names now."""
        return (
            "@" in snapshot.reference or await self._find_id(snapshot.reference, node_id) == snapshot.image_id
        )

    async def _find_id(self, image: str, node_id: str) -> str | None:
        details = await self._ask(node_id, InspectImage(name=image), SURVEY_TIMEOUT)
        return None if isinstance(details, PyswarmError) else details["Id"]

    async def _save(
        self, needs: _Needs, repository: Repository, image: str, holders: Sequence[str]
    ) -> ImageBackup:
        """Back up an image, or only its name if the repository has all of it under another."""
        image_id = await self._find_id(image, holders[0])
        try:
            snapshots = await image_snapshots.listed(repository)
            if image_id and (content := find_content(snapshots, repository.series, image, image_id)):
                async with self._locks.share(repository.to):
                    if await image_snapshots.are_complete(repository, [content.id]):
                        await image_snapshots.add_alias(repository, image, image_id)
                        return replace(_saved(content), reference=image)
        except PyswarmError as error:  # the node may be able to write where this manager cannot
            log.warning("cannot back up image %s as an alias, so it is uploaded: %s", image, error)
        return await self._upload(needs, repository, image, holders)

    async def _upload(
        self, needs: _Needs, repository: Repository, image: str, holders: Sequence[str]
    ) -> ImageBackup:
        """Have the first node that can do so back up the image."""
        request = BackUpImage(
            reference=image, to=repository.to, secret=repository.secret, series=repository.series
        )
        causes: list[str] = []
        for node in (needs.nodes[id] for id in holders):
            async with self._locks.share(repository.to):
                answer = await self._ask(node.id, request, UPLOAD_TIMEOUT)
            if not isinstance(answer, PyswarmError):
                return ImageBackup(reference=image, snapshot=answer["snapshot"][:8], at=self._clock.now())
            causes.append(f"node {node.description.hostname}: {_VANISHED if is_missing(answer) else answer}")
        return self._failure(needs, image, causes[0])

    def _failure(self, needs: _Needs, image: str, detail: str) -> ImageBackup:
        before = needs.recorded[image].reason if image in needs.recorded else None
        if before is None:
            log.warning("cannot back up image %s: %s", image, detail)
        failure = reason(Code.BACKUP_FAILED, detail=detail)
        return ImageBackup(reference=image, reason=started(failure, before, self._clock.now()))

    async def _record(self, report: Mapping[str, ImageBackup]) -> None:
        def write(tx: Transaction) -> None:
            if (cluster := tx.view.cluster) is None:
                return
            # A snapshot keeps its first record, whose time differs slightly from restic's.
            known = {(old.reference, old.snapshot): old for old in cluster.image_backups if old.snapshot}
            backups = tuple(known.get((image, new.snapshot), new) for image, new in sorted(report.items()))
            if backups != cluster.image_backups:
                tx.put(replace(cluster, image_backups=backups))

        await self._controller.submit(write)

    async def prune(self) -> bool:
        """Delete this cluster's snapshots of the images that no service, moment or retained state backup needs.
        Returns False if that cannot be decided or done yet."""
        if await self._controller.read(lambda view: keeps_all(view.settings)):
            return True
        state = await self._controller.read(self._state_repository)
        if state is None or (kept := await destination.retained_tags(state)) is None:
            return False
        repository = await self._controller.read(self._data_repository)
        snapshots = await image_snapshots.listed(repository)
        needed = await self._controller.read(_list_kept_images)
        if expired := expired_snapshots(snapshots, repository.series, {*kept, *map(state_tag, needed)}):
            try:
                async with self._locks.hold([repository.to], Holder("pruning")):
                    if self._locks.is_shared(repository.to):  # an image is being verified
                        return False
                    await image_snapshots.delete(repository, expired)
            except Invalid as error:
                log.warning("old backups of images were not removed: %s", error)
        return True

    def _data_repository(self, view: View) -> Repository:
        return replace(data_repository(view, self._unseal), series=_series(view.cluster))

    def _state_repository(self, view: View) -> Repository | None:
        """Return the repository of the state's backups; None unless images are backed up too."""
        spec = view.settings.backup
        if (
            spec is None
            or not data_settings(view.settings)
            or not (secret := view.by_name(Secret, spec.secret))
        ):
            return None
        text = secret_file.decode(self._unseal(secret.spec.data))
        return Repository(to=spec.to, secret=text, series=_series(view.cluster))


def _list_kept_images(view: View) -> set[str]:
    of_points = (image for definition in view.all(StackDefinition) for image in definition.revision.images)
    return {*service_images(view.services()), *of_points}


def _needs(view: View) -> _Needs:
    services = list(view.services()) if data_settings(view.settings) else []
    return _Needs(
        images=service_images(services),
        in_use={image for service in services for image in images_of(service.spec)},
        recorded={
            backup.reference: backup for backup in (view.cluster.image_backups if view.cluster else ())
        },
        nodes={node.id: node for node in view.nodes() if view.is_ready(node.id)},
    )


def _series(cluster: Cluster | None) -> str:
    return cluster.series if cluster else ""


def _saved(snapshot: ImageSnapshot) -> ImageBackup:
    return ImageBackup(reference=snapshot.reference, snapshot=snapshot.id[:8], at=snapshot.time)


def _affects_backups(change: Changed) -> bool:
    if isinstance(change.obj, Cluster):
        before, after = change.of(Cluster)
        if before is None or after is None or _settings(before) != _settings(after):
            return True
        return bool(before.image_backups) and not after.image_backups  # a user's request
    if isinstance(change.obj, Service):
        old, new = change.of(Service)
        if old and new and old.spec != new.spec and any("@" not in image for image in images_of(new.spec)):
            return True  # its tag may name a new image
    return affects_images(change)


def _settings(cluster: Cluster) -> object:
    return data_settings(cluster.spec), cluster.backup_series, cluster.new_backup_repository
