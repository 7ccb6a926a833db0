"""Control groups: the host's hierarchies, the paths of containers' cgroups, and their usage files.

Supports v1 (one hierarchy per controller), hybrid (v1 plus an empty v2) and v2, and both drivers: with `cgroupfs` the
OCI runtime creates the directories, and with `systemd` it asks systemd for a scope. The files are documented in the
kernel's admin-guide (cgroup-v1 and cgroup-v2)."""

import errno
import os
import signal
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from itertools import chain
from pathlib import Path
from typing import Literal

from pyswarm.objects import UsageCounters

Version = Literal["v1", "hybrid", "v2"]
_LIMITING = {"cpu": "cpu", "cpuset": "cpuset", "io": "blkio", "memory": "memory", "pids": "pids"}
"""The controllers that enforce containers' limits: the name in cgroup v2, and the name in v1."""
UNLIMITED = 1 << 62
"""A memory limit at or above this value means unlimited (v1 reports the largest page-aligned signed number)."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CgroupLayout:
    """A machine's cgroup hierarchies.

    `v1` maps a controller (or `name=systemd`) to its mount point. `unified` is the mount point of cgroup2, or "" if
    there is none. The boolean fields record which optional cgroup features the kernel has.
    """

    version: Version = "v2"
    v1: Mapping[str, str] = field(default_factory=dict[str, str])
    unified: str = "/sys/fs/cgroup"
    swap: bool = True
    """Whether the cgroups can limit swap."""
    blkio_weight: bool = True
    realtime: bool = False
    namespaces: bool = True
    missing: tuple[str, ...] = ()
    """The controllers for limits that are disabled or not delegated to this machine, by their cgroup v2 names."""

    def directories(self, path: str) -> list[str]:
        """Return the directories of a cgroup, one per hierarchy. `path` is the cgroup's path from the root of a
        hierarchy.
        """
        roots = dict.fromkeys(self.v1.values())
        if self.unified:
            roots[self.unified] = None
        return [root + path for root in roots]

    def directory(self, path: str, controller: str) -> str:
        """Return the directory that holds a controller's files (such as those of `memory`) for the cgroup `path`."""
        return self.v1.get(controller, self.unified) + path

    def has(self, controller: str) -> bool:
        return controller in self.v1 if self.version != "v2" else controller not in self.missing


def detect(mountinfo: str | None = None) -> CgroupLayout:
    """Detect this machine's layout from /proc/self/mountinfo and the files at the root of each hierarchy."""
    text = Path("/proc/self/mountinfo").read_text() if mountinfo is None else mountinfo
    v1, unified = parse_mountinfo(text)
    version: Version = "v2" if unified and not v1 else "hybrid" if unified else "v1"
    namespaces = Path("/proc/self/ns/cgroup").exists()
    if version == "v2":
        available = _read(f"{unified}/cgroup.controllers").split()
        # The root cgroup has no limit files, so look for them in its children.
        return CgroupLayout(
            version=version,
            unified=unified,
            swap=_exists_below(unified, "memory.swap.max") or not _exists_below(unified, "memory.max"),
            blkio_weight=_exists_below(unified, "io.weight") or _exists_below(unified, "io.bfq.weight"),
            namespaces=namespaces,
            missing=tuple(name for name in _LIMITING if name not in available),
        )
    return CgroupLayout(
        version=version,
        v1=v1,
        unified=unified,
        swap=Path(v1.get("memory", "/nonexistent"), "memory.memsw.limit_in_bytes").exists(),
        blkio_weight=any(
            Path(v1.get("blkio", "/nonexistent"), name).exists()
            for name in ("blkio.weight", "blkio.bfq.weight")
        ),
        realtime=Path(v1.get("cpu", "/nonexistent"), "cpu.rt_runtime_us").exists(),
        namespaces=namespaces,
        missing=tuple(name for name, v1_name in _LIMITING.items() if v1_name not in v1),
    )


