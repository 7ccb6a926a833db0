"""The events that a restore on a new machine reports while it works."""

from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum, auto

from pyswarm.operations.backups.events import Notice


class Step(Enum):
    READING_STATE = auto()
    PROBING_NODES = auto()
    STARTING_MANAGER = auto()
    LOADING_DATA = auto()
    REPLAYING_LOGS = auto()
    STARTING_SERVICES = auto()


@dataclass(frozen=True, slots=True, kw_only=True)
class ManagerReady:
    node_id: str
    saved_at: float
    """The Unix time of the state's backup."""
    continued: bool
    original_runs: bool


@dataclass(frozen=True, slots=True)
class Loading:
    """The progress of one volume or image, in bytes. `total` is 0 if it is unknown."""

    name: str
    done: int = 0
    total: int = 0


@dataclass(frozen=True, slots=True)
class LoadingEnded:
    name: str


Event = Step | ManagerReady | Loading | LoadingEnded | Notice
OnEvent = Callable[[Event], None]
