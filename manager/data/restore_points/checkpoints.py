"""Takes a checkpoint: a restore point of a stack whose data is copied into kept volumes on the same nodes.

Before a migration, data that is beyond the limits of a copy is backed up instead. If that is impossible, it is copied
however long that takes."""

import asyncio
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial

from manager.core.controller import Controller
from manager.core.planner import Transaction
from manager.core.sealed import Cipher, unpack
from manager.core.state import View
from manager.data.restore_points.checkpoint_backups import back_up
from manager.data.restore_points.checkpoint_plan import (
    NOT_ON_OWN_DISK,
    Batch,
    CheckpointPlan,
    find_unsettled,
    list_displaced,
    names_of,
    plan_checkpoint,
)
from manager.data.restore_points.recording import describe_volume, record_restore_point
from manager.data.restore_points.removal import delete_volume
from manager.data.transfers.transfer import freeze_hooks_of
from manager.data.volumes.directories import Place, new_record
from manager.mounts.volume_generations import kept_volume
from pyswarm.api.node_commands import CheckpointVolumes, Frozen, MeasurePath, ProbePaths
from pyswarm.errors import NoSpace, PyswarmError, Unavailable
from pyswarm.images.image_sources import Ask
from pyswarm.objects import Checkpoint, Omission, SavedVolume, StackRevision, Volume
from pyswarm.plumbing.clock import Clock
from pyswarm.plumbing.concurrency import run_all, within
from pyswarm.plumbing.grouping import group_by
from pyswarm.rules.stacks.checkpoints import accepts_gaps, will_migrate
from pyswarm.rules.volumes.backup_rules import attach_request
from pyswarm.rules.volumes.kept_data import is_unfinished, kept_name, lifetime
from pyswarm.specs import ServiceSpec


@dataclass(frozen=True, slots=True, kw_only=True)
class Budget:
    """What the copy of one batch may cost."""

    seconds: float
    files: int
    size: int


DATABASES = Budget(seconds=60.0, files=200_000, size=4 * 10**9)
FILES = Budget(seconds=15.0, files=20_000, size=10**9)
LAST_RESORT = Budget(seconds=86_400.0, files=10**9, size=10**15)
SURVEY_TIME = 3.0
MOVE_WAIT = 600.0
"""Seconds for which a migration waits for data that is being moved or put in place."""
RETRY_DELAYS = (1.0, 2.0, 4.0, 8.0, 15.0, 30.0, 60.0)
"""Seconds before each further attempt at a copy whose node did not answer, as while its agent restarts."""
UNFINISHED_LIFETIME = 300.0
"""Seconds after which the copies of a cancelled checkpoint are deleted."""


@dataclass(slots=True)
class _Attempt:
    revision: StackRevision
    plan: CheckpointPlan
    saved: dict[str, SavedVolume] = field(default_factory=dict[str, SavedVolume])
    failures: dict[str, str] = field(default_factory=dict[str, str])
    """Why each volume's last copy failed, by its name."""
    unsaved: set[str] = field(default_factory=set[str])
    """The copies' `Frozen.unsaved`."""
    backup: Mapping[str, SavedVolume] = field(default_factory=dict[str, SavedVolume])
    """What the stack's backup has, unless a database was copied after it."""

    @property
    def remaining(self) -> CheckpointPlan:
        return self.plan.without({n: cause for n, cause in self.failures.items() if n not in self.saved})

    def select_missing(self, batches: Sequence[Batch]) -> list[Batch]:
        return [b for b in batches if self.plan.insists_on(b) and b[0].spec.name not in self.saved]


