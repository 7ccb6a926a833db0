"""What a migration is given."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from manager.core.state import View


@dataclass(frozen=True, slots=True, kw_only=True)
class OldState:
    view: View
    """The records, as the earlier migrations have left them."""
    seal: Callable[[bytes], bytes]
    unseal: Callable[[bytes], bytes]
    """Raises Fatal for damaged data. A migration skips such a record, or no manager could lead."""
    now: float
