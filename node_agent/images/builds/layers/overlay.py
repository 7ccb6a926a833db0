"""Mounts snapshots with overlayfs. Blocking."""

import functools
import shutil
import tempfile
from collections.abc import Generator
from contextlib import contextmanager
from pathlib import Path

from node_agent.images.builds.layers.snapshot import Snapshot
from node_agent.storage import mounts
from pyswarm.errors import Invalid

MAX_LAYERS = 499
"""overlayfs stacks 500 lower directories, and each mount adds an empty one."""
_ALL_IDS = ["0", "0", "4294967295"]


@functools.cache
def in_user_namespace() -> bool:
    uid_map = Path("/proc/self/uid_map")
    return uid_map.exists() and uid_map.read_text().split() != _ALL_IDS


def attribute_prefix() -> str:
    """Return the prefix of overlayfs's own extended attributes in a layer, such as `opaque`."""
    return "user.overlay." if in_user_namespace() else "trusted.overlay."


def make_root(path: Path) -> Path:
    """Create and return an empty directory that every user of a step can enter, whatever the umask."""
    path.mkdir()
    path.chmod(0o755)
    return path


@contextmanager
def mounted(snapshot: Snapshot, upper: Path | None, scratch: Path) -> Generator[Path]:
    """Mount a snapshot below `scratch`, which is on the file system of `upper`, and yield its root."""
    if len(snapshot.directories) > MAX_LAYERS:
        raise Invalid(f"the stage has more than {MAX_LAYERS} layers: combine some RUN or COPY steps")
    scratch.mkdir(mode=0o700, parents=True, exist_ok=True)
    directory = Path(tempfile.mkdtemp(prefix="overlay-", dir=scratch))
    try:
        root = _mount(snapshot, upper, directory)
    except BaseException:
        shutil.rmtree(directory)
        raise
    try:
        yield root
    finally:
        mounts.unmount(root)
        shutil.rmtree(directory)


def _mount(snapshot: Snapshot, upper: Path | None, directory: Path) -> Path:
    root = make_root(directory / "root")
    # A read-only overlay needs two lower directories, and its root has the mode of the first.
    layers = snapshot.directories or (make_root(directory / "bottom"),)
    lower = [make_root(directory / "top"), *reversed(layers)]
    # With these features, an upper directory would refer to lower files, and could not be packed on its own.
    # `userxattr` turns the last two off, and the kernel refuses it beside `redirect_dir=off`.
    options = "index=off,userxattr" if in_user_namespace() else "index=off,redirect_dir=off,metacopy=off"
    if upper is None:
        mounts.with_short_paths(lower, lambda short: mounts.mount_read_only_overlay(short, root, options))
    else:
        work = make_root(directory / "work")
        mounts.with_short_paths(lower, lambda short: mounts.mount_overlay(short, upper, work, root, options))
    return root
