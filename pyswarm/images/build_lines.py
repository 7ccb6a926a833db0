"""The lines that give a build's output its structure. Clients of all releases read them, so their form is fixed.

Any other line belongs to the step of the last heading. Stages run at the same time, so a step's heading is repeated
whenever the output returns to that step.
"""

from __future__ import annotations

import re
from dataclasses import dataclass

CACHED = "--> Using cache"
"""The start of the line that directly follows the heading of a step that need not run."""
STAGE_END = re.compile(r"\[(\d+/\d+)\] DONE")
_HEADING = re.compile(r"(?:\[(\d+/\d+)\] )?STEP (\d+/\d+): (.*)")


@dataclass(frozen=True, slots=True)
class Heading:
    """A line such as `[1/2] STEP 3/5: RUN make`."""

    stage: str | None
    """For example `1/2`. None in a build of one stage."""
    position: str
    instruction: str

    def __str__(self) -> str:
        prefix = f"[{self.stage}] " if self.stage else ""
        return f"{prefix}STEP {self.position}: {self.instruction}"


def parse_heading(line: str) -> Heading | None:
    match = _HEADING.match(line)
    return Heading(match[1], match[2], match[3]) if match else None


def format_stage_end(stage: str) -> str:
    return f"[{stage}] DONE"
