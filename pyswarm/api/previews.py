"""Messages of the Control service about previews."""

from typing import Literal

from pyswarm.objects import PreviewSettings, StackPreviews
from pyswarm.plumbing.message import Message, dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class PreviewRequest(Message):
    """Finds a stack's preview by its name, or creates it without services. Either postpones its expiry."""

    stack: str
    name: str = ""
    settings: PreviewSettings | None = None
    """Those in the preview's files. They count only if the stack's own deploy has none."""
    dry_run: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class PreviewsResponse(Message):
    stacks: tuple[StackPreviews, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class AllowInPreviewsRequest(Message):
    """Lets a stack's previews use an object that is not their own."""

    stack: str
    kind: Literal["network", "volume", "secret", "config"] = "network"
    name: str = ""
    revoke: bool = False
