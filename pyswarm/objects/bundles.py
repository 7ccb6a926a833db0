"""The stored form of the project files that deploys ship. See `manager.bundles`."""

from dataclasses import field

from pyswarm.objects.meta import Meta
from pyswarm.plumbing.message import Message, dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class ChunkSummary(Message):
    """What a chunk counts towards the limits."""

    id: str
    entries: int = 0
    size: int = 0
    stored: int = 0
    """The compressed size, or 0 while the chunk is not in the store."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StoredBundle(Message):
    """A bundle's manifest, and the progress of its upload."""

    id: str
    meta: Meta = field(default_factory=Meta)
    stack: str = ""
    chunks: tuple[ChunkSummary, ...] = ()
    reserved_until: float = 0.0
    """Until when the bundle is kept for the deploy that uploads it."""
    uploader_id: str = ""
    """The operator whose share of the store the bundle counts towards, or "" for an administrator."""

    def chunk_key(self, chunk_id: str) -> str:
        """Return the id of a chunk's `StoredChunk`. Only bundles of the same stack share chunks."""
        return f"{self.stack.encode().hex()}-{chunk_id}"


@dataclass(frozen=True, slots=True, kw_only=True)
class StoredChunk(Message):
    """A chunk's encrypted data. A listing or watch of all kinds leaves these objects out."""

    id: str
    meta: Meta = field(default_factory=Meta)
    data: bytes = b""
