"""Messages of the Control service about image builds and their progress."""

from typing import Literal

from pyswarm.plumbing.message import Message, dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class BuildStep(Message):
    id: int = 0
    """Unique within its build."""
    stage: str = ""
    """For example `1/2`; "" in a build of one stage."""
    position: str = ""
    """The step's position in its stage, for example `3/5`."""
    instruction: str = ""

    @property
    def keyword(self) -> str:
        """The instruction's first word in capitals, such as `RUN`."""
        return "".join(self.instruction.split(maxsplit=1)[:1]).upper()


@dataclass(frozen=True, slots=True, kw_only=True)
class BuildEvent(Message):
    """Progress of a build. A step is `started`, may have `output`, and ends as `done`, `cached` or `failed`. One that
    is found in the cache at once is only `cached`. Steps of different stages overlap. In a build of several stages,
    `stage_done` names the last step of each. Later releases may add kinds."""

    kind: Literal["started", "output", "done", "cached", "failed", "stage_done"]
    step: BuildStep | None = None
    """None for output that belongs to no step, such as a warning."""
    text: str = ""
    """For `output`: one or more lines, without the last line break. For `failed`: the reason."""
    is_error: bool = False
    """Whether the output is from standard error. Set only for a build with `mark_errors`."""
    exit_code: int = 0
    """For `failed`: the exit code of the step's command, if it ran."""
    missing_source: str = ""
    """For `failed`: the path that the build context lacks, if that is the reason."""
    explains_wait: bool = False
    """For `output`: the line says why the build cannot go on yet, so a summary shows it too."""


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
    """The heading of the current step, such as `STEP 2/5: RUN make`."""
    last_line: str = ""
    """The current step's latest output."""
    current: BuildStep | None = None
    """The current step."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BuildsResponse(Message):
    builds: tuple[RunningBuild, ...] = ()
    """The running builds, oldest first."""
