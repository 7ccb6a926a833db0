"""Gathers the facts about this machine's health. `checks` evaluates them."""

import contextlib
import os
import platform
import re
import shutil
import socket
import subprocess
from collections.abc import Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from pathlib import Path

from node_agent.health.nameservers import unresponsive
from node_agent.health.store import Store, inspect_store
from node_agent.network import firewalls
from node_agent.network.host import lacks_ipv6_forwarding
from pyswarm.errors import PyswarmError
from pyswarm.host import json_records, manager_findings
from pyswarm.host.nodeconfig import DAMAGED_RECORDS, STATE_DIR, NodeConfig
from pyswarm.objects import DiskShortage
from pyswarm.transport import pki

PROGRAMS = ("etcd", "runc", "conmon", "buildah", "nft", "catatonit")
"""The programs that a node needs."""
_VERSION_ARGUMENT = {"haproxy": "-v", "restic": "version"}
_ROOT_ONLY_PATH = "/usr/local/sbin:/usr/sbin:/sbin"
"""Directories that the daemons search, but that other users' PATH lacks on Debian."""
LINKS = ("bridge", "veth", "vxlan")
"""The kinds of network interface that the kernel must support for container networks."""
LOSS_REPORTED = 7 * 86_400.0
"""Seconds for which a damaged record of the store is reported."""
SHORTAGES_FILE = "disk-shortages.json"
"""The file in the agent's run directory that `data_disks` writes."""
CONNECT_TIMEOUT = 2.0
"""Seconds that another machine has to accept a connection."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Disk:
    path: str
    size: int = 0
    free: int = 0
    files: int = 0
    free_files: int = 0
    read_only: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class ConnectionTest:
    """A TCP connection to another machine that the health check tests, and its result."""

    name: str
    address: str
    port: int = 0
    what: str = ""
    error: str = ""
    """`refused`, `no answer` or the kernel's error; "" if the connection succeeded."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MachineState:
    """The facts gathered about a machine's health.

    Fields that were not gathered keep their defaults, which no check reports as a problem.
    """

    now: float
    kernel: str = ""
    missing_modules: tuple[str, ...] = ()
    controllers: frozenset[str] = frozenset({"cpu", "memory", "pids"})
    programs: Mapping[str, str] = field(default_factory=dict[str, str])
    """Maps each required program to its version, or to "" if it is not installed."""
    disks: tuple[Disk, ...] = ()
    shortages: tuple[DiskShortage, ...] = ()
    """What the agent has last found on the other disks that tasks write to."""
    memory: int = 0
    memory_free: int = 0
    clock_offset: float = 0.0
    """Seconds that this machine's clock is ahead of the managers'."""
    certificate_since: float = 0.0
    certificate_until: float = 0.0
    nameservers: tuple[str, ...] | None = None
    silent_nameservers: tuple[str, ...] = ()
    """The nameservers that were queried and did not answer."""
    lacks_ipv6_forwarding: bool = False
    blocking_firewalls: tuple[str, ...] = ()
    store: Store = field(default_factory=Store)
    """The state of etcd, if this node is a manager."""
    lost_objects: tuple[str, ...] = ()
    """The objects whose damaged records this manager has recently taken out of the store."""
    manager: tuple[manager_findings.ManagerFinding, ...] = ()
    """The problems that this node's manager reports about itself."""
    connections: tuple[ConnectionTest, ...] = ()


def gather(
    config: NodeConfig | None,
    now: float,
    managers_now: float,
    others: Iterable[ConnectionTest] = (),
    *,
    resolving: bool = False,
) -> MachineState:
    """Gather all facts about this machine's health.

    `others` are the connections to other machines to test. If `resolving` is true, the nameservers are tested too.
    Takes seconds if a machine or nameserver does not answer.
    """
    nameservers = _nameservers()
    with ThreadPoolExecutor(max_workers=32) as pool:
        connections = list(pool.map(_test_connection, others))
        programs = dict(zip(PROGRAMS, pool.map(_version, PROGRAMS), strict=True))
    return replace(
        gather_cheap(config, now),
        kernel=platform.release(),
        missing_modules=_missing_links(),
        controllers=_controllers(),
        programs=programs,
        clock_offset=now - managers_now,
        nameservers=nameservers,
        lacks_ipv6_forwarding=config is not None and lacks_ipv6_forwarding(),
        blocking_firewalls=firewalls.find_blocking() if config is not None else (),
        silent_nameservers=tuple(unresponsive(nameservers)) if resolving else (),
        store=inspect_store(config) if config is not None and config.role == "manager" else Store(),
        connections=tuple(connections),
    )


