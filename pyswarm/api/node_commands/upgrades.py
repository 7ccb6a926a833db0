"""Node commands that upgrade pyswarm on the node."""

from typing import NotRequired, TypedDict

from pyswarm.api.node_commands.request import NodeRequest, Nothing
from pyswarm.plumbing.message import dataclass


class Outcome(TypedDict):
    phase: str
    """The phase that the upgrade has reached (see `pyswarm.self_update.installing`)."""
    text: str
    since: NotRequired[float]
    """When the phase began, in Unix time."""


class Program(TypedDict):
    """The installed pyswarm version and the outcome of the last upgrade."""

    kind: str
    version: str
    place: str
    system: str
    upgrade: Outcome


@dataclass(frozen=True, slots=True, kw_only=True)
class DescribeProgram(NodeRequest[Program]):
    verb = "node.program"


@dataclass(frozen=True, slots=True, kw_only=True)
class TakePackage(NodeRequest[Nothing]):
    """Store the pyswarm package that follows, for a later `Upgrade`, if it matches its digest."""

    verb = "node.take"
    name: str
    digest: str
    """The package's SHA-256 digest in hexadecimal."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Upgrade(NodeRequest[Nothing]):
    """Replace the installed version with previously uploaded packages."""

    verb = "node.upgrade"
    packages: tuple[str, ...]
    """The names of the packages to install, as uploaded with `TakePackage`."""
    dry: bool = False
    """Only check whether the packages could be installed."""
    patience: float = 180.0
    """Seconds within which the node must be back after the upgrade; otherwise it rolls back to its previous version."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ConfirmUpgrade(NodeRequest[Nothing]):
    """Finish an upgrade of the node: either keep the new version, or roll back to the previous one."""

    verb = "node.judge"
    good: bool
    text: str = ""
