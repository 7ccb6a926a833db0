"""Reads and replaces the node's directories that volumes stand for. See `pyswarm.rules.volumes.directories`.

Nothing is mounted for them, so that removing such a volume, or the agent's state, can never reach the directory. A
bound file is saved through a copy in the volume's own data directory. All calls block."""

import shutil
import stat
from collections.abc import Generator, Iterable
from contextlib import contextmanager
from pathlib import Path

from node_agent.storage import confined, mounts
from node_agent.storage.tree_copy import copy_into, copy_tree, overwrite_file, update_tree
from node_agent.volumes.store import empty_directory, remove_tree, tree_size
from pyswarm.docker.human import decimal_size
from pyswarm.errors import Invalid, NoSpace
from pyswarm.host import durable, full_disk, presence
from pyswarm.objects.anonymous_volumes import is_within
from pyswarm.rules.data.mounts import is_machine_path
from pyswarm.rules.volumes.directories import OPT_OUT

_FILE_MARK = ".pyswarm-single-file"
"""Beside a bound file's copy. It tells a restore to create a file, and not a directory with that file."""


def resolve(path: str, *, written: Iterable[str], own: Iterable[Path]) -> Path:
    """Return the path without symbolic links. Raises Invalid unless all its files can be saved and replaced.

    `written` are the paths that containers write to, and `own` are the directories of pyswarm's state and backups."""
    real = Path(path).resolve()
    links = [part for part in (Path(path), *Path(path).parents) if part.is_symlink()]
    if any(is_within(str(link.parent), top) for top in written for link in links):
        raise Invalid(
            f"{path} leads through a symbolic link that a container can change: bind its target instead"
        )
    if is_machine_path(str(real)):
        raise Invalid(f"{path} leads to {real}, which belongs to the system")
    for directory in map(Path.resolve, own):
        if directory.is_relative_to(real) or real.is_relative_to(directory):
            raise Invalid(
                f"{path} overlaps with pyswarm's own files in {directory}: keep the two apart. {OPT_OUT}"
            )
    if inner := [point for point in mounts.mounts_below(real) if point != str(real)]:
        raise Invalid(
            f"{path} has another file system at {inner[-1]}: bind directories that have none inside. {OPT_OUT}"
        )
    return real


def copy_file(path: Path, data: Path) -> None:
    """Make the directory `data` hold a copy of a bound file. A socket or a device has nothing to save."""
    empty_directory(data)
    with _pinned(path) as file:
        if file.is_file():
            copy_into(file, data, path.name)
    (data / _FILE_MARK).touch()


def replace_content(path: Path, new: Path, old: Path) -> None:
    """Give a directory or file the content of `new`, after copying its own to `old`. It may be a mount point.

    After a crash, a second call finishes the work. After an error, the path has its old content again."""
    is_file = presence.exists(new / _FILE_MARK)
    if is_file and not presence.exists(new / path.name) and not path.is_dir():
        return  # it was a socket or a device
    if not path.exists():
        confined.make_directories(Path("/"), str(path.parent if is_file else path))
        if is_file:
            path.touch()
    if not presence.exists(old):
        _keep(path, new, old)
    try:
        _fill(path, new)
    except Invalid:
        _fill(path, old)
        remove_tree(old)
        raise


def find_shortage(path: Path, new: Path) -> str | None:
    """Return which disk lacks the room for `replace_content`. The present files are kept on the disk of `new`."""
    present, state = path.stat().st_size if path.is_file() else tree_size(path), shutil.disk_usage(new)
    if present > state.free - full_disk.reserved_for_services(state.total):
        return f"No space left in pyswarm's state directory to keep the {decimal_size(present)} of {path}"
    needed = tree_size(new) - (0 if path.stat().st_dev == new.stat().st_dev else present)
    if (lacking := needed - shutil.disk_usage(path).free) > 0:
        return f"No space left for the restored files of {path}: its disk lacks {decimal_size(lacking)}"
    return None


def _keep(path: Path, new: Path, old: Path) -> None:
    unfinished = old.with_suffix(".partial")
    remove_tree(unfinished)
    if shortage := find_shortage(path, new):
        raise NoSpace(shortage)
    unfinished.mkdir()
    if path.is_file():
        copy_file(path, unfinished)
    else:
        with _pinned(path) as directory:
            copy_tree(directory, unfinished, overlay_attributes=True)
    mounts.sync_filesystem(unfinished)
    durable.rename(unfinished, old)


def _fill(path: Path, source: Path) -> None:
    with _pinned(path) as target:
        if target.is_dir():
            _clear(target, source)
            update_tree(source, target)
        else:
            with confined.path_in_root(source, path.name, symlinks=False) as saved:
                overwrite_file(saved, target)
    mounts.sync_filesystem(path if path.is_dir() else path.parent)


def _clear(target: Path, source: Path) -> None:
    """Remove all but the directories that `source` has too, because a reader may have mounted one of them."""
    staying = {name for name, status in confined.walk(source) if stat.S_ISDIR(status.st_mode)}
    for name, status in list(confined.walk(target)):
        if name not in staying or not stat.S_ISDIR(status.st_mode):
            with confined.located(target, name) as path:
                if path is not None:
                    confined.remove(path)


@contextmanager
def _pinned(path: Path) -> Generator[Path]:
    """Pin a resolved path, unless a part of it has become a link. Turns the block's OSError into Invalid."""
    try:
        with confined.path_in_root("/", str(path), symlinks=False) as pinned:
            yield pinned
    except OSError as error:
        raise Invalid(f"cannot copy the files of {path}: {error.strerror} ({error.filename})") from None