def gather_cheap(config: NodeConfig | None, now: float) -> MachineState:
    """Gather only the facts that are cheap to read and change while a node runs."""
    memory = meminfo()
    since = until = 0.0
    if config is not None:
        with contextlib.suppress(PyswarmError):
            identity = pki.identity(config.cert("node.pem"))
            since, until = identity.not_before, identity.not_after
    state = config.state if config is not None else STATE_DIR
    return MachineState(
        now=now,
        disks=(_disk(state),),
        shortages=_shortages(config.run) if config is not None else (),
        memory=memory.get("MemTotal", 0),
        memory_free=memory.get("MemAvailable", 0),
        manager=manager_findings.read_all(config.run) if config is not None else (),
        certificate_since=since,
        certificate_until=until,
        lost_objects=_lost_objects(state / DAMAGED_RECORDS, now),
    )


def _shortages(run: Path) -> tuple[DiskShortage, ...]:
    return tuple(json_records.read(run / "agent" / SHORTAGES_FILE, list[DiskShortage]) or ())


def _lost_objects(directory: Path, now: float) -> tuple[str, ...]:
    with contextlib.suppress(OSError):
        recent = (path for path in directory.glob("*.json") if now - path.stat().st_mtime < LOSS_REPORTED)
        return tuple(sorted(json_records.read(path, str) or path.stem for path in recent))
    return ()


def _disk(path: Path) -> Disk:
    """Return the state of the disk that holds `path`, or would hold it."""
    existing = next(each for each in (path, *path.parents) if each.exists())
    return replace(measure_disk(existing), path=str(path))


def measure_disk(path: Path) -> Disk:
    found = os.statvfs(path)
    return Disk(
        path=str(path),
        size=found.f_blocks * found.f_frsize,
        free=found.f_bavail * found.f_frsize,
        files=found.f_files,
        free_files=found.f_favail,
        read_only=bool(found.f_flag & os.ST_RDONLY),
    )


def meminfo() -> Mapping[str, int]:
    """Return the values of /proc/meminfo, in bytes."""
    lines = (line.split() for line in Path("/proc/meminfo").read_text().splitlines())
    return {fields[0].rstrip(":"): int(fields[1]) * 1024 for fields in lines}


def versions(programs: Iterable[str]) -> dict[str, str]:
    """Return the version of each program, as `_version` does. `python` is the one that runs pyswarm."""
    return {name: platform.python_version() if name == "python" else _version(name) for name in programs}


def _version(program: str) -> str:
    """Return a program's version: "" if it is missing, "?" if it prints none."""
    found = shutil.which(program) or shutil.which(program, path=_ROOT_ONLY_PATH)
    if found is None:
        return ""
    done = subprocess.run(
        [found, _VERSION_ARGUMENT.get(program, "--version")], capture_output=True, text=True, check=False
    )
    version = re.search(r"\d+\.\d+[\w.+~-]*", done.stdout + done.stderr)
    return version[0] if version else "?"


def _missing_links() -> tuple[str, ...]:
    """Return the kinds of network interface that the kernel cannot create.

    Each is tried in a temporary network namespace.
    """
    if os.geteuid() != 0:
        return ()
    extra_arguments = {"vxlan": ("id", "1", "dstport", "4789")}
    return tuple(
        kind
        for kind in LINKS
        if subprocess.run(
            ["unshare", "--net", "ip", "link", "add", "probe", "type", kind, *extra_arguments.get(kind, ())],
            capture_output=True,
            check=False,
        ).returncode
    )


def _controllers() -> frozenset[str]:
    """Return the enabled controllers of cgroup v1 or v2."""
    with contextlib.suppress(OSError):
        return frozenset(Path("/sys/fs/cgroup/cgroup.controllers").read_text().split())
    rows = [line.split() for line in Path("/proc/cgroups").read_text().splitlines()[1:]]
    return frozenset(row[0] for row in rows if row[3] == "1")


def _nameservers() -> tuple[str, ...]:
    with contextlib.suppress(OSError):
        lines = Path("/etc/resolv.conf").read_text().splitlines()
        return tuple(
            fields[1] for fields in map(str.split, lines) if fields[:1] == ["nameserver"] and fields[1:]
        )
    return ()


def _test_connection(connection: ConnectionTest) -> ConnectionTest:
    try:
        socket.create_connection((connection.address, connection.port), CONNECT_TIMEOUT).close()
    except ConnectionRefusedError:
        return replace(connection, error="refused")
    except TimeoutError:
        return replace(connection, error=f"no answer in {CONNECT_TIMEOUT:.0f} s")
    except OSError as error:
        return replace(connection, error=error.strerror or str(error))
    return connection
