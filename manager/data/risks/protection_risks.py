"""Finds the changes that end replicas or backups, or shorten the retention of backups.

A setting that a change only leaves out stays (`manager.data.volumes.kept_protection`). So protection ends here by an
explicit value, or by a side effect, whose warning says how to keep it."""

from collections.abc import Iterator

from manager.core.staged import Staged
from manager.data.volumes.groups import staged_group, with_memberships
from pyswarm.docker import human
from pyswarm.objects import Cluster, Reason, Service, Volume
from pyswarm.rules.backups.retention import STATE_KEEP, Keep, describe_keep, is_shortened
from pyswarm.rules.volumes.backup_rules import backup_settings, data_settings, exclusion
from pyswarm.rules.volumes.group_settings import follow
from pyswarm.rules.volumes.volume_owners import display_name
from pyswarm.rules.volumes.volume_titles import mention_name
from pyswarm.specs import BackupSpec
from pyswarm.status.phrases import phrase
from pyswarm.status.risks import RiskCode, new_risk


def find_ended_replicas(staged: Staged) -> Iterator[Reason]:
    regrouped = [(follower, follower) for follower in _find_followers_of_updated_services(staged)]
    for before, declared in (*_list_reconfigured(staged), *regrouped):
        if before.spec.copies <= 1:
            continue
        after = follow(declared, staged_group(staged.view, declared))
        name, shown = after.spec.name, display_name(after)
        if after.spec.copies <= 1:
            text = (
                f"volume {shown} is no longer replicated, so no other node can take over with its recent data"
            )
            source = staged.view.by_name(Volume, before.settings_from)
            if after.spec.copies == 0 and source and source.spec.failover:
                advice = "Give it `copies: 2` to keep a replica"
                text = phrase("{}. It took its settings from {}. {}", text, mention_name(source), advice)
            yield new_risk(RiskCode.REPLICAS_END, text, volume=name)
        elif before.spec.failover and not after.spec.failover:
            text = f"volume {shown} no longer fails over, so its services wait while its node is down"
            yield new_risk(RiskCode.FAILOVER_ENDS, text, volume=name)


def _find_followers_of_updated_services(staged: Staged) -> Iterator[Volume]:
    """Yield the volumes that stay in use, but may lose the volume from which they take their settings."""
    for _, service in staged.updated(Service):
        for volume in filter(staged.tx.sees, staged.view.volumes_with_membership(service.spec.name)):
            if volume.settings_from and with_memberships(staged.view, volume).memberships:
                yield volume


def find_reduced_volume_backups(staged: Staged) -> Iterator[Reason]:
    cluster = staged.view.settings
    for before, after in _list_reconfigured(staged):
        name, title = after.spec.name, f"volume {display_name(after)}"
        old, new = backup_settings(before, cluster), backup_settings(after, cluster)
        if old and not new and exclusion(after) not in (None, "opted-out"):
            text = (
                f"{title} is no longer backed up, because `per_node` or a `type` or `device` option rules that "
                "out. Remove that to keep its backups"
            )
            yield new_risk(RiskCode.BACKUPS_END, text, volume=name)
            continue
        yield from _compare_backups(old, new, title, volume=name)
        if old and new and before.spec.before and not after.spec.before:
            text = f"{title} loses its `before` command, so its next backups may hold an outdated dump"
            yield new_risk(RiskCode.BACKUP_HOOK_REMOVED, text, volume=name)


def find_reduced_cluster_backups(staged: Staged) -> Iterator[Reason]:
    for before, after in staged.updated(Cluster):
        for volume in staged.view.volumes():
            if (
                volume.spec.own_destination and volume.backups.snapshot
            ):  # it may follow the cluster's schedule
                old, new = (backup_settings(volume, cluster.spec) for cluster in (before, after))
                yield from _compare_backups(
                    old, new, f"volume {display_name(volume)}", volume=volume.spec.name
                )
        old, new = before.spec.backup, after.spec.backup
        if old is None or not old.to:
            continue
        if new is None or not new.to:
            text = "the cluster is no longer backed up, except for volumes with their own destination"
            yield new_risk(RiskCode.BACKUPS_END, text, part="all")
            continue
        yield from _compare_keeps(
            old.keep or STATE_KEEP, new.keep or STATE_KEEP, "the cluster's state", part="state"
        )
        yield from _compare_backups(
            data_settings(before.spec), data_settings(after.spec), "the cluster's data", part="data"
        )


def _compare_backups(
    old: BackupSpec | None, new: BackupSpec | None, title: str, **subject: str
) -> Iterator[Reason]:
    if old is None:
        return
    if new is None:
        yield new_risk(RiskCode.BACKUPS_END, f"{title} is no longer backed up", **subject)
        return
    if old.every and not new.every:
        yield new_risk(RiskCode.BACKUP_SCHEDULE_ENDS, f"{title} is now backed up only on request", **subject)
    yield from _compare_keeps(old.keep, new.keep, title, **subject)
    if new.point_in_time < old.point_in_time:
        text = f"{title} can no longer be restored to the second"
        if new.point_in_time:
            text += f" further back than {human.duration(new.point_in_time).lower()}"
        yield new_risk(
            RiskCode.RETENTION_SHORTENED, text, point_in_time=f"{new.point_in_time:.0f}", **subject
        )


def _compare_keeps(old: Keep, new: Keep, title: str, **subject: str) -> Iterator[Reason]:
    if is_shortened(old, new):
        text = (
            f"the retention of {title} goes from {describe_keep(old)} to {describe_keep(new)}, so the next backup "
            "may delete older ones for good"
        )
        yield new_risk(RiskCode.RETENTION_SHORTENED, text, keep=describe_keep(new), **subject)


def _list_reconfigured(staged: Staged) -> list[tuple[Volume, Volume]]:
    """Return the volumes whose settings change, except those that have neither data nor backups to lose."""
    return [
        (before, after)
        for before, after in staged.updated(Volume)
        if before.spec != after.spec and (before.node_id or before.backups.snapshot) and staged.tx.sees(after)
    ]
