"""Keeps the `/etc` and `/run` that a `RUN` step creates in an image that had none.

buildah creates both before the step, to mount its own files there. Since 1.41, it deletes them afterwards unless their
modification time or owner has changed, which undoes `mkdir -p /run`. So they are added to the image before the step.
"""

from __future__ import annotations

import os
from collections.abc import Iterable, Sequence
from dataclasses import replace
from pathlib import Path

from node_agent.images.builds.dockerfile.output import CONTEXT, EMPTY, Step, Translation

DELETED_SINCE = (1, 41)
_NAMES = ("etc", "run")


def missing(layers: Sequence[Path]) -> Sequence[str]:
    """Return the system directories that an image lacks, given its unpacked layers, lowest first. Blocking."""
    return [f"/{name}" for name in _NAMES if not _exists(name, layers)]


def _exists(name: str, layers: Sequence[Path]) -> bool:
    for path in (layer / name for layer in reversed(layers)):
        if os.path.lexists(path):
            return path.is_symlink() or not path.is_char_device()  # overlayfs marks a deletion with a device
    return False


def create(translation: Translation, paths: Iterable[str]) -> Translation:
    """Return the translation with steps that create the directories `paths` at the start of its last stage."""
    start, *steps = translation.stages[-1]
    added = [Step(f"COPY --from={CONTEXT} {EMPTY} {path}/") for path in paths]
    return replace(translation, stages=[*translation.stages[:-1], [start, *added, *steps]])