@dataclass(frozen=True, slots=True)
class Checkpoints:
    controller: Controller
    clock: Clock
    cipher: Cipher
    ask: Ask

    async def survey(self, stack: str, migrated: Sequence[ServiceSpec]) -> CheckpointPlan:
        """Return the plan without the volumes that their nodes find too costly. A slow node is not waited for."""
        plan = await self.controller.read(lambda view: plan_checkpoint(view, stack, migrated))
        refusals: dict[str, str] = {}

        async def survey(batch: Batch, budget: Budget) -> None:
            if plan.insists_on(batch) and plan.has_backups(batch):
                return
            budget = LAST_RESORT if plan.insists_on(batch) else budget
            request = replace(_request(batch, dict.fromkeys(names_of(batch), ""), budget), dry_run=True)
            answer = await self._ask_about(batch, request, SURVEY_TIME)
            if isinstance(answer, NoSpace):
                refusals.update(dict.fromkeys(names_of(batch), str(answer)))

        await asyncio.gather(
            *(survey(batch, DATABASES) for batch in plan.databases),
            *(survey(batch, FILES) for batch in plan.files),
        )
        return plan.without(refusals)

    async def take(self, revision: StackRevision) -> Checkpoint:
        """Save the stack's data, record the restore point with the code that runs, and return the outcome."""
        migrated = unpack(self.cipher, revision.content).services if will_migrate(revision) else ()
        make_plan = partial(plan_checkpoint, stack=revision.stack, migrated=migrated)
        if migrated:
            await within(MOVE_WAIT, self.controller.until(lambda view: not find_unsettled(make_plan(view))))
        await self.controller.submit(partial(_discard_unfinished, revision.stack))  # an earlier leader's
        unseen = (await self.controller.read(make_plan)).unseen
        causes = await asyncio.gather(*(self._record_files(revision.stack, place) for place in unseen))
        failures = {path: cause for (_, path), cause in zip(unseen, causes, strict=True) if cause}
        plan = await self.controller.read(make_plan)
        plan = replace(plan, unseen=(), needed=plan.needed.union(failures))
        attempt = _Attempt(revision, plan.without(failures | find_unsettled(plan)))
        for batches, budget in (attempt.plan.databases, DATABASES), (attempt.plan.files, FILES):
            if accepts_gaps(revision) or not attempt.remaining.obstacles:
                await self._save(attempt, batches, budget)
        return await self.controller.submit(partial(_finish, attempt))

    async def _record_files(self, stack: str, place: Place) -> str | None:
        """Give a node's directory a record if it has files. Returns why they cannot be saved."""
        node_id, path = place
        statuses = await self.ask(node_id, ProbePaths(paths=(path,)), FILES.seconds)
        if isinstance(statuses, PyswarmError):
            return str(statuses)
        if path not in statuses or not statuses[path]["has_content"]:
            return None
        size = await self.ask(node_id, MeasurePath(path=path), FILES.seconds)
        if size is None or isinstance(size, PyswarmError):
            return str(size or NOT_ON_OWN_DISK)
        await self.controller.submit(
            lambda tx: tx.put(replace(new_record(tx.view, stack, place), is_unused=True))
        )
        return None

    async def _save(self, attempt: _Attempt, batches: Sequence[Batch], budget: Budget) -> None:
        plan = attempt.plan
        limited = [batch for batch in batches if plan.has_backups(batch) or not plan.insists_on(batch)]
        await self._copy_all(attempt, limited, budget)
        await self._back_up(attempt, attempt.select_missing(batches))
        await self._copy_all(attempt, attempt.select_missing(batches), LAST_RESORT)
        # The first backup may have failed only because its node was away.
        await self._back_up(attempt, attempt.select_missing(batches))

    async def _back_up(self, attempt: _Attempt, batches: Sequence[Batch]) -> None:
        batches = list(filter(attempt.plan.has_backups, batches))
        if volumes := [v for batch in batches for v in batch if v.spec.name not in attempt.backup]:
            attempt.backup = await back_up(self.controller, attempt.revision.stack, volumes)
        for names in map(names_of, batches):
            if attempt.backup.keys() >= set(names):
                attempt.saved |= {name: attempt.backup[name] for name in names}
            else:
                advice = f"and its backup failed: see `pyswarm why {names[0]}`"
                attempt.failures |= {name: f"{attempt.failures[name]}, {advice}" for name in names}

    async def _copy_all(self, attempt: _Attempt, batches: Sequence[Batch], budget: Budget) -> None:
        async def in_turn(own: Sequence[Batch]) -> None:
            for batch in own:  # so that each finds the disk space that is really left
                await self._copy(attempt, batch, budget)

        await run_all(map(in_turn, group_by(batches, lambda batch: batch[0].node_id).values()))

    async def _copy(self, attempt: _Attempt, batch: Batch, budget: Budget) -> None:
        for delay in (0.0, *RETRY_DELAYS):
            await asyncio.sleep(delay)
            kept = await self.controller.submit(partial(_reserve, batch))
            started_at, deadline = self.clock.now(), self.clock.monotonic() + budget.seconds
            answer = await self._ask_about(batch, _request(batch, kept, budget), budget.seconds)
            if not isinstance(answer, PyswarmError):
                now = self.clock.now()
                at = min(max(started_at, answer.get("at", now)), now)  # the node's clock may be wrong
                attempt.saved |= {v.spec.name: describe_volume(v, at, kept=kept[v.spec.name]) for v in batch}
                attempt.unsaved.update(answer.get("unsaved", ()))
                if batch in attempt.plan.databases:
                    attempt.backup = {}
                return
            is_late = self.clock.monotonic() >= deadline
            failure = f"the time limit of {budget.seconds:g} s ran out" if is_late else str(answer)
            attempt.failures |= dict.fromkeys(names_of(batch), failure)
            await self.controller.submit(partial(_discard, kept.values()))
            if is_late or not isinstance(answer, Unavailable):
                return

    async def _ask_about(
        self, batch: Batch, request: CheckpointVolumes, seconds: float
    ) -> Frozen | PyswarmError:
        cluster = await self.controller.read(lambda view: view.settings)
        for volume in (volume for volume in batch if volume.node_path):
            answer = await self.ask(volume.node_id, attach_request(volume, cluster), seconds)
            if isinstance(answer, PyswarmError):
                return answer
        return await self.ask(batch[0].node_id, request, seconds)


