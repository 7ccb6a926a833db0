"""Applies and rolls back what a deploy sets besides services: the settings of the stack's previews and volumes."""

from dataclasses import replace

from manager.auth import privileges
from manager.auth.rbac import Access
from manager.core.planner import Transaction
from manager.core.state import View
from manager.data.volumes.kept_protection import keep_volume_protection
from manager.domains.openings import as_specs
from manager.secrets.backup_secrets import backup_secret
from manager.stacks import previews
from pyswarm.api import RevisionContent
from pyswarm.docker.labels import BACKUP_LABEL
from pyswarm.objects import PreviewSettings, Reason, Volume
from pyswarm.rules.backups.retention import combine_keeps
from pyswarm.rules.domains.exposure import keep_in_rollback
from pyswarm.rules.domains.private_domains import describe_kept_preview_guards
from pyswarm.rules.stacks.outside_changes import merged
from pyswarm.rules.volumes.backup_rules import backup_settings
from pyswarm.rules.volumes.group_settings import own_spec
from pyswarm.specs import ServiceSpec, VolumeSpec


def apply_previews(tx: Transaction, stack: str, settings: PreviewSettings | None) -> None:
    """Store `RevisionContent.previews`."""
    preview = tx.view.stack(stack).preview
    if settings is not None and preview is None:
        previews.configure(tx, stack, None if settings == PreviewSettings() else settings)
    elif settings and settings.domain and preview and previews.own_settings(tx.view, stack):
        previews.put(tx, replace(preview, settings=settings))


def restored_previews(
    good: RevisionContent, undone: RevisionContent, running: RevisionContent
) -> tuple[PreviewSettings | None, list[Reason]]:
    """Return the previews' settings without the change from `good` to `undone`, and notices about guards that stay."""
    if good.previews is None or undone.previews is None or (present := running.previews) is None:
        return None, []
    settings: PreviewSettings = merged(undone.previews, good.previews, present)
    if not settings.domain:
        return PreviewSettings(), []
    (spec,) = keep_in_rollback(as_specs(present, settings.domain), [ServiceSpec(domains=(settings.route,))])
    kept = settings.with_guards(spec.domains[0])
    return kept, describe_kept_preview_guards(settings, kept)


def restored_volumes(
    view: View, good: RevisionContent, undone: RevisionContent, access: Access
) -> tuple[list[VolumeSpec], list[Reason]]:
    """Return the existing volumes whose replica and backup settings the rollback changes, and notices about the
    protection that stays."""
    undone_specs = {spec.name: spec for spec in undone.volumes}
    specs: list[VolumeSpec] = []
    notices: list[Reason] = []
    for old in good.volumes:
        volume = view.by_name(Volume, old.name)
        if volume is None or old.name not in undone_specs:
            continue
        present = own_spec(volume)
        earlier = merged(undone_specs[old.name], old, present)
        if (earlier.per_node, earlier.driver) != (present.per_node, present.driver):
            continue  # these say where the data is, and a rollback never changes data
        # Ending replicas or backups could cost data, so only a deploy does that: here `copies: 1` is no request.
        wanted = replace(earlier, copies=earlier.copies if earlier.copies > 1 else 0, labels=present.labels)
        completed, kept = keep_volume_protection(volume, wanted, view.settings)
        earlier, spec = (
            replace(completed, labels=earlier.labels, copies=completed.copies or earlier.copies),
            present,
        )
        notices += kept
        if earlier.copies >= present.copies:
            spec = replace(spec, copies=earlier.copies, every=earlier.every, failover=earlier.failover)
        if BACKUP_LABEL not in earlier.labels:
            spec = replace(
                spec, labels={key: value for key, value in spec.labels.items() if key != BACKUP_LABEL}
            )
        backup, current = earlier.backup, backup_settings(volume, view.settings)
        # With a shorter retention, the next backup would delete older ones.
        if backup and present.backup and current and "keep" not in backup.inherited:
            backup = replace(backup, keep=combine_keeps(backup.keep, current.keep))
        with_backup = replace(spec, backup=backup, before=earlier.before, after=earlier.after)
        is_usable = not earlier.own_destination or backup_secret(view, replace(volume, spec=earlier))
        if is_usable and (access.everything or not privileges.of_volume(with_backup, present)):
            spec = with_backup
        if spec != present:
            specs.append(spec)
    return specs, notices
