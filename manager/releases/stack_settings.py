"""Applies and rolls back what a deploy sets besides services: the settings of the stack's previews and volumes."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from manager.auth import privileges
from manager.auth.rbac import Access
from manager.changes import previews
from manager.changes.risks.openings import as_specs
from manager.orchestrator.volumes.replication import backup_secret
from manager.planner import Transaction
from manager.state import View
from pyswarm.api import RevisionContent
from pyswarm.backups.retention import combine_keeps
from pyswarm.docker.labels import BACKUP_LABEL
from pyswarm.objects import PreviewSettings, Volume
from pyswarm.rules.exposure import keep_protection
from pyswarm.rules.outside_changes import merged
from pyswarm.specs import VolumeSpec
from pyswarm.validation.group_settings import own_spec


def apply_previews(tx: Transaction, stack: str, settings: PreviewSettings | None) -> None:
    """Store `RevisionContent.previews`."""
    preview = tx.view.stack(stack).preview
    if settings is not None and preview is None:
        previews.configure(tx, stack, None if settings == PreviewSettings() else settings)
    elif settings and settings.domain and preview and previews.own_settings(tx.view, stack):
        previews.put(tx, replace(preview, settings=settings))


def restored_previews(
    good: RevisionContent, undone: RevisionContent, running: RevisionContent, *, automatic: bool
) -> PreviewSettings | None:
    """Return the previews' settings without the change from `good` to `undone`."""
    if good.previews is None or undone.previews is None or (present := running.previews) is None:
        return None
    settings: PreviewSettings = merged(undone.previews, good.previews, present)
    if not settings.domain:
        return PreviewSettings()
    if not automatic:
        return settings
    # Nobody has asked to open them.
    (spec,) = keep_protection(
        as_specs(present, settings.domain), list(as_specs(settings, settings.domain).values())
    )
    (kept,) = spec.domains
    return replace(
        settings,
        basic_auth=kept.passwords,
        allow=kept.allow,
        sign_in=kept.sign_in,
        tls=present.tls if kept.tls != settings.tls else settings.tls,
    )


def restored_volumes(
    view: View, good: RevisionContent, undone: RevisionContent, access: Access
) -> Iterator[VolumeSpec]:
    """Yield the existing volumes whose replica and backup settings the rollback changes."""
    undone_specs = {spec.name: spec for spec in undone.volumes}
    for old in good.volumes:
        volume = view.by_name(Volume, old.name)
        if volume is None or old.name not in undone_specs:
            continue
        present = own_spec(volume)
        earlier = merged(undone_specs[old.name], old, present)
        if (earlier.per_node, earlier.driver) != (present.per_node, present.driver):
            continue  # these say where the data is, and a rollback never changes data
        # Ending replicas or backups could cost data, so only a deploy does that.
        spec = present
        if earlier.copies >= present.copies:
            spec = replace(spec, copies=earlier.copies, every=earlier.every, failover=earlier.failover)
        if BACKUP_LABEL not in earlier.labels:
            spec = replace(
                spec, labels={key: value for key, value in spec.labels.items() if key != BACKUP_LABEL}
            )
        backup = earlier.backup
        if backup and present.backup:  # with a shorter retention, the next backup would delete older ones
            backup = replace(backup, keep=combine_keeps(backup.keep, present.backup.keep))
        with_backup = replace(spec, backup=backup, before=earlier.before, after=earlier.after)
        is_usable = (
            backup_secret(view, replace(volume, spec=earlier)) if earlier.backup else not present.backup
        )
        if is_usable and (access.everything or not privileges.of_volume(with_backup, present)):
            spec = with_backup
        if spec != present:
            yield spec