def parse_mountinfo(text: str) -> tuple[dict[str, str], str]:
    """Return the v1 mount points by controller, and the cgroup2 mount point or "". The first mount wins."""
    v1: dict[str, str] = {}
    unified = ""
    for line in text.splitlines():
        before, separator, after = line.partition(" - ")
        fields, tail = before.split(), after.split()
        if not separator or len(fields) < 5 or len(tail) < 3:
            continue
        point = fields[4].encode().decode("unicode_escape")
        if tail[0] == "cgroup2":
            unified = unified or point
        elif tail[0] == "cgroup":
            for option in tail[2].split(","):
                if option not in ("rw", "ro", "xattr", "clone_children", "noprefix", "release_agent"):
                    v1.setdefault(option, point)
    return v1, unified


def _exists_below(root: str, name: str) -> bool:
    with suppress(OSError), os.scandir(root) as entries:
        return any(entry.is_dir() and Path(entry.path, name).exists() for entry in entries)
    return False


# ---------------------------------------------------------------------------------------------- names


def container_path(parent: str, task_id: str, *, systemd: bool) -> str:
    """Return the path of a task's cgroup below the cgroup `parent`. The path starts at the root of a cgroup hierarchy,
    and is the same in all of them.
    """
    if not systemd:
        return f"/{parent.strip('/')}/{task_id}".replace("//", "/")
    return f"{_expand(slice_name(parent))}/pyswarm-{task_id}.scope"


def runtime_path(parent: str, task_id: str, *, systemd: bool) -> str:
    """Return a task's cgroup as the OCI `cgroupsPath`, which for systemd is runc's `slice:prefix:name`."""
    if not systemd:
        return container_path(parent, task_id, systemd=False)
    return f"{slice_name(parent)}:pyswarm:{task_id}"


SCOPE_PROPERTIES: Mapping[str, str] = {"org.systemd.property.Before": "['pyswarm-agent.service']"}
"""OCI annotations that order each container's systemd scope relative to the agent's service. At shutdown, systemd then
stops the agent before the containers, which lets the agent stop them itself.
"""


def slice_name(parent: str) -> str:
    """Convert `/pyswarm` to `pyswarm.slice`. A name that is already a slice is unchanged."""
    last = parent.strip("/").rpartition("/")[2] or "system"
    return last if last.endswith(".slice") else f"{last}.slice"


def _expand(name: str) -> str:
    """Return a slice's path: `a-b.slice` is at `/a.slice/a-b.slice` (systemd.slice(5))."""
    stem, path, prefix = name.removesuffix(".slice"), "", ""
    for part in stem.split("-"):
        prefix = f"{prefix}-{part}" if prefix else part
        path += f"/{prefix}.slice"
    return path


# ---------------------------------------------------------------------------------------------- reading


@dataclass(frozen=True, slots=True, kw_only=True)
class Usage:
    """A cgroup's resource usage at one moment, in bytes and nanoseconds."""

    cpu_nanos: int
    memory: int
    """Memory in use, excluding inactive page cache, as in `docker stats`."""
    memory_cache: int = 0
    """Page cache, whether or not it can be reclaimed."""
    memory_rss: int = 0
    memory_limit: int
    """The memory limit; 0 means unlimited."""
    pids: int
    block_read: int
    block_write: int
    counters: UsageCounters


def usage(layout: CgroupLayout, path: str) -> Usage | None:
    """Return the usage of the cgroup at `path`, or None if it does not exist. Missing files count as 0.

    Without the memory or the pids controller, those values come from the cgroup's processes.
    """
    used = _usage_v2(layout, path) if layout.version == "v2" else _usage_v1(layout, path)
    if used is not None and "memory" in layout.missing:
        resident = sum(map(_resident_bytes, processes(layout, path)))
        used = replace(used, memory=resident, memory_rss=resident)
    if used is not None and "pids" in layout.missing:
        used = replace(used, pids=len(processes(layout, path)))
    return used


def _resident_bytes(pid: int) -> int:
    pages = _read(f"/proc/{pid}/statm").split()
    return int(pages[1]) * os.sysconf("SC_PAGE_SIZE") if pages else 0


