"""Turns what buildah prints during a build into what the user sees."""

from __future__ import annotations

import re

from node_agent.images.builds import dockerfile
from node_agent.images.builds.finished_layers import FinishedLayers
from node_agent.images.store.image_store import IMAGE_ID
from node_agent.images.store.program import Progress
from pyswarm.api.node_commands import RED

_STEP_RESULT = re.compile(r"--> ([0-9a-f]{11,12})\Z")


class BuildOutput:
    """Forwards buildah's build output, rewritten to show the steps of the user's Dockerfile instead of those of the
    translated one that buildah runs.
    """

    def __init__(
        self,
        translation: dockerfile.Translation,
        progress: Progress,
        finished: FinishedLayers,
        *,
        mark_errors: bool,
    ) -> None:
        self._translation = translation
        self._finished = finished
        self._progress = progress
        self._mark = RED if mark_errors else ""
        self._hidden = False
        """Whether the current step is one that the translation added."""
        self._possible_id = ""

    def stdout(self, line: str) -> None:
        """The last line is the image's id, which is left out. So a line like it waits for the next one."""
        if self._possible_id:
            self._show(self._possible_id)
        self._possible_id = line if IMAGE_ID.fullmatch(line) else ""
        if result := _STEP_RESULT.search(line):  # it follows a step's output, which may lack a newline
            line = line[: result.start()]
            if not self._hidden:  # the stages that this one copies from are added as hidden steps
                self._finished.note_step(result[1])
        if line and not self._possible_id:
            self._show(line)

    def _show(self, line: str) -> None:
        step = self._translation.restore_step(line)
        self._hidden = self._hidden if step is None else not step
        if not self._hidden:
            self._progress(step or line)

    def stderr(self, line: str) -> None:
        self._progress(self._mark + line)
