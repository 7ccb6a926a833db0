"""Limits the memory, processes and time of a sandboxed build, so that it cannot take its node down."""

import asyncio
import contextlib
from collections.abc import AsyncGenerator, Sequence
from dataclasses import dataclass
from pathlib import Path

from node_agent.runtime import cgroups, kernel_log
from node_agent.runtime.cgroups import CgroupLayout

BUILD_SWAP = 2 << 30
"""Half of a small server's memory is too little for many builds, so swap has to be a remedy."""
_CONTROLLERS = ("memory", "pids", "cpu")
_JOIN = 'while [ "$1" != -- ]; do echo $$ > "$1/cgroup.procs" || exit; shift; done; shift; exec "$@"'
"""A shell script: joins the cgroup directories before `--`, then runs the command after it."""
_REMOVAL_ATTEMPTS = 100


@dataclass(frozen=True, slots=True, kw_only=True)
class Limits:
    """The limits of one build."""

    memory: int
    """In bytes."""
    swap: int = 0
    """The bytes of the node's swap that the build may use beside its memory."""
    processes: int = 4096
    """Including threads."""
    seconds: float = 3600.0


@dataclass(frozen=True, slots=True)
class BuildCgroups:
    """Creates one cgroup per image build, using the same parent cgroup and cgroup driver as containers. A build
    therefore gets the same CPU share as one container."""

    layout: CgroupLayout
    parent: str
    systemd: bool

    @contextlib.asynccontextmanager
    async def create(self, build_id: str, limits: Limits) -> AsyncGenerator[Sequence[str]]:
        """Yield the arguments to put in front of a command so that it runs in a new cgroup with these limits."""
        if self.systemd:
            yield self._scope_command(build_id, limits)
            return
        try:
            yield ("sh", "-c", _JOIN, "sh", *self._create_directories(build_id, limits), "--")
        finally:
            for _ in range(_REMOVAL_ATTEMPTS):  # killed processes take a moment to exit
                if cgroups.remove(self.layout, self._path(build_id)):
                    break
                await asyncio.sleep(0.05)

    def ran_out_of_memory(self, build_id: str) -> bool:
        """Return whether the kernel killed one of the build's processes for lack of memory."""
        path = self._path(build_id)
        return kernel_log.oom_killed(path) if self.systemd else cgroups.oom_kills(self.layout, path) > 0

    def node_ran_out_of_memory(self, build_id: str) -> bool:
        """Return whether the kernel killed one of the build's processes below the build's own limit."""
        path = self._path(build_id)
        return any(
            Path(kill.cgroup).is_relative_to(path) and kill.came_from_above(path)
            for kill in kernel_log.oom_kills()
        )

    def _path(self, build_id: str) -> str:
        return cgroups.container_path(self.parent, build_id, systemd=self.systemd)

    def _scope_command(self, build_id: str, limits: Limits) -> Sequence[str]:
        properties = (
            f"MemoryMax={limits.memory}",
            f"MemorySwapMax={limits.swap}",
            f"TasksMax={limits.processes}",
        )
        return (
            *("systemd-run", "--scope", "--quiet", "--collect"),
            f"--slice={cgroups.slice_name(self.parent)}",
            f"--unit={Path(self._path(build_id)).name}",
            *(f"--property={each}" for each in properties),
            "--",
        )

    def _create_directories(self, build_id: str, limits: Limits) -> Sequence[str]:
        """Create the build's cgroup with these limits, and return its directories.

        If the kernel lacks a cgroup controller, that controller's limit is skipped, as it is for containers. `pyswarm
        doctor` reports missing controllers.
        """
        path, unified = self._path(build_id), self.layout.version == "v2"
        directories = {
            name: Path(self.layout.directory(path, name)) for name in _CONTROLLERS if self.layout.has(name)
        }
        for controller, directory in directories.items():
            directory.mkdir(parents=True, exist_ok=True)
            for parent in reversed(directory.parents) if unified else ():
                with contextlib.suppress(FileNotFoundError):  # above the hierarchy, or no such controller
                    _write(parent / "cgroup.subtree_control", f"+{controller}")
        memory = (
            {"max": limits.memory, "swap.max": limits.swap}
            if unified
            else {"limit_in_bytes": limits.memory, "memsw.limit_in_bytes": limits.memory + limits.swap}
        )
        for controller, settings in (("memory", memory), ("pids", {"max": limits.processes})):
            for name, value in settings.items() if controller in directories else ():
                with contextlib.suppress(FileNotFoundError):
                    _write(directories[controller] / f"{controller}.{name}", str(value))
        return [*dict.fromkeys(map(str, directories.values()))]


def _write(path: Path, text: str) -> None:
    """Write to an existing file."""
    with path.open("r+") as file:
        file.write(text)
