"""Measures the disk space of writable layers a few files at a time, so that a large layer delays no report."""

from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from itertools import islice
from pathlib import Path

from node_agent.storage import confined

FILES_PER_STEP = 2000
STEPS_PER_ROUND = 12


class LayerMeter:
    """Measures a new layer first, and the others again every `STEPS_PER_ROUND` steps."""

    def __init__(self) -> None:
        self._sizes: dict[Path, int] = {}
        self._walks: dict[Path, Iterator[None]] = {}
        self._steps = 0

    def step(self, layers: Collection[Path]) -> Mapping[Path, int]:
        """Visit some more files, and return the last complete measurement of each layer, in bytes. Blocks."""
        self._steps += 1
        self._sizes = {layer: size for layer, size in self._sizes.items() if layer in layers}
        new = [layer for layer in layers if layer not in self._sizes and layer not in self._walks]
        due = layers if self._steps % STEPS_PER_ROUND == 0 else ()
        queue = (layer for layer in (*new, *self._walks, *due) if layer in layers)
        self._walks = {layer: self._walks.get(layer) or self._measure(layer) for layer in queue}
        budget = FILES_PER_STEP
        for layer, walk in list(self._walks.items()):
            budget -= len(list(islice(walk, budget)))
            if not budget:
                break
            del self._walks[layer]
        return self._sizes

    def _measure(self, layer: Path) -> Iterator[None]:
        """Yield after each file, and record the size at the end. Hard links count once."""
        linked: set[int] = set()
        with suppress(OSError):  # the container may be removed meanwhile
            blocks = layer.stat().st_blocks
            for _, status in confined.walk(layer):
                if status.st_ino not in linked:
                    blocks += status.st_blocks
                if status.st_nlink > 1:
                    linked.add(status.st_ino)
                yield
            self._sizes[layer] = blocks * 512
