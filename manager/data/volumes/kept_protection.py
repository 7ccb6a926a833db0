"""Keeps the replicas and backups that a volume's new spec leaves out. Does no I/O."""

from dataclasses import replace

from pyswarm.docker.labels import BACKUP_LABEL
from pyswarm.objects import Reason, Volume
from pyswarm.rules.backups.retention import describe_keep
from pyswarm.rules.volumes.backup_rules import NO_OVERRIDES, backup_settings, exclusion
from pyswarm.rules.volumes.group_settings import own_spec
from pyswarm.rules.volumes.volume_owners import display_name
from pyswarm.specs import BACKUP_KEYS, BackupSpec, ClusterSpec, VolumeSpec
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason

Kept = dict[str, str]
"""For each protection that stays, as a user calls it: the value that ends it."""
_ENDINGS = {
    "every": ("backup schedule", "`every: 0s` under `backup`"),
    "point_in_time": ("point-in-time recovery", "`point_in_time: false` under `backup`"),
}


def keep_volume_protection(
    volume: Volume, wanted: VolumeSpec, cluster: ClusterSpec, *, group_copies: int = 0
) -> tuple[VolumeSpec, list[Reason]]:
    """Return `wanted` with the volume's protection that it does not end explicitly, and a notice about that.

    `group_copies` is the number of copies that `wanted` would take from its consistency group."""
    live, spec, kept = own_spec(volume), wanted, Kept()
    # Such a volume can have no protection. The table of risks refuses the loss.
    if wanted.per_node or wanted.driver.options.keys() & {"type", "device"}:
        return wanted, []
    if not wanted.copies and live.copies > max(1, group_copies):
        spec = replace(spec, copies=live.copies, every=wanted.every or live.every)
        kept["replicas"] = "`copies: 1`"
    if spec.copies > 1 and live.failover and not wanted.failover and "failover" not in wanted.ended:
        spec = replace(spec, failover=live.failover)
        if wanted.copies:  # otherwise `copies: 1` ends both
            kept["`failover`"] = "`failover: false`"
    is_opted_out = wanted.labels.get(BACKUP_LABEL) == "false"
    if not (is_opted_out and wanted.backup is None):
        spec = replace(spec, backup=_keep_backup(volume, wanted, cluster, kept))
    is_copied = spec.copies > 1 or group_copies > 1 or not is_opted_out
    if live.before and not wanted.before and "before" not in wanted.ended and is_copied:
        spec = replace(spec, before=live.before, after=wanted.after or live.after)
        kept["`before` command"] = "`before: []`"
    endings = [(" and ".join(kept), f"write {' and '.join(kept.values())}")] if kept else []
    if is_opted_out and _has_opted_in(volume):
        spec = replace(spec, labels={**spec.labels, BACKUP_LABEL: live.labels[BACKUP_LABEL]})
        endings.append(
            ("backups", f"run `pyswarm volume update --label-add {BACKUP_LABEL}=false {live.name}`")
        )
    subject = f"volume {display_name(volume)}"
    return spec, [
        reason(Code.PROTECTION_KEPT, subject=subject, kept=what, ending=how) for what, how in endings
    ]


def _keep_backup(volume: Volume, wanted: VolumeSpec, cluster: ClusterSpec, kept: Kept) -> BackupSpec | None:
    live, backup = volume.spec.backup, wanted.backup
    if backup is None:
        if live is None or "backup" in wanted.ended:
            return None
        kept["own backups"] = "`backup: false` (or `true` for the cluster's)"
        return live
    own, current = live or NO_OVERRIDES, backup_settings(volume, cluster)
    if own.to and not backup.to:
        backup = replace(backup, to=own.to, secret=own.secret)
        kept["backup destination"] = "`backup: true` for one deploy"
    for key, (name, ending) in _ENDINGS.items():
        if current and getattr(current, key) and not getattr(backup, key) and key not in wanted.ended:
            backup = _with_key_of(own, key, backup)
            if key not in own.inherited:
                kept[name] = ending
    # In 0.10.0, leaving out `keep` kept all backups. The cluster's `keep` must not begin to delete those.
    if "keep" in backup.inherited and "keep" not in own.inherited:
        backup = _with_key_of(own, "keep", backup)
        kept[f"retention ({describe_keep(own.keep)})"] = "another `keep` under `backup`"
    if live and backup.keep:  # without any period, all backups are kept
        for period in sorted(live.keep.keys() - {*backup.keep, *wanted.ended}):
            backup = replace(backup, keep={**backup.keep, period: live.keep[period]})
            kept[f"`{period}` backups"] = f"`{period}: 0` under `keep`"
    return backup


def _with_key_of(source: BackupSpec, key: str, backup: BackupSpec) -> BackupSpec:
    """Return `backup` with the value that `source` has for this key, or inheriting it if `source` does."""
    inherited = tuple(name for name in BACKUP_KEYS if name in (source if name == key else backup).inherited)
    return replace(backup, inherited=inherited, **{key: getattr(source, key)})


def _has_opted_in(volume: Volume) -> bool:
    """Return whether `volume update` has overruled `backup: false`. Files that still say so ask for nothing new."""
    return BACKUP_LABEL in volume.spec.labels and volume.spec.backup is None and exclusion(volume) is None
