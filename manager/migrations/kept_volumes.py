"""Migrations of kept volumes."""

from collections.abc import Iterator
from dataclasses import replace

from manager.migrations.old_state import OldState
from pyswarm.docker.labels import KEPT_CAUSE, KEPT_OF
from pyswarm.objects import Volume

LIFETIME = 30 * 86400.0
"""Longer than that of new kept volumes, because these were made with the promise that they stay."""
_SWAP_TIME = 60.0


def add_expiries(old: OldState) -> Iterator[Volume]:
    """Let those kept volumes expire, counted from now, that provably have what a restore or a copy replaced.

    Such a record was made on the home node just before the replacement ended. A former home node's data has the
    time of a replacement itself, and a replica cannot be told from the home node's data."""
    for kept in old.view.volumes():
        original = old.view.by_name(Volume, kept.spec.labels.get(KEPT_OF, ""))
        if original is None or kept.expires_at or not kept.kept_at:
            continue
        has_one_copy = original.spec.copies <= 1 and not original.copies and not original.replaced_copies
        was_swapped = any(0 <= at - kept.meta.created_at <= _SWAP_TIME for at in original.replaced_at)
        is_from_home = kept.node_id == original.node_id and kept.kept_at not in original.replaced_at
        if has_one_copy and was_swapped and is_from_home:
            yield replace(kept, expires_at=old.now + LIFETIME)


def make_restore_points(old: OldState) -> Iterator[Volume]:
    """Give each kept volume a time, a cause and an expiry. 0.10.0 gave no expiry to what a failover had left."""
    for kept in old.view.volumes():
        if KEPT_OF in kept.spec.labels and KEPT_CAUSE not in kept.spec.labels and not kept.uses:
            cause = "checkpoint" if kept.is_checkpoint else "replaced" if kept.expires_at else "failover"
            yield replace(
                kept,
                spec=replace(kept.spec, labels={**kept.spec.labels, KEPT_CAUSE: cause}),
                kept_at=kept.kept_at if kept.is_checkpoint else kept.kept_at or kept.meta.created_at,
                expires_at=kept.expires_at or old.now + LIFETIME,
            )
