"""Migrations of secrets."""

from __future__ import annotations

from collections.abc import Iterable

from manager.auth import reserved_secrets
from manager.state import View
from manager.store.etcd import Seal
from pyswarm.objects import Secret


def reserve_for_settings(view: View, seal: Seal) -> Iterable[Secret]:
    """Before 0.6.0, a secret did not record that one of the cluster's settings uses or has used it."""
    return reserved_secrets.newly_reserved(view, view.secrets(), seal.open)
