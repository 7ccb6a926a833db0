"""A translated Dockerfile, and the mapping of buildah's output back to the instructions that the user wrote."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from node_agent.images.builds.dockerfile.inputs import Contents, Image, Option, Selection

CONTEXT = "pyswarm-heredocs"
"""The name of the additional context that holds `Translation.files`."""
STAGE = "pyswarm-stage-"
EMPTY = "empty"
"""The name of an empty directory in the additional build context CONTEXT."""
_STEP = re.compile(r"(\[(\d+)/\d+\] )?STEP (\d+)/\d+: ")


@dataclass(frozen=True, slots=True)
class Step:
    text: str
    """One instruction for buildah."""
    original: str = ""
    """The instruction as the user wrote it; "" for a step that the translation added."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Translation:
    """A Dockerfile for buildah, and what is needed to build it."""

    stages: Sequence[Sequence[Step]] = ()
    """The last stage is the target."""
    files: Mapping[str, str] = field(default_factory=dict[str, str])
    """The text of each here-document, by its path in CONTEXT. The files must be executable by every user."""
    arguments: Mapping[str, str] = field(default_factory=dict[str, str])
    """The build arguments to pass to buildah."""
    writable: Mapping[str, Contents] = field(default_factory=dict[str, Contents])
    """The source of each writable bind mount, by the name of the additional context that must hold a copy of it."""
    warnings: Sequence[str] = ()
    missing: Image | Contents | Option | Selection | None = None
    """The input that must be fetched before the translation can be completed, or None if it is complete. In an
    incomplete translation, `stages` ends where the translator stopped.
    """
    heading: str = ""
    """The prefix to print before each step in the build output, such as `[1/2] ` for the first of two stages. It is set
    only if this Dockerfile builds the remaining steps of a single stage, whose first steps came from the cache.
    """
    skipped: int = 0
    """If this Dockerfile builds only the rest of a stage, the number of the user's steps that come before that rest."""
    postponed: int = 0
    """The number of the user's steps in the stage that are left for a later run of buildah."""

    @property
    def text(self) -> str:
        """The text of the Dockerfile for buildah.

        If an instruction ends with a backslash, ` #` is appended, so that buildah does not join it with the next line.
        """
        lines = (step.text for stage in self.stages for step in stage)
        return "".join(f"{line} #\n" if line.endswith("\\") else f"{line}\n" for line in lines)

    def restore_step(self, line: str) -> str | None:
        """Rewrite one of buildah's `STEP 2/5: ...` output lines to show the instruction and step number from the user's
        Dockerfile. Returns "" for a step that the translation added, and None if the line is not a `STEP` line.
        """
        found = _STEP.match(line)
        if found is None or not 0 < int(found[2] or 1) <= len(self.stages):
            return None
        steps, number = self.stages[int(found[2] or 1) - 1], int(found[3])
        if not 0 < number <= len(steps):
            return None
        done, total = (self.skipped + count_user_steps(part) for part in (steps[:number], steps))
        original = steps[number - 1].original
        return (
            f"{self.heading or found[1] or ''}STEP {done}/{total + self.postponed}: {original}"
            if original
            else ""
        )

    def restore_error(self, text: str) -> str:
        """Rewrite a buildah error so that it quotes the failed Dockerfile instruction as the user wrote it.

        buildah itself quotes the translated instruction that pyswarm gave it.
        """
        for step in (step for stage in self.stages for step in stage if step.original):
            text = text.replace(f'STEP "{step.text}"', f'STEP "{step.original}"')
        return text


def count_user_steps(steps: Sequence[Step]) -> int:
    """Return how many of the steps the user wrote, as opposed to those that the translation added."""
    return sum(1 for step in steps if step.original)


def stage_name(number: int) -> str:
    """Return the generated name of a stage in the Dockerfile for buildah. The user's stage names are not used, because
    they are case-sensitive in buildah but not in BuildKit.
    """
    return f"{STAGE}{number}"


def ignore_file(patterns: Iterable[tuple[str, bool]]) -> str:
    """Return the text of a `.dockerignore` for buildah, from (pattern, is an exception) pairs. The user's file is not
    used as it is, because buildah treats spaces around a pattern as part of the pattern.
    """
    return "".join(
        f"{'!' if exception else ''}{chr(92) if pattern.startswith(('#', '!')) else ''}{pattern}\n"
        for pattern, exception in patterns
    )
