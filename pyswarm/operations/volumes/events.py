"""The events with which a load, an upgrade or a stack's restore reports how it replaces data."""

from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum


class Step(Enum):
    """The value says what is going on."""

    AWAITING_EARLIER = "waiting for the work of an interrupted command to end"
    CHECKING = "checking the image and the data"
    STOPPING = "stopping the services"
    PREPARING = "preparing the new data"
    DOWNLOADING = "downloading"
    REPLAYING = "replaying the log"
    OPENING = "starting a server on the copy of"
    INITIALIZING = "starting an empty server"
    LOADING = "loading the dump"
    COPYING = "copying"
    CONVERTING = "converting the files"
    COUNTING = "counting the rows"
    FINISHING = "finishing the new data"
    SWITCHING = "switching to the new data"
    STARTING = "starting the services"
    MIGRATING = "running the pre_deploy command of"
    SCRUBBING = "scrubbing the copied data"
    RESUMING = "failed; starting the services on their old data"


@dataclass(frozen=True, slots=True)
class StepBegun:
    step: Step
    database: str | None = None
    """The name of the one of the server's databases that the step works on."""
    subject: str | None = None
    """The name of the volume or the service that it works on."""
    amount: str = ""
    """How far the step has come. It may be reported again with another amount."""

    def __str__(self) -> str:
        subject = f"database {self.database}" if self.database else self.subject
        return f"{self.step.value} {subject}" if subject else self.step.value


@dataclass(frozen=True, slots=True)
class Notice:
    text: str


Event = StepBegun | Notice
OnEvent = Callable[[Event], object]
