"""Turns the outcome of a backup run into the volumes' status and the stacks' restore points. Does no I/O."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from manager.core.planner import Transaction
from manager.core.state import View
from manager.data.backups.dumps import DumpPlan
from manager.data.backups.runs import BackupRun, list_omitted
from manager.data.backups.steps import Part
from manager.data.restore_points.recording import describe_volume, record_restore_point
from manager.data.transfers.work import same_data
from pyswarm.errors import Unavailable
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Reason, RestorePoint, SavedVolume, Volume, VolumeBackups
from pyswarm.rules.volumes.generations import generation_of
from pyswarm.status.reasons import with_backup_failure


@dataclass(eq=False)
class Attempt:
    """What the leader knows about a run while it lasts."""

    run: BackupRun
    status: Mapping[str, VolumeBackups]
    """By a volume's id: its status if this attempt saves nothing."""
    repositories: Mapping[str, str]
    """By a volume's id."""
    dumps: Mapping[str, DumpPlan] = field(default_factory=dict[str, DumpPlan])
    """By the id of each group's first volume."""
    at: float = 0.0
    """A time before all its freezes."""
    restore_points: Sequence[RestorePoint] = ()
    """The pending restore points. A shared volume may bring several stacks into one run."""

    def dumps_of(self, part: Part) -> DumpPlan:
        plans = [self.dumps[volume.id] for volume in part.volumes if volume.id in self.dumps]
        return DumpPlan(
            [dump for plan in plans for dump in plan.dumps], [o for p in plans for o in p.obstacles]
        )

    def is_pointless(self, parts: Iterable[Part]) -> bool:
        """Return whether all that was due has failed. Its retries must not displace the other volumes' backups."""
        due = [part for part in parts if any(volume.id in self.run.due for volume in part.volumes)]
        return bool(due) and all(part.error for part in due) and not self.run.is_requested

    def begin_points(self, tx: Transaction) -> list[RestorePoint]:
        """Record the stacks' code just before the freeze, because a deploy may follow during the upload."""
        cause = "requested" if self.run.is_requested else "scheduled"
        points: list[RestorePoint] = []
        for stack in sorted(set(filter(None, map(stack_of, self.run.volumes)))):
            for point in tx.view.stack(stack).restore_points:
                if point.kind == "backup" and point.is_pending:  # its run was interrupted
                    tx.delete(point)
            points.append(
                record_restore_point(
                    tx.view, tx.put, stack, "backup", (), now=tx.now, cause=cause, is_pending=True
                )
            )
        return points

    def record(self, tx: Transaction, failures: Mapping[Part, Reason | None]) -> None:
        """Store the outcome of each part. One transaction has it all, so that a backup of the state does too."""
        for part, failure in failures.items():
            for volume in self._with_outcome(part):
                current = tx.view.get(Volume, volume.id)
                if current is not None and same_data(current, volume):
                    tx.put(_with_status(current, volume.backups, failure))
        for pending in filter(None, [tx.view.get(RestorePoint, point.id) for point in self.restore_points]):
            point = self._complete(tx.view, pending, failures)
            if point.volumes:
                tx.put(point)
            else:
                tx.delete(pending)

    def _with_outcome(self, part: Part) -> list[Volume]:
        if not part.is_saved:
            is_interrupted = isinstance(part.error, Unavailable)
            count = 1 + max(volume.backups.interruptions for volume in part.volumes) if is_interrupted else 0
            return [replace(v, backups=replace(self.status[v.id], interruptions=count)) for v in part.volumes]
        return [
            replace(
                volume,
                backups=replace(
                    self.status[volume.id],
                    at=self.at,
                    snapshot=snapshot,
                    interruptions=0,
                    freeze=part.report["freeze"],
                    destination=self.repositories[volume.id],
                    generation=generation_of(volume).id,
                    has_no_predecessor=volume.backups.has_no_predecessor
                    or volume.spec.name in part.report.get("without_predecessor", ()),
                ),
            )
            for volume, snapshot in zip(part.volumes, part.report["snapshots"], strict=True)
        ]

    def _complete(self, view: View, pending: RestorePoint, parts: Iterable[Part]) -> RestorePoint:
        entries: list[SavedVolume] = []
        at = 0.0
        for part in (part for part in parts if part.is_saved):
            # The order is certain, and the nodes' clocks are not.
            at = max(at, part.report.get("at", self.at))
            own = (volume for volume in self._with_outcome(part) if stack_of(volume) == pending.stack)
            entries += (describe_volume(volume, at, snapshot=volume.backups.snapshot) for volume in own)
        omitted = list_omitted(view, pending.stack, self.run, (entry.name for entry in entries))
        return replace(
            pending,
            at=entries[0].at if entries else pending.at,
            volumes=tuple(sorted(entries, key=lambda entry: entry.name)),
            omitted=(*omitted, *pending.omitted),
            is_pending=False,
        )


def _with_status(volume: Volume, status: VolumeBackups, failure: Reason | None) -> Volume:
    # Requests that arrived during the backup, including a takeover, are for the next one.
    stored = volume.backups
    backups = replace(
        status,
        asked=stored.asked,
        series=stored.series or status.series,
        new_repository=stored.new_repository and stored.asked > status.tried,
    )
    return replace(volume, backups=with_backup_failure(backups, failure, status.tried))