def _usage_v1(layout: CgroupLayout, path: str) -> Usage | None:
    memory = layout.directory(path, "memory")
    used = _number(f"{memory}/memory.usage_in_bytes")
    cpu = _number(f"{layout.directory(path, 'cpuacct')}/cpuacct.usage")
    if used is None and cpu is None:
        return None
    parts = _keys(f"{memory}/memory.stat")
    limit = _number(f"{memory}/memory.limit_in_bytes") or 0
    blkio = layout.directory(path, "blkio")
    read, written = _v1_io(f"{blkio}/blkio.throttle.io_service_bytes")
    reads, writes = _v1_io(f"{blkio}/blkio.throttle.io_serviced")
    ticks = _keys(f"{layout.directory(path, 'cpuacct')}/cpuacct.stat")
    tick_nanos = 1_000_000_000 // os.sysconf("SC_CLK_TCK")
    throttling = _keys(f"{layout.directory(path, 'cpu')}/cpu.stat")
    return Usage(
        cpu_nanos=cpu or 0,
        memory=max(0, (used or 0) - parts.get("total_inactive_file", 0)),
        memory_cache=parts.get("total_cache", 0),
        memory_rss=parts.get("total_rss", 0),
        memory_limit=0 if limit >= UNLIMITED else limit,
        pids=_number(f"{layout.directory(path, 'pids')}/pids.current") or 0,
        block_read=read,
        block_write=written,
        counters=UsageCounters(
            user_nanos=ticks.get("user", 0) * tick_nanos,
            system_nanos=ticks.get("system", 0) * tick_nanos,
            periods=throttling.get("nr_periods", 0),
            throttled_periods=throttling.get("nr_throttled", 0),
            throttled_nanos=throttling.get("throttled_time", 0),
            reads=reads,
            writes=writes,
        ),
    )


def _v1_io(name: str) -> tuple[int, int]:
    """Return a blkio file's totals for reading and for writing, over all devices."""
    totals = {"Read": 0, "Write": 0}
    for line in (_read(f"{name}_recursive") or _read(name)).splitlines():
        fields = line.split()
        if len(fields) == 3 and fields[1] in totals:
            totals[fields[1]] += int(fields[2])
    return totals["Read"], totals["Write"]


def _usage_v2(layout: CgroupLayout, path: str) -> Usage | None:
    base = layout.unified + path
    cpu = _keys(f"{base}/cpu.stat")
    if not cpu and not Path(base).is_dir():
        return None
    parts = _keys(f"{base}/memory.stat")
    io = dict.fromkeys(("rbytes", "wbytes", "rios", "wios"), 0)
    for item in _read(f"{base}/io.stat").split():
        key, _, value = item.partition("=")
        if key in io:
            io[key] += int(value)
    # Throttling is counted where the limit applies, which with crun can be a child of the systemd scope.
    throttling = max(
        cpu,
        _keys(f"{base}/container/cpu.stat"),
        key=lambda stat: (stat.get("nr_throttled", 0), stat.get("nr_periods", 0)),
    )
    return Usage(
        cpu_nanos=cpu.get("usage_usec", 0) * 1000,
        memory=max(0, (_number(f"{base}/memory.current") or 0) - parts.get("inactive_file", 0)),
        memory_cache=parts.get("file", 0),
        memory_rss=parts.get("anon", 0),
        # crun uses a child of the systemd scope, and Debian 12's may set the limit only there.
        memory_limit=_number(f"{base}/container/memory.max") or _number(f"{base}/memory.max") or 0,
        pids=_number(f"{base}/pids.current") or 0,
        block_read=io["rbytes"],
        block_write=io["wbytes"],
        counters=UsageCounters(
            user_nanos=cpu.get("user_usec", 0) * 1000,
            system_nanos=cpu.get("system_usec", 0) * 1000,
            periods=throttling.get("nr_periods", 0),
            throttled_periods=throttling.get("nr_throttled", 0),
            throttled_nanos=throttling.get("throttled_usec", 0) * 1000,
            reads=io["rios"],
            writes=io["wios"],
        ),
    )


