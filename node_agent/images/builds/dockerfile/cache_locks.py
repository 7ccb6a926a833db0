"""Takes `sharing=locked` out of a translated Dockerfile's cache mounts, so that pyswarm can hold the locks.

Before 1.29, buildah releases only the lock of a step's last cache mount, so the next such step waits for ever.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from node_agent.images.builds.dockerfile.output import Step, Translation
from pyswarm.images.dockerfiles import mount_fields
from pyswarm.images.instructions import Instruction

FIXED_IN = (1, 29)


def without_locks(translation: Translation) -> tuple[Translation, Sequence[str]]:
    """Return the translation without locks, and the ids of the locked caches, sorted to prevent deadlocks."""
    caches: set[str] = set()

    def unlock(step: Step) -> Step:
        keyword, _, rest = step.text.partition(" ")
        for flag in Instruction(keyword, rest).flags if keyword == "RUN" else ():
            fields = mount_fields(flag.removeprefix("--mount="))
            if fields.get("sharing") == "locked":
                caches.add((fields.get("id") or fields.get("target", "")).strip("/"))
                step = replace(step, text=step.text.replace(flag, flag.replace(",sharing=locked", ""), 1))
        return step

    stages = [[unlock(step) for step in steps] for steps in translation.stages]
    return replace(translation, stages=stages), sorted(caches)
