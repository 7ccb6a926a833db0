"""Keeps the `/etc` and `/run` that a `RUN` step creates in an image that had none.

buildah creates both before the step, to mount its own files there. Since 1.41, it deletes them afterwards unless their
modification time or owner has changed, which undoes `mkdir -p /run`. So they are added to the image before the step.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from node_agent.images.builds.dockerfile.output import CONTEXT, EMPTY, Step, Translation

DELETED_SINCE = (1, 41)
PATHS = ("/etc", "/run")


def create(translation: Translation, paths: Iterable[str]) -> Translation:
    """Return the translation with steps that create the directories `paths` at the start of its last stage."""
    start, *steps = translation.stages[-1]
    added = [Step(f"COPY --from={CONTEXT} {EMPTY} {path}/") for path in paths]
    return replace(translation, stages=[*translation.stages[:-1], [start, *added, *steps]])