def oom_kills(layout: CgroupLayout, path: str) -> int:
    """Return the number of OOM kills in the cgroup, or 0 if it does not exist."""
    name = "memory.events" if layout.version == "v2" else "memory.oom_control"
    return _keys(f"{layout.directory(path, 'memory')}/{name}").get("oom_kill", 0)


def processes(layout: CgroupLayout, path: str) -> list[int]:
    """Return the sorted process ids in the cgroup and its descendants."""
    controller = "pids" if layout.has("pids") else "memory"
    found: set[int] = set()
    for directory in _below(layout.directory(path, controller)):
        found.update(int(pid) for pid in _read(f"{directory}/cgroup.procs").split())
    return sorted(found)


# -------------------------------------------------------------------------- thawing, killing, removing


def thaw(layout: CgroupLayout, path: str) -> None:
    """Resume the processes of a frozen cgroup."""
    name, value = ("cgroup.freeze", "0") if layout.version == "v2" else ("freezer.state", "THAWED")
    with suppress(OSError):
        Path(layout.directory(path, "freezer"), name).write_text(value)


def kill(layout: CgroupLayout, path: str) -> None:
    """Send SIGKILL to every process in the cgroup and its descendants. Does not wait for them to exit."""
    if layout.version == "v2":
        with suppress(OSError):
            Path(f"{layout.unified}{path}/cgroup.kill").write_text("1")
            return
    for pid in processes(layout, path):
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)


def remove(layout: CgroupLayout, path: str) -> bool:
    """Remove the cgroup and its descendants from every hierarchy. Returns False if one is still in use."""
    gone = True
    for directory in layout.directories(path):
        gone = _remove_tree(directory) and gone
    return gone


def stop_slice(layout: CgroupLayout, name: str) -> bool:
    """Stop a systemd slice, which removes its cgroups. Returns False if a process is still in it. Empty scopes in the
    slice do not prevent the stop; they may remain for a while, because systemd removes them with a delay.
    """
    path = _expand(name)
    members = (Path(top).glob("**/cgroup.procs") for top in layout.directories(path))
    if any(processes.read_text() for processes in chain.from_iterable(members)):
        return False
    stopped = subprocess.run(["systemctl", "stop", name], capture_output=True, check=False)
    # With cgroup v1, systemd manages only some hierarchies; the OCI runtime created the slice in the others.
    return remove(layout, path) and stopped.returncode == 0


def _remove_tree(directory: str) -> bool:
    """Remove a cgroup directory. Its children are visited only if rmdir fails, because most cgroups have none."""
    try:
        os.rmdir(directory)  # noqa: PTH106 (a hot path)
        return True
    except FileNotFoundError:
        return True
    except OSError as error:
        if error.errno not in (errno.EBUSY, errno.ENOTEMPTY):
            return False
    children = list(_below(directory))[1:]
    for child in reversed(children):
        with suppress(OSError):
            os.rmdir(child)  # noqa: PTH106
    if not children:
        return False
    try:
        os.rmdir(directory)  # noqa: PTH106
    except FileNotFoundError:
        pass
    except OSError:
        return False
    return True


def _below(directory: str) -> Iterator[str]:
    """Yield the directory and all its descendants, parents first."""
    yield directory
    try:
        with os.scandir(directory) as entries:
            names = sorted(entry.path for entry in entries if entry.is_dir(follow_symlinks=False))
    except OSError:
        return
    for name in names:
        yield from _below(name)


def _read(name: str) -> str:
    """Return a file's text, or "" if it cannot be read."""
    try:
        descriptor = os.open(name, os.O_RDONLY | os.O_CLOEXEC)
    except OSError:
        return ""
    try:
        return os.read(descriptor, 1 << 16).decode()
    except OSError:
        return ""
    finally:
        os.close(descriptor)


def _number(name: str) -> int | None:
    text = _read(name).strip()
    return int(text) if text.isdecimal() else None


def _keys(name: str) -> dict[str, int]:
    """Parse a file of `name number` lines."""
    result: dict[str, int] = {}
    for line in _read(name).splitlines():
        key, _, value = line.partition(" ")
        if value.isdecimal():
            result[key] = int(value)
    return result
