"""Decides which volumes are backed up in one run, in which order, and which of them in one freeze. Does no I/O.

Files must never be older than the database that refers to them. So a stack's volumes are due together, and its
databases are frozen first."""

import math
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from manager.core.state import View
from manager.data.replicas.replication import (
    STARTUP_POLL,
    backups_due,
    groups_to_back_up,
    is_starting,
    is_untried,
)
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Omission, Volume
from pyswarm.plumbing.grouping import group_by
from pyswarm.rules.data.contents import holds_database
from pyswarm.rules.data.engines import REDIS, VALKEY
from pyswarm.rules.stacks.revisions import in_progress
from pyswarm.rules.volumes.backup_rules import backup_settings, exclusion
from pyswarm.rules.volumes.changed_files import holds_unchanged_file
from pyswarm.rules.volumes.directories import has_stand_in
from pyswarm.rules.volumes.generations import generation_of
from pyswarm.status.reasons import backup_failure

SHORT_FREEZE = 1.0
"""Seconds up to which several groups on a node share one freeze. No database waits for a scan of many files."""
DEPLOY_WAIT = 300.0
"""Seconds for which a deploy delays a scheduled backup, which would otherwise get a half-migrated database."""

Group = Sequence[Volume]


@dataclass(frozen=True, slots=True)
class BackupRun:
    """The consistency groups that are backed up together, in the order in which they are frozen."""

    groups: Sequence[Group]
    due: frozenset[str]
    """The ids of the volumes whose groups are due themselves. The others only join them."""

    @property
    def volumes(self) -> list[Volume]:
        return [volume for group in self.groups for volume in group]

    @property
    def nodes(self) -> set[str]:
        return {group[0].node_id for group in self.groups}

    @property
    def is_requested(self) -> bool:
        return _is_requested(self.volumes)


def plan_runs(view: View, now: float) -> tuple[list[BackupRun], float]:
    """Return the runs to start now, and the Unix time at which to look again."""
    due, soonest = backups_due(view, now)
    ready = list(groups_to_back_up(view)) if due else []
    runs: list[BackupRun] = []
    # A group outside stacks runs alone.
    for groups in group_by(due, lambda group: min(map(stack_of, group)) or group[0].id).values():
        volumes = [volume for group in groups for volume in group]
        stacks = set(filter(None, map(stack_of, volumes)))
        if not _is_requested(volumes) and any(_is_deploying(view, stack, now) for stack in stacks):
            soonest = min(soonest, now + STARTUP_POLL)
            continue
        ids = frozenset(volume.id for volume in volumes)
        others = (g for g in ready if g[0].id not in ids and not stacks.isdisjoint(map(stack_of, g)))
        joining = [group for group in others if _joins(view, group, volumes)]
        runs.append(BackupRun(_in_freeze_order([*groups, *joining]), ids))
    return runs, soonest


def _is_requested(volumes: Iterable[Volume]) -> bool:
    return any(volume.backups.asked > volume.backups.tried for volume in volumes)


def _is_deploying(view: View, stack: str, now: float) -> bool:
    return any(
        in_progress(last) and now < last.started_at + DEPLOY_WAIT for last in view.revisions(stack)[-1:]
    )


def _joins(view: View, group: Group, due: Sequence[Volume]) -> bool:
    """Return whether a group that is not due itself is backed up with these volumes of its stack."""
    if any(_is_new(volume) and is_starting(view, volume) for volume in group):
        return False
    if _is_requested(due):
        return True
    # A dump or a pruning that keeps failing is retried often, and must not take the whole stack along.
    causes = [v for v in due if not (backup_failure(v.backups) and v.backups.at >= v.backups.tried)]
    # A rarer schedule is kept: an hourly database does not make large files hourly.
    return any(_interval(view, group) <= _interval(view, [volume]) < math.inf for volume in causes)


def _is_new(volume: Volume) -> bool:
    """Return whether its service may still have to create its first files."""
    began_empty = generation_of(volume).origin in ("first", "empty")
    return began_empty and (not volume.backups.tried or is_untried(volume))


def _interval(view: View, volumes: Iterable[Volume]) -> float:
    settings = (backup_settings(volume, view.settings) for volume in volumes)
    return min((backup.every for backup in settings if backup and backup.every), default=math.inf)


def _in_freeze_order(groups: Sequence[Group]) -> list[Group]:
    """Return the databases, then the groups with both a database and files, then the files."""
    database_nodes = {volume.node_id for group in groups for volume in group if _has_database(volume)}

    def rank(group: Group) -> tuple[bool, bool, bool, str, str]:
        databases, home = list(map(_has_database, group)), group[0].node_id
        # Files beside a database come next to it, so that they can share its freeze.
        return not any(databases), not all(databases), home not in database_nodes, home, group[0].spec.name

    return sorted(groups, key=rank)


def _has_database(volume: Volume) -> bool:
    return holds_database(volume.contents)


def merge_freezes(view: View, groups: Sequence[Group]) -> list[Group]:
    """Return the volumes of each freeze, in order. Neighbours share one if their last freezes were short."""
    merged: list[Group] = []
    for group in groups:
        if merged and _can_share_freeze(view, [*merged[-1], *group]):
            merged[-1] = [*merged[-1], *group]
        else:
            merged.append(group)
    return merged


def _can_share_freeze(view: View, volumes: Sequence[Volume]) -> bool:
    engines = {content.database.engine for v in volumes for content in v.contents if content.database}
    if engines & {REDIS.name, VALKEY.name}:  # its data is as old as its save, which precedes the freeze
        return False
    # The volumes of one freeze fail together and are pruned alike.
    settings = [backup_settings(volume, view.settings) for volume in volumes]
    is_alike = all(v.node_id == volumes[0].node_id for v in volumes) and all(
        s == settings[0] for s in settings
    )
    if not is_alike or any(backup_failure(v.backups) or not v.backups.freeze for v in volumes):
        return False
    # Volumes that were frozen together have the same figure.
    return sum({volume.backups.freeze for volume in volumes}) <= SHORT_FREEZE


def list_uncovered(view: View, stack: str) -> list[Omission]:
    """Return the stack's volumes that hold data and have no backups."""
    return [
        Omission(name=volume.node_path or volume.spec.name, cause="not-backed-up")
        for volume in _list_data_volumes(view, stack)
        if backup_settings(volume, view.settings) is None and not has_stand_in(volume, view.directories())
    ]


def list_omitted(view: View, stack: str, run: BackupRun, saved: Iterable[str]) -> list[Omission]:
    """Return the stack's volumes whose names are not among those `saved` by a run."""
    omitted, names, attempted = list_uncovered(view, stack), set(saved), {volume.id for volume in run.volumes}
    for volume in _list_data_volumes(view, stack):
        if volume.spec.name not in names and backup_settings(volume, view.settings) and volume.node_id:
            is_rarer = _interval(view, [volume]) > max(_interval(view, [other]) for other in run.volumes)
            was_skipped = is_rarer and not run.is_requested and volume.id not in attempted
            omitted.append(
                Omission(name=volume.spec.name, cause="other-schedule" if was_skipped else "failed")
            )
    return omitted


def _list_data_volumes(view: View, stack: str) -> list[Volume]:
    volumes = sorted(view.stack(stack).members(Volume), key=lambda volume: volume.spec.name)
    return [
        v
        for v in volumes
        if not (v.is_scratch or exclusion(v) in ("kept", "unused") or holds_unchanged_file(v))
    ]
