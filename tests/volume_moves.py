"""Builds the `VolumeMoves` of a node on which no task runs."""

from pathlib import Path
from unittest.mock import Mock

from node_agent.task.controls import TaskControls
from node_agent.volumes.freeze import VolumeFreezer
from node_agent.volumes.moves import VolumeMoves
from node_agent.volumes.peer_transfer import PeerTransfers
from node_agent.volumes.readers import VolumeReaders
from pyswarm.plumbing.clock import SystemClock


def volume_moves(
    root: Path,
    *,
    readers: VolumeReaders | None = None,
    freezer: VolumeFreezer | None = None,
    peers: PeerTransfers | None = None,
    memory: Path | None = None,
) -> VolumeMoves:
    """A collaborator that the test does not pass fails on any use."""
    unused = Mock(spec=())
    return VolumeMoves(
        root,
        readers or VolumeReaders(lambda name: (), TaskControls({})),
        SystemClock(),
        freezer=freezer or unused,
        peers=peers or unused,
        memory=memory or root.with_name(f"{root.name}-memory"),
    )
