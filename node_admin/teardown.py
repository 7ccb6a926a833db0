"""Removes a node's containers and files from its machine."""

import contextlib
import subprocess
import sys
from pathlib import Path

from node_admin import disk
from pyswarm.errors import Fatal
from pyswarm.host import tmpfs
from pyswarm.host.daemons import delete
from pyswarm.host.nodeconfig import LASTING_ENTRIES, STATE_ENTRIES, NodeConfig

KEPT = ("volumes", "images", "images-conf")
"""The parts of the agent's state that stay when a node leaves, because the user may want them again."""


def take_down(config: NodeConfig, *, purge: bool) -> None:
    """Remove this node's containers and networks, and with `purge` its volumes and images."""
    flags = ["--leave", *(["--purge"] if purge else [])]
    command = [sys.executable, "-m", "node_agent.main", config.state_dir, *flags]
    result = subprocess.run(command, capture_output=True, text=True, check=False, cwd="/")
    if result.returncode:
        raise Fatal(f"could not take down this node's containers: {result.stderr.strip()}")


def forget(config: NodeConfig, *, purge: bool) -> None:
    """Delete the node's state; without `purge`, volumes and images stay."""
    tmpfs.remove(config.run)
    delete_state(config.state, purge=purge)


def delete_state(state: Path, *, purge: bool) -> None:
    """Delete pyswarm's entries of the state directory, and the directory itself if nothing else is in it."""
    if not disk.is_ours(state):
        return
    agent = state / "agent"
    to_delete = [state / name for name in STATE_ENTRIES if purge or name not in LASTING_ENTRIES]
    if not purge and agent.is_dir():
        to_delete += [path for path in agent.iterdir() if path.name not in KEPT]
    # Delete the settings last: after an interruption, they still mark the directory as pyswarm's.
    for path in (*state.glob(".node.json.*"), *reversed(to_delete)):
        delete(path)
    for path in (agent, state):
        with contextlib.suppress(OSError):
            path.rmdir()
