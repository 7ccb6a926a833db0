"""Reads how much memory a node has, and derives the limit of its builds."""

import os
from contextlib import suppress
from pathlib import Path, PurePosixPath

from node_agent.runtime.cgroups import CgroupLayout


def node_memory(layout: CgroupLayout, container_cgroup: str) -> int:
    """Return the bytes that all containers share: the machine's memory, or a lower limit of a cgroup above theirs."""
    limits = [os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")]
    name = "memory.max" if layout.version == "v2" else "memory.limit_in_bytes"
    for parent in PurePosixPath(container_cgroup).parents:
        with suppress(OSError, ValueError):  # no such cgroup, or "max"
            limits.append(int(Path(layout.directory(str(parent), "memory"), name).read_text()))
    return min(limits)


def build_limit(layout: CgroupLayout, memory: int) -> int:
    """Return the default memory limit of a build step, or 0 if the kernel cannot enforce one."""
    controllers = list(layout.v1)
    with suppress(OSError):
        controllers += Path(layout.unified, "cgroup.subtree_control").read_text().split()
    return memory * 3 // 4 if "memory" in controllers else 0
