"""Takes a checkpoint: a restore point of a stack whose data is copied into kept volumes on the same nodes."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial

from manager.core.controller import Controller
from manager.core.planner import Transaction
from manager.data.restore_points.checkpoint_plan import CheckpointPlan, list_displaced, plan_checkpoint
from manager.data.restore_points.recording import describe_volume, record_restore_point
from manager.data.restore_points.removal import delete_volume
from manager.data.transfers.transfer import freeze_hooks_of
from manager.mounts.volume_generations import kept_volume
from pyswarm.api.node_commands import CheckpointVolumes, Nothing
from pyswarm.errors import NoSpace, PyswarmError
from pyswarm.objects import Checkpoint, Omission, Volume
from pyswarm.plumbing.clock import Clock
from pyswarm.rules.volumes.kept_data import kept_name, lifetime


@dataclass(frozen=True, slots=True, kw_only=True)
class Budget:
    seconds: float
    """For all batches together."""
    files: int
    size: int
    """The most files and bytes of one batch."""


DATABASES = Budget(seconds=60.0, files=200_000, size=4 * 10**9)
FILES = Budget(seconds=15.0, files=20_000, size=10**9)
SURVEY_TIME = 3.0
UNFINISHED_LIFETIME = 300.0
"""Seconds after which the copies of an interrupted checkpoint are deleted."""

Ask = Callable[[str, CheckpointVolumes, float], Awaitable[Nothing | PyswarmError]]
"""Sends a request to a node, and waits at most that many seconds for its result or error."""


@dataclass(frozen=True, slots=True)
class _Attempt:
    stack: str
    plan: CheckpointPlan
    kept: Mapping[str, str]
    """The name of each volume's copy."""


@dataclass(frozen=True, slots=True)
class Checkpoints:
    controller: Controller
    clock: Clock
    ask: Ask

    async def survey(self, stack: str) -> Checkpoint:
        """Return the plan without the volumes that their nodes find too costly. A slow node is not waited for."""
        plan = await self.controller.read(lambda view: plan_checkpoint(view, stack))
        refusals: dict[str, str] = {}

        async def survey(batch: Sequence[Volume], budget: Budget) -> None:
            request = replace(_request(batch, dict.fromkeys(_names(batch), ""), budget), dry_run=True)
            answer = await self.ask(batch[0].node_id, request, SURVEY_TIME)
            if isinstance(answer, NoSpace):
                refusals.update(dict.fromkeys(_names(batch), str(answer)))

        await asyncio.gather(
            *(survey(batch, DATABASES) for batch in plan.databases),
            *(survey(batch, FILES) for batch in plan.files),
        )
        return plan.without(refusals).summarize()

    async def take(self, stack: str, cause: str) -> Checkpoint:
        """Copy the stack's data, record the restore point with the code that runs, and return the outcome.

        This takes at most the two budgets' time. Files follow the databases, which may refer to them."""
        attempt = await self.controller.submit(partial(_begin, stack))
        if attempt.plan.obstacle:
            return attempt.plan.summarize()
        times: dict[str, float] = {}
        failures: dict[str, str] = {}

        async def copy(batch: Sequence[Volume], budget: Budget, deadline: float) -> None:
            remaining = max(0.0, deadline - self.clock.monotonic())
            answer = await self.ask(batch[0].node_id, _request(batch, attempt.kept, budget), remaining)
            if not isinstance(answer, PyswarmError):
                times.update(dict.fromkeys(_names(batch), self.clock.now()))
            else:
                is_late = self.clock.monotonic() >= deadline
                failure = f"the time limit of {budget.seconds:g} s ran out" if is_late else str(answer)
                failures.update(dict.fromkeys(_names(batch), failure))

        deadline = self.clock.monotonic() + DATABASES.seconds
        await asyncio.gather(*(copy(batch, DATABASES, deadline) for batch in attempt.plan.databases))
        if not failures:
            deadline = self.clock.monotonic() + FILES.seconds
            # One at a time, so that each finds the disk space that is really left.
            for batch in attempt.plan.files:
                await copy(batch, FILES, deadline)
        return await self.controller.submit(partial(_finish, attempt, cause, times, failures))


def _names(batch: Sequence[Volume]) -> list[str]:
    return [volume.spec.name for volume in batch]


def _request(batch: Sequence[Volume], kept: Mapping[str, str], budget: Budget) -> CheckpointVolumes:
    return CheckpointVolumes(
        copies={name: kept[name] for name in _names(batch)},
        hooks={volume.spec.name: freeze_hooks_of(volume.spec) for volume in batch},
        max_files=budget.files,
        max_bytes=budget.size,
    )


def _begin(stack: str, tx: Transaction) -> _Attempt:
    """Record the copies before they exist, so that they expire if this leader never finishes."""
    plan, kept = plan_checkpoint(tx.view, stack), dict[str, str]()
    for volume in plan.volumes:
        id, name = tx.view.new_id(), volume.spec.name
        kept[name] = kept_name(name, tx.now, id)
        record = kept_volume(id, volume, kept[name], volume.node_id, "checkpoint")
        tx.put(replace(record, is_checkpoint=True, expires_at=tx.now + UNFINISHED_LIFETIME))
    return _Attempt(stack, plan, kept)


def _finish(
    attempt: _Attempt, cause: str, times: Mapping[str, float], refusals: Mapping[str, str], tx: Transaction
) -> Checkpoint:
    view, plan, failures = tx.view, attempt.plan, dict(refusals)
    copies = {name: record for name, kept in attempt.kept.items() if (record := view.by_name(Volume, kept))}
    for volume in plan.volumes:
        current = view.get(Volume, volume.id)
        if current is None or current.generation != volume.generation or volume.spec.name not in copies:
            failures.setdefault(volume.spec.name, "it was moved, replaced or removed meanwhile")
    plan = plan.without(failures)
    for name in sorted(copies.keys() - set(_names(plan.volumes))):
        delete_volume(tx, copies.pop(name))
    if plan.obstacle:
        return plan.summarize()
    point = record_restore_point(
        view,
        tx.put,
        attempt.stack,
        "checkpoint",
        [describe_volume(v, times[v.spec.name], kept=attempt.kept[v.spec.name]) for v in plan.volumes],
        now=tx.now,
        cause=cause,
        omitted=(Omission(name=name, cause="not-copied") for name in sorted(plan.left_out)),
    )
    for record in copies.values():
        tx.put(replace(record, kept_at=point.at, expires_at=tx.now + lifetime("checkpoint")))
    _expire_displaced(tx, attempt.stack)
    return replace(plan.summarize(), at=point.at)


def _expire_displaced(tx: Transaction, stack: str) -> None:
    for point in list_displaced(tx.view, stack):
        for kept in filter(None, [tx.view.by_name(Volume, volume.kept) for volume in point.volumes]):
            tx.put(replace(kept, expires_at=min(kept.expires_at, tx.now)))
