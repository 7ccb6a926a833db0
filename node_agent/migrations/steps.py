"""The migrations of the agent's state directory. They spell out old paths, which must not follow today's code."""

import json
import sys
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from node_agent.volumes.store import remove_tree
from pyswarm.errors import Fatal
from pyswarm.host import durable, json_records
from pyswarm.identity.stack_names import read_stack_label
from pyswarm.plumbing.clock import SystemClock
from pyswarm.rules.volumes.kept_data import kept_labels, kept_name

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


def turn_trash_into_restore_points(state: Path) -> None:
    """0.10.0 kept discarded volumes in `volumes/.trash`, each with a `trashed.json`."""
    root = state / "volumes"
    for entry in root.glob(".trash/*"):
        if entry.suffix or not (entry / "_data").is_dir():  # an interrupted deletion
            continue
        old = json_records.read(entry / "trashed.json", dict[str, Any]) or {}
        volume = json_records.read(entry / "volume.json", dict[str, Any]) or {}
        name, at = volume.get("name") or entry.name, old.get("trashed") or entry.stat().st_mtime
        cause = "moved" if old.get("redundant") else "removed" if old.get("name") else "discarded"
        stack = read_stack_label(volume.get("labels", {}))
        labels = kept_labels(name, cause, stack=stack, title=old.get("origin", ""))
        record = {
            "labels": labels,
            "created": old.get("created", at),
            "kept_at": at,
            "was_anonymous": not old.get("name"),
        }
        kept = kept_name(name, at, entry.name)
        durable.write(entry / "volume.json", json.dumps({**record, "name": name}).encode())
        for mark in ("copied", "received", "generation.json"):
            durable.remove(entry / mark)
        durable.rename(entry, root / kept)
    _delete(root, ".trash")


def delete_unfinished_downloads(state: Path) -> None:
    """0.10.0 overlooked the scratch volume of a failed restore if it had only its download."""
    for arriving in state.glob("volumes/*.new-????????/arriving"):
        if not arriving.with_name("_data").exists():
            _delete(state / "volumes", arriving.parent.name)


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
    turn_trash_into_restore_points,  # 5
    delete_unfinished_downloads,  # 6
)
"""A migration's number is its position. Never reorder or remove a released entry."""
