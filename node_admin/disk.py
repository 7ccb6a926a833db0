"""Checks and creates a node's state directory."""

import subprocess
import tempfile
from pathlib import Path

from pyswarm.errors import Conflict, Fatal
from pyswarm.host import presence
from pyswarm.host.nodeconfig import LASTING_ENTRIES, RESTORE_JOURNAL, STATE_DIR, STATE_ENTRIES


def is_ours(state: Path) -> bool:
    """Return whether pyswarm may treat entries such as `log` or `certs` in the state directory `state` as its own.

    If the directory also holds unrelated files, it may have been given as --state-dir by mistake, and a `log` in it
    could be the user's. Such a directory is accepted only if it has a node's `node.json`, or if it has none of
    pyswarm's entry names except those that `pyswarm leave` keeps.
    """
    marked = any(presence.exists(state / name) for name in ("node.json", RESTORE_JOURNAL))
    if state == STATE_DIR or marked or not _is_shared(state):
        return True
    return not any(
        presence.exists(state / name) for name in STATE_ENTRIES if name not in LASTING_ENTRIES
    ) and (
        not presence.exists(state / "agent")
        or any((state / "agent" / name).is_dir() for name in ("volumes", "images"))
    )


def _is_shared(state: Path) -> bool:
    names = (path.name for path in state.iterdir()) if presence.is_directory(state) else ()
    return any(
        name not in (*STATE_ENTRIES, "lost+found") and not name.startswith(".node.json.") for name in names
    )


def check_state_directory(state: Path) -> None:
    """Raise Conflict if a node would overwrite the user's files in the directory, or Fatal if its file system cannot
    hold containers."""
    if not is_ours(state):
        names = ", ".join(name for name in STATE_ENTRIES if presence.exists(state / name))
        raise Conflict(
            f"{state} holds other files, and pyswarm would take over these entries: {names}. "
            "Choose an empty directory with --state-dir"
        )
    check_layers(state)


def create_state_directory(state: Path) -> None:
    """Create the state directory, accessible only to root. A directory that also holds the user's files keeps its mode;
    pyswarm's entries in it have private modes of their own."""
    state.mkdir(mode=0o700, parents=True, exist_ok=True)
    if state == STATE_DIR or not _is_shared(state):
        state.chmod(0o700)


def check_layers(state: Path) -> None:
    """Raise Fatal if the file system of the directory `state` cannot hold containers' writable layers.

    The layers need overlayfs, which the kernel refuses on NFS, on FAT, on another overlayfs (inside a container, for
    example) and on some other file systems. To find out, this tries an overlay mount in `state`, or in its nearest
    existing parent.
    """
    existing = next(path for path in (state, *state.parents) if path.is_dir())
    with tempfile.TemporaryDirectory(prefix=".pyswarm-check-", dir=existing) as name:
        lower, upper, work, merged = (Path(name) / part for part in ("lower", "upper", "work", "merged"))
        for path in (lower, upper, work, merged):
            path.mkdir()
        options = f"lowerdir={lower},upperdir={upper},workdir={work}"
        tried = subprocess.run(
            ["mount", "-t", "overlay", "-o", options, "pyswarm-check", str(merged)],
            capture_output=True,
            text=True,
            check=False,
        )
        if tried.returncode == 0:
            subprocess.run(["umount", str(merged)], check=True, capture_output=True)
            return
    raise Fatal(
        f"{state} cannot hold containers' writable layers: it is on {_file_system(existing)}, where the kernel cannot "
        "mount an overlay. Choose a directory on ext4, xfs or btrfs with --state-dir, or mount a volume there "
        f"({tried.stderr.strip().splitlines()[0] if tried.stderr.strip() else 'mount printed no error'})"
    )


def _file_system(path: Path) -> str:
    found = subprocess.run(
        ["stat", "-f", "-c", "%T", str(path)], capture_output=True, text=True, check=False
    ).stdout.strip()
    return found or "an unknown file system"
