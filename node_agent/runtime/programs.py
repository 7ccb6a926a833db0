"""Finds and runs this node's OCI runtimes: runc, or another container runtime such as crun, gVisor's runsc or Kata."""

import asyncio
import fcntl
import os
import subprocess
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from node_agent.runtime import host
from node_agent.runtime.container import Container
from node_agent.runtime.processes import exits_within, kill_and_reap
from pyswarm.errors import Fatal, Invalid, Unavailable
from pyswarm.host import syscalls
from pyswarm.host.limits import lacking
from pyswarm.plumbing.concurrency import readable

_ALIASES: Mapping[str, str] = {"io.containerd.runc.v2": "runc", "oci": "runc"}
_WELL_KNOWN = ("crun", "kata-runtime", "runc", "runsc", "youki")
_TIMEOUT = 120.0
_CANCEL_GRACE = 5.0
"""Seconds that a cancelled command may take to finish. Killing `start` would leave its container half started."""
_LOCK_POLL_INTERVAL = 0.005


class OciRuntimes:
    """Locates and runs this node's OCI runtimes, such as runc or crun. All of them use the same state directory."""

    def __init__(self, root: Path, default: str, *, systemd: bool) -> None:
        """Find the OCI runtimes in PATH. Raises MissingProgram if the `default` runtime is not installed."""
        self.root = root
        self.environment = {
            "PATH": os.environ.get("PATH", "/usr/sbin:/usr/bin:/sbin:/bin"),
            # The runtime runs for a few milliseconds and never fills the heap, so garbage collection only wastes time.
            "GOGC": "off",
        }
        self._default = default
        self._systemd = systemd
        self._paths: dict[str, str] = {}
        self.path("")

    def names(self) -> Sequence[str]:
        """Return the OCI runtimes that a spec may use on this node."""
        installed = (name for name in _WELL_KNOWN if host.installed(name))
        return sorted({self._default, *installed})

    def path(self, name: str) -> str:
        """Return the path of an OCI runtime by name. Only known runtimes are accepted, because the program runs as
        root."""
        wanted = _ALIASES.get(name, name) or self._default
        path = self._paths.get(wanted)
        if path is None:
            names = self.names()
            if wanted not in names:
                raise Invalid(
                    f"runtime: {wanted!r} is not an OCI runtime on this node; available: {', '.join(names)}"
                )
            path = host.program(wanted, wanted, "the OCI runtime")
            self._paths[wanted] = path
        return path

    async def run_exclusive(self, container: Container, *arguments: str) -> tuple[int, str]:
        """Run a lifecycle command for a container, after any that a killed agent left running. Raises Unavailable.

        The runtimes do not lock their state, so the command inherits a lock on the bundle.
        """
        try:
            lock = os.open(container.bundle, os.O_RDONLY | os.O_CLOEXEC)
        except FileNotFoundError:  # deleted meanwhile
            return await self.run(container.record.runtime, *arguments, container.task_id)
        try:
            async with asyncio.timeout(_TIMEOUT):
                await _acquire(lock)
                return await self.run(
                    container.record.runtime, *arguments, container.task_id, inherit=(lock,)
                )
        except TimeoutError:
            raise Unavailable(
                f"the OCI runtime did not finish `{arguments[0]}` for task {container.task_id} "
                f"in {_TIMEOUT:.0f} seconds"
            ) from None
        finally:
            fcntl.flock(lock, fcntl.LOCK_UN)  # a hook's process may still have the descriptor
            os.close(lock)

    async def run(self, runtime: str, *arguments: str, inherit: Sequence[int] = ()) -> tuple[int, str]:
        """Run the OCI runtime, which gets the descriptors `inherit`, and return its exit code and output."""
        argv = [runtime, f"--root={self.root}"]
        if self._systemd:
            argv.append("--systemd-cgroup")
        process, reader = _spawn([*argv, *arguments], self.environment, inherit)
        descriptor = syscalls.pidfd_open(process.pid)
        try:
            await readable(descriptor)
            os.set_blocking(reader, False)
            output = b""
            with suppress(BlockingIOError):
                output = os.read(reader, 1 << 16)
        except asyncio.CancelledError:
            await exits_within(descriptor, _CANCEL_GRACE)
            raise
        finally:
            if process.poll() is None:
                kill_and_reap(process)
            os.close(descriptor)
            os.close(reader)
        return process.returncode, output.decode(errors="replace")


async def _acquire(lock: int) -> None:
    while True:
        with suppress(BlockingIOError):
            return fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        await asyncio.sleep(_LOCK_POLL_INTERVAL)


def _spawn(
    argv: Sequence[str], environment: dict[str, str], inherit: Sequence[int]
) -> tuple[subprocess.Popen[bytes], int]:
    """Start a process, and return it with a descriptor for reading its stdout and stderr."""
    reader, writer = os.pipe()
    try:
        process = subprocess.Popen(
            argv,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=writer,
            stderr=writer,
            pass_fds=inherit,
            start_new_session=True,
        )
    except OSError as error:
        os.close(reader)
        if lacking(error):
            raise
        raise Fatal(f"cannot run {argv[0]}: {error.strerror}") from None
    finally:
        os.close(writer)
    return process, reader
