"""Named volumes on this node: storage, usage tracking, replicas, moves and backups."""

from node_agent.storage.tree_copy import copy_tree
from node_agent.volumes.store import (
    LocalVolume,
    VolumeStore,
    check_name,
    empty_directory,
    from_spec,
    tree_size,
)

__all__ = [
    "LocalVolume",
    "VolumeStore",
    "check_name",
    "copy_tree",
    "empty_directory",
    "from_spec",
    "tree_size",
]
