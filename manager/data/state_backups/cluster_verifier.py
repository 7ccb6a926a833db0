"""Verifies the backups of the cluster's state and of its images, on the same schedule as those of volumes.

The leader reads them itself, one at a time, and records the outcomes in the cluster's record."""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, replace

from manager.core.controller import Controller
from manager.core.planner import Transaction
from manager.data.backups.verifier import FIRST_DELAY, after_attempt, next_time
from manager.data.transfers.locks import Locks
from manager.data.transfers.transfer import data_repository
from manager.data.transfers.work import POLL
from pyswarm.api import StateBackup
from pyswarm.errors import PyswarmError
from pyswarm.objects import Cluster, ImageVerification, Verification
from pyswarm.plumbing.clock import Clock
from pyswarm.restic.repository import read_snapshot
from pyswarm.rules.backups.image_rules import verification_of

log = logging.getLogger(__name__)


@dataclass(frozen=True)
class ClusterVerifier:
    controller: Controller
    clock: Clock
    locks: Locks
    unseal: Callable[[bytes], bytes]
    state_backup: Callable[[], StateBackup | None]
    verify_state: Callable[[Cluster], Awaitable[None]]

    async def run(self) -> None:
        await asyncio.sleep(FIRST_DELAY)  # a restore or a failover has the machine to itself
        while True:
            try:
                await self.verify_due()
            except PyswarmError as error:
                log.warning("a verification of the backups could not be recorded: %s", error)
            except Exception:  # a bug here must not stop the leader
                log.exception("the backups of the state and images could not be verified")
            await asyncio.sleep(POLL)

    async def verify_due(self) -> None:
        """Verify each backup whose time has come."""
        if (cluster := await self.controller.read(lambda view: view.cluster)) is None:
            return
        report, now = self.state_backup(), self.clock.now()
        if report and report.sent_at and next_time(cluster.state_verification, first=report.sent_at) <= now:
            error = await _failure("the state", self.verify_state(cluster))
            await self._record(cluster, None, error)
        # The names of one image share its snapshot.
        for image in {image.snapshot: image for image in cluster.image_backups}.values():
            last = verification_of(cluster, image.snapshot)
            if image.snapshot and next_time(last, first=image.at + FIRST_DELAY) <= now:
                error = await _failure(f"image {image.reference}", self._read_image(image.snapshot))
                await self._record(cluster, image.snapshot, error)

    async def _read_image(self, snapshot: str) -> None:
        repository = await self.controller.read(lambda view: data_repository(view, self.unseal))
        async with self.locks.share(repository.to):
            await read_snapshot(repository, snapshot)

    async def _record(self, before: Cluster, snapshot: str | None, error: PyswarmError | None) -> None:
        """Record the outcome for an image's snapshot or, with None, for the state, unless the settings have changed."""

        def write(tx: Transaction) -> None:
            cluster = tx.view.cluster
            if cluster is None or cluster.spec.backup != before.spec.backup:
                return
            if snapshot is None:
                outcome = after_attempt(cluster.state_verification, error, tx.now)
                tx.put(replace(cluster, state_verification=outcome))
                return
            outcomes = {entry.snapshot: entry.outcome for entry in cluster.image_verifications}
            outcomes[snapshot] = after_attempt(verification_of(cluster, snapshot), error, tx.now)
            needed = sorted(outcomes.keys() & {image.snapshot for image in cluster.image_backups})
            entries = tuple(ImageVerification(snapshot=id, outcome=outcomes[id]) for id in needed)
            tx.put(replace(cluster, image_verifications=entries))

        await self.controller.submit(write)


def with_failures_due(cluster: Cluster) -> Cluster:
    """Return the cluster with its failed verifications due at once. Each stays a failure until it has succeeded."""

    def due(last: Verification) -> Verification:
        return last if last.reason is None else replace(last, tried=0.0)

    images = tuple(replace(entry, outcome=due(entry.outcome)) for entry in cluster.image_verifications)
    return replace(cluster, state_verification=due(cluster.state_verification), image_verifications=images)


async def _failure(subject: str, verification: Awaitable[None]) -> PyswarmError | None:
    try:
        await verification
    except PyswarmError as error:
        log.warning("cannot verify the backup of %s: %s", subject, error)
        return error
    return None
