"""The OCI runtimes of this node: which there are, and running one."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from node_agent.runtime import host
from node_agent.runtime.processes import readable
from pyswarm.errors import Fatal, Invalid
from pyswarm.host.limits import lacking

_ALIASES: Mapping[str, str] = {"io.containerd.runc.v2": "runc", "oci": "runc"}
_WELL_KNOWN = ("crun", "kata-runtime", "runc", "runsc", "youki")


class OciRuntimes:
    """runc and its like, over one directory for their state."""

    def __init__(self, root: Path, default: str, named: Mapping[str, str], *, systemd: bool) -> None:
        """`named` maps names that a spec may ask for to programs, beside those in PATH. MissingProgram when the default
        one is not installed."""
        self.root = root
        self.environment = {
            "PATH": os.environ.get("PATH", "/usr/sbin:/usr/bin:/sbin:/bin"),
            # Runs of a few milliseconds that never fill the heap: collecting garbage only costs.
            "GOGC": "off",
        }
        self._default = default
        self._named = dict(named)
        self._systemd = systemd
        self._paths: dict[str, str] = {}
        self.path("")

    def names(self) -> Sequence[str]:
        """The OCI runtimes that a spec may name on this node."""
        installed = (name for name in _WELL_KNOWN if host.installed(name))
        return sorted({self._default, *self._named, *installed})

    def path(self, name: str) -> str:
        """The program of an OCI runtime by the name that a spec gives it: only what is meant to be one, since
        it is run as root."""
        wanted = _ALIASES.get(name, name) or self._default
        path = self._paths.get(wanted)
        if path is None:
            names = self.names()
            if wanted not in names:
                raise Invalid(
                    f"runtime: {wanted!r} is no OCI runtime of this node: it has {', '.join(names)}"
                )
            program = self._named.get(wanted, wanted)
            path = host.program(program, wanted, "the OCI runtime")
            self._paths[wanted] = path
        return path

    async def run(self, runtime: str, *arguments: str) -> tuple[int, str]:
        """Run the OCI runtime: (exit code, what it printed)."""
        argv = [runtime, f"--root={self.root}"]
        if self._systemd:
            argv.append("--systemd-cgroup")
        process, reader = _spawn([*argv, *arguments], self.environment)
        descriptor = os.pidfd_open(process.pid)
        try:
            await readable(descriptor)
            os.set_blocking(reader, False)
            words = b""
            with suppress(BlockingIOError):
                words = os.read(reader, 1 << 16)
        finally:
            if process.poll() is None:
                process.kill()
                process.wait()
            os.close(descriptor)
            os.close(reader)
        return process.returncode, words.decode(errors="replace")


def _spawn(argv: Sequence[str], environment: dict[str, str]) -> tuple[subprocess.Popen[bytes], int]:
    """A process, and the descriptor from which all that it prints can be read."""
    reader, writer = os.pipe()
    try:
        process = subprocess.Popen(
            argv, env=environment, stdin=subprocess.DEVNULL, stdout=writer, stderr=writer
        )
    except OSError as error:
        os.close(reader)
        if lacking(error):
            raise
        raise Fatal(f"cannot run {argv[0]}: {error.strerror}") from None
    finally:
        os.close(writer)
    return process, reader
