"""Migrations of secrets."""

from collections.abc import Iterable

from manager.auth import reserved_secrets
from manager.migrations.old_state import OldState
from pyswarm.objects import Secret


def reserve_for_settings(old: OldState) -> Iterable[Secret]:
    """Before 0.6.0, a secret did not record that one of the cluster's settings uses or has used it."""
    return reserved_secrets.newly_reserved(old.view, old.view.secrets(), old.unseal)