def _request(batch: Batch, kept: Mapping[str, str], budget: Budget) -> CheckpointVolumes:
    return CheckpointVolumes(
        copies=kept,
        hooks={volume.spec.name: freeze_hooks_of(volume.spec) for volume in batch},
        max_files=budget.files,
        max_bytes=budget.size,
        is_last_resort=budget == LAST_RESORT,
    )


def _reserve(batch: Batch, tx: Transaction) -> dict[str, str]:
    """Record the copies before they exist, so that they expire if this leader never finishes. Returns their names."""
    kept: dict[str, str] = {}
    for volume in batch:
        id, name = tx.view.new_id(), volume.spec.name
        kept[name] = kept_name(name, tx.now, id)
        record = kept_volume(id, volume, kept[name], volume.node_id, "checkpoint")
        tx.put(replace(record, is_checkpoint=True, expires_at=tx.now + UNFINISHED_LIFETIME))
    return kept


def _discard(names: Collection[str], tx: Transaction) -> None:
    for kept in filter(None, [tx.view.by_name(Volume, name) for name in names]):
        delete_volume(tx, kept)


def _discard_unfinished(stack: str, tx: Transaction) -> None:
    _discard([kept.spec.name for kept in tx.view.stack(stack).members(Volume) if is_unfinished(kept)], tx)


def _finish(attempt: _Attempt, tx: Transaction) -> Checkpoint:
    revision, plan = attempt.revision, attempt.remaining
    outdated = (v for v in plan.volumes if not _is_current(tx.view, v, attempt.saved.get(v.spec.name)))
    if accepts_gaps(revision) or not plan.obstacles:
        plan = plan.without({v.spec.name: "it was moved, replaced or removed meanwhile" for v in outdated})
    checkpoint = plan.summarize(is_accepted=accepts_gaps(revision))
    if checkpoint.volumes:
        lacking = (f"the latest writes: {cause}" for cause in sorted(attempt.unsaved))
        checkpoint = replace(checkpoint, left_out=(*checkpoint.left_out, *lacking))
        entries = [attempt.saved[name] for name in names_of(plan.volumes)]
        point = record_restore_point(
            tx.view,
            tx.put,
            revision.stack,
            "checkpoint",
            entries,
            now=tx.now,
            cause=f"before revision {revision.number}",
            omitted=(Omission(name=n, cause="not-copied") for n in sorted(plan.unsaved) if n[0] != "/"),
        )
        expires_at = tx.now + lifetime("checkpoint")
        copies = list(filter(None, (tx.view.by_name(Volume, entry.kept) for entry in entries if entry.kept)))
        for record in copies:
            tx.put(replace(record, kept_at=point.at, expires_at=expires_at))
        if not copies:  # otherwise it ends with them
            tx.put(replace(point, expires_at=expires_at))
        _expire_displaced(tx, revision.stack)
        checkpoint = replace(checkpoint, at=point.at, revision=0 if point.removed_at else point.revision)
    _discard_unfinished(revision.stack, tx)
    return checkpoint


def _is_current(view: View, volume: Volume, entry: SavedVolume | None) -> bool:
    """Return whether the entry still exists, and has an earlier state of the volume's present data."""
    current = view.get(Volume, volume.id)
    if entry is None or current is None or current.generation != volume.generation:
        return False
    return not entry.kept or view.by_name(Volume, entry.kept) is not None


def _expire_displaced(tx: Transaction, stack: str) -> None:
    for point in list_displaced(tx.view, stack):
        if point.expires_at:
            tx.delete(point)
        for kept in filter(None, [tx.view.by_name(Volume, volume.kept) for volume in point.volumes]):
            tx.put(replace(kept, expires_at=min(kept.expires_at, tx.now)))
