"""The migrations of the agent's state directory. They spell out old paths, which must not follow today's code."""

import sys
from collections.abc import Callable, Sequence
from pathlib import Path

from node_agent.volumes.store import remove_tree
from pyswarm.errors import Fatal
from pyswarm.host import durable
from pyswarm.plumbing.clock import SystemClock

_WRITTEN_BACK = 24 * 3600.0
"""The age in seconds at which the kernel has certainly written a file to the disk."""


def delete_shared_preview_sandboxes(state: Path) -> None:
    """In 0.6.0, a stack's previews shared a copy of production's sandbox, which may hold production's secrets."""
    _delete(state / "sandboxes", "previews*")


def delete_step_index(state: Path) -> None:
    """0.3.0 to 0.7.0 kept an index of buildah's cached steps. The collector finds their images without it."""
    _delete(state / "images-conf", "steps.*")


def mark_old_layers_as_synced(state: Path) -> None:
    """Before 0.4.0, layers got no marker. Without one, the next pull would sync them all, or the next boot read them.

    A recent layer is left to those checks, because a power cut may have damaged it."""
    written_before = SystemClock().now() - _WRITTEN_BACK
    layers = [content.parent for content in state.glob("images/overlay/*/diff")]
    for layer in layers:
        marker = layer / "pyswarm-synced"
        if not marker.exists() and layer.stat().st_mtime < written_before:
            marker.touch()
    durable.sync_all(layers)


def repair_docker_script(state: Path) -> None:
    """0.3.0's script for `docker -H ssh://...` imports a module that has moved, and no upgrade replaces it."""
    del state  # the script belongs to the installation
    script = Path(sys.prefix, "bin/docker")
    old_import = b"\nfrom cli.ssh import relay\n"
    text = script.read_bytes() if script.is_file() and not script.is_symlink() else b""
    if old_import in text:
        durable.write(script, text.replace(old_import, b"\nfrom pyswarm.contexts.ssh import relay\n"), 0o755)


def _delete(directory: Path, pattern: str) -> None:
    for path in directory.glob(pattern):
        remove_tree(path)
        if path.exists():
            raise Fatal(f"cannot delete {path}")
    durable.sync_all([directory])


MIGRATIONS: Sequence[Callable[[Path], None]] = (
    delete_shared_preview_sandboxes,  # 1
    delete_step_index,  # 2
    mark_old_layers_as_synced,  # 3
    repair_docker_script,  # 4
)
"""A migration's number is its position. Never reorder or remove a released entry."""
