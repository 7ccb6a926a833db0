"""Messages that carry bundles of project files from clients to the managers, and on to the agents."""

from pyswarm.objects import ChunkSummary
from pyswarm.plumbing.message import Message, dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class BundleChunk(Message):
    id: str
    data: bytes = b""


@dataclass(frozen=True, slots=True, kw_only=True)
class UploadBundleRequest(Message):
    """Reserves a bundle for a deploy, and stores some of its chunks. It can safely be repeated."""

    stack: str
    manifest: tuple[str, ...] = ()
    chunks: tuple[BundleChunk, ...] = ()
    dry_run: bool = False
    """Only report which chunks are stored."""


@dataclass(frozen=True, slots=True, kw_only=True)
class UploadBundleResponse(Message):
    chunks: tuple[ChunkSummary, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class FetchBundleRequest(Message):
    bundle: str
    chunks: tuple[str, ...] = ()
    """The ids of the chunks to return. Without any, the response holds the stack and the manifest."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FetchBundleResponse(Message):
    stack: str = ""
    manifest: tuple[str, ...] = ()
    chunks: tuple[BundleChunk, ...] = ()
