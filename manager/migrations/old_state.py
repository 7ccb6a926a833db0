"""What a migration is given."""

import zlib
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass

from manager.core.sealed import unpack
from manager.core.state import View
from pyswarm.api import RevisionContent
from pyswarm.errors import Fatal
from pyswarm.objects import StackRevision


@dataclass(frozen=True, slots=True, kw_only=True)
class OldState:
    view: View
    """The records, as the earlier migrations have left them."""
    seal: Callable[[bytes], bytes]
    unseal: Callable[[bytes], bytes]
    """Raises Fatal for damaged data. A migration skips such a record, so that it can finish."""
    now: float

    def content_of(self, revision: StackRevision) -> RevisionContent | None:
        """Return the revision's content, or None if that is damaged."""
        with suppress(Fatal, zlib.error):
            return unpack(self, revision.content)
        return None
