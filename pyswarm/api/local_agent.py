"""The commands that an agent accepts only from root, on its own socket."""

from collections.abc import Sequence
from typing import TypedDict

from pyswarm.api.node_commands.request import NodeRequest, Nothing
from pyswarm.plumbing.message import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class StopContainer(NodeRequest[Nothing]):
    """Stop a container, and wait for it. The managers apply its restart policy when they learn of it."""

    verb = "local.stop"
    name: str
    signal: str = ""
    timeout: float | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class RemoveContainer(NodeRequest[Nothing]):
    """Delete a container's writable layer and logs. With `force`, a running container is killed first."""

    verb = "local.rm"
    name: str
    force: bool = False
    volumes: bool = False
    """Whether to delete its anonymous volumes too."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BorrowReserve(NodeRequest[Nothing]):
    """Release the disk reserve until the caller disconnects. The first reply signals that it is released."""

    verb = "local.borrow"


class PathsDescription(TypedDict):
    connected: bool
    """Whether the node knows its peers, and all of its tunnels work."""
    cut_off: bool
    """Whether its tunnels to most other nodes are down."""
    lines: Sequence[str]


@dataclass(frozen=True, slots=True, kw_only=True)
class DescribePaths(NodeRequest[PathsDescription]):
    """Describe the paths from this node to the others."""

    verb = "local.paths"
