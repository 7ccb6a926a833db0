"""Creates or deletes an entry of the build cache completely or not at all."""

from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager, suppress
from pathlib import Path

from node_agent.images.builds.layers.overlay import make_root
from node_agent.threads import in_thread
from node_agent.volumes.store import remove_tree
from pyswarm.plumbing.clock import RandomIds

FILES = "files"
"""The subdirectory of an entry that steps write to. The entry itself is out of their reach."""


@asynccontextmanager
async def staged(entry: Path, scratch: Path) -> AsyncGenerator[Path]:
    """Yield an empty directory below `scratch`. Unless the block raises, it becomes `entry / FILES`."""
    draft = scratch / f"entry-{RandomIds().new_id()}"

    def prepare() -> Path:
        for directory in (entry.parent, scratch, draft):
            directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        return make_root(draft / FILES)

    try:
        yield await in_thread(prepare)
        await in_thread(draft.rename, entry)
    except BaseException:
        await in_thread(remove_tree, draft)
        raise


def delete_entry(entry: Path, scratch: Path) -> None:
    """Delete a directory. It is moved away first, so that a crash cannot leave half a cache for builds to use."""
    with suppress(OSError):  # it is gone already, or the disk is full
        scratch.mkdir(mode=0o700, exist_ok=True)
        entry = entry.rename(scratch / f"deleted-{RandomIds().new_id()}")
    remove_tree(entry)
