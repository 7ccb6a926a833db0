"""The events with which upgrades, drains, reboots and restarts report their progress."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import Enum, auto

from pyswarm.api import HeldVolumesResponse, Withdrawal
from pyswarm.objects import Node, NodeReboot, Service, Task
from pyswarm.rules.services.convergence.replacements import Replacement


class UpgradeStage(Enum):
    SENDING = auto()
    INSTALLING = auto()
    RESTARTING = auto()
    CHECKING = auto()
    ROLLING_BACK = auto()


@dataclass(frozen=True, slots=True)
class UpgradePlanned:
    """These nodes can install the version, in this order. Nothing has been installed yet."""

    version: str
    nodes: Sequence[Node]


@dataclass(frozen=True, slots=True)
class NodeUpgrading:
    node: Node
    stage: UpgradeStage


@dataclass(frozen=True, slots=True)
class NodeUpgraded:
    node: Node
    version: str
    seconds: float
    interrupted: Sequence[str]
    """The services and standalone containers whose tasks on the node were stopped or replaced meanwhile."""


@dataclass(frozen=True, slots=True)
class MovingVolumes:
    held: HeldVolumesResponse


@dataclass(frozen=True, slots=True)
class StoppingTasks:
    tasks: Sequence[Task]


@dataclass(frozen=True, slots=True)
class StartingReplacements:
    replacements: Sequence[Replacement]


@dataclass(frozen=True, slots=True)
class ApplyingRoutes:
    hostnames: Sequence[str]
    """The nodes that may not route to the replacements yet."""


@dataclass(frozen=True, slots=True)
class CopyingImages:
    references: Sequence[str]


@dataclass(frozen=True, slots=True)
class LeavingDns:
    withdrawal: Withdrawal


@dataclass(frozen=True, slots=True)
class RestartSkipped:
    """The service is a job, or has run to completion."""

    service: Service


@dataclass(frozen=True, slots=True)
class RestartBegun:
    service: Service


@dataclass(frozen=True, slots=True)
class NodeRebooting:
    node: Node
    reboot: NodeReboot


@dataclass(frozen=True, slots=True)
class ManagersAway:
    """No manager answers during this node's turn."""

    node: Node


@dataclass(frozen=True, slots=True)
class NodeRebooted:
    node: Node


RebootEvent = NodeRebooting | ManagersAway | NodeRebooted
UpgradeEvent = UpgradePlanned | NodeUpgrading | NodeUpgraded
DrainEvent = (
    MovingVolumes | StoppingTasks | StartingReplacements | CopyingImages | ApplyingRoutes | LeavingDns
)
RestartEvent = RestartSkipped | RestartBegun
OnUpgradeEvent = Callable[[UpgradeEvent], object]
OnDrainEvent = Callable[[DrainEvent], object]
OnRebootEvent = Callable[[RebootEvent], object]
OnRestartEvent = Callable[[RestartEvent], object]


def ignore(event: object) -> None:
    del event
