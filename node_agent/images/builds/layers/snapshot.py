"""The immutable file systems that build steps read and make."""

from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True, slots=True, kw_only=True)
class Layer:
    """The changes that one execution of a step made."""

    id: str
    """Random, so that a step that runs again also invalidates the steps after it."""
    key: str
    parent: str
    """The identity of the snapshot that the step ran on."""
    created: float
    directory: Path
    """An upper directory of overlayfs, with its whiteouts and attributes."""
    batch: str | None = None
    """The `BuildImage.batch` of the build that executed the step."""


@dataclass(frozen=True, slots=True)
class Packed:
    """The digest, with `sha256:`, and the size of a layer's uncompressed archive."""

    digest: str
    size: int


@dataclass(frozen=True, slots=True)
class Snapshot:
    """A stage's file system after a step. Layers are listed lowest first, and `Snapshot()` is empty."""

    base_id: str = "scratch"
    """Identifies the content of `base`."""
    base: tuple[Path, ...] = ()
    """The directories of the base image's layers in the image store."""
    layers: tuple[Layer, ...] = ()

    @property
    def identity(self) -> str:
        """Snapshots with the same identity have the same files."""
        return self.layers[-1].id if self.layers else self.base_id

    @property
    def directories(self) -> tuple[Path, ...]:
        return (*self.base, *(layer.directory for layer in self.layers))

    def with_layer(self, layer: Layer) -> Snapshot:
        return Snapshot(self.base_id, self.base, (*self.layers, layer))
