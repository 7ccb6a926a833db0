"""Node commands that upgrade pyswarm on the node."""

from collections.abc import Sequence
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

    version: str
    system: str
    """The system that a Debian package must be built for, such as `debian12_amd64`; "" without dpkg."""
    python: NotRequired[str]
    openssl: NotRequired[str]
    """The versions that the daemons run on. 0.10.0 states neither."""
    upgrade: Outcome
    kind: str
    """Read only by 0.10.0."""
    place: str
    """Read only by 0.10.0."""


class UpgradeNeeds(TypedDict):
    missing: NotRequired[Sequence[str]]
    """After a dry run, the pins (`pyswarm.bootstrap.pins`) of the files that the node could not download."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DescribeProgram(NodeRequest[Program]):
    verb = "node.program"


@dataclass(frozen=True, slots=True, kw_only=True)
class TakePackage(NodeRequest[Nothing]):
    """Store the package or pinned file that follows, for a later `Upgrade`, if it matches its digest."""

    verb = "node.take"
    name: str
    digest: str
    """The package's SHA-256 digest in hexadecimal."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Upgrade(NodeRequest[UpgradeNeeds]):
    """Replace the installed version with previously uploaded packages."""

    verb = "node.upgrade"
    packages: tuple[str, ...]
    """The names of the packages to install, as uploaded with `TakePackage`."""
    dry: bool = False
    """Only check whether the package could be installed, and download what it needs."""
    patience: float = 180.0
    """Seconds within which the node must be back after the upgrade; otherwise it rolls back to its previous version."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ConfirmUpgrade(NodeRequest[Nothing]):
    """Finish an upgrade of the node: either keep the new version, or roll back to the previous one."""

    verb = "node.judge"
    good: bool
    text: str = ""
