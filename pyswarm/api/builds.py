"""Messages of the Control service about the image builds that are running."""

from __future__ import annotations

from pyswarm.message import Message, dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class RunningBuild(Message):
    id: str
    image: str = ""
    """The first tag that the image will get."""
    stack: str = ""
    """For a deploy from git: the stack whose commit is being built."""
    node_id: str = ""
    started_at: float = 0.0
    step: str = ""
    """The line of output that began the current step, such as `STEP 2/5: RUN make`."""
    last_line: str = ""
    """The current step's latest output."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BuildsResponse(Message):
    builds: tuple[RunningBuild, ...] = ()
    """The running builds, oldest first."""
