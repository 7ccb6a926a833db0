"""A machine with systemd as its init, in namespaces of this one: a real systemd that runs real units."""

import contextlib
import os
import shutil
import signal
import subprocess
import sys
import uuid
from collections.abc import Callable, Sequence
from pathlib import Path

from tests.e2e.cluster import DEADLINE, until

SYSTEMD = Path("/lib/systemd/systemd")
_BOOT = Path(__file__).with_name("systemd_boot.sh")
_CHECKOUT = Path(__file__).parents[2]
_NAMESPACES = ("--mount", "--pid", "--net", "--ipc", "--uts", "--cgroup")


class SystemdMachine:
    """`boot` starts the machine and waits until systemd reports that it is running. `shut_down` shuts it down cleanly,
    and `cut_power` kills all its processes at once; it can then boot again from its disk. `close` removes it
    completely. It mounts the host's directories in `shared` at the same paths."""

    def __init__(self, directory: Path, shared: Sequence[Path] = ()) -> None:
        if not SYSTEMD.exists():
            raise AssertionError("systemd is not installed: apt-get install systemd")
        self.directory = directory
        self._shared = {_CHECKOUT, Path(sys.prefix).resolve(), Path(sys.prefix), *shared}
        for name in ("root", "upper", "work", "state"):
            (directory / name).mkdir(parents=True)
        self._group = f"pyswarm-systemd-{uuid.uuid4().hex[:8]}"
        self._unshare: subprocess.Popen[bytes] | None = None
        self.own_mounts: set[str] = set()
        """The mount units at the first boot, such as those of the state directory and the checkout."""

    # ------------------------------------------------------------------------------ power

    def boot(self, connect: Callable[[], None] | None = None) -> None:
        """`connect` runs as soon as the machine has a network namespace, so that its units find their interfaces."""
        shown = sorted(self._shared)
        log = (self.directory / "console").open("ab")
        self._unshare = subprocess.Popen(
            ["unshare", *_NAMESPACES, "--fork", "--kill-child", "bash", _BOOT, self.directory, *shown],
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            start_new_session=True,
            preexec_fn=self._enter_groups,
        )
        log.close()
        if connect:
            until(self._init, "the machine has its namespaces")
            connect()
        until(self._is_up, "systemd runs")
        if not self.own_mounts:
            units = self.run("systemctl", "list-units", "--type=mount", "--plain", "--full", "--no-legend")
            self.own_mounts = {line.split()[0] for line in units.splitlines()}

    def cut_power(self) -> None:
        """Kill every process of the machine, and wait until they are gone."""
        if self._unshare is None:
            return
        with contextlib.suppress(ProcessLookupError):
            os.kill(self._init() or self._unshare.pid, signal.SIGKILL)
        until(self._thaw_and_check_exit, "the machine's processes are gone")
        self._unshare = None

    def _thaw_and_check_exit(self) -> bool:
        """With cgroup v1, a container that is frozen for a snapshot does not die."""
        for state in Path("/sys/fs/cgroup/freezer", self._group).rglob("freezer.state"):
            with contextlib.suppress(OSError):
                state.write_text("THAWED")
        return self._unshare.poll() is not None

    def shut_down(self) -> None:
        """Shut the machine down cleanly, and wait until it is off."""
        self.run("systemctl", "--no-block", "poweroff")
        self.wait_until_off()

    def has_shut_down(self) -> bool:
        """Return whether `wait_until_off` would return at once."""
        return self._unshare is not None and self._unshare.poll() is not None

    def wait_until_off(self) -> None:
        """Wait for the end of a shutdown. A reboot ends there too, until `boot` is called."""
        assert self._unshare is not None, "the machine is already off"
        self._unshare.wait(DEADLINE)
        self._unshare = None

    def close(self) -> None:
        self.cut_power()
        for top in self._groups():
            for group in sorted((top / self._group).rglob("*/"), reverse=True):
                group.rmdir()
            with contextlib.suppress(FileNotFoundError):
                (top / self._group).rmdir()
        shutil.rmtree(self.directory)

    # ------------------------------------------------------------ commands on the machine

    def run(self, *command: str, ok: bool = True) -> str:
        """Run a command on the machine as root, and return its standard output."""
        done = subprocess.run(
            [
                *("nsenter", "-t", str(self._init()), "-m", "-p", "-n", "-i", "-u", "-C", "-r", "-w"),
                *("env", "-i", "PATH=/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root", *command),
            ],
            capture_output=True,
            text=True,
            check=False,
            timeout=600,  # only ends a hang: `pyswarm upgrade` takes minutes on a busy machine
        )
        if ok and done.returncode:
            raise AssertionError(f"{' '.join(command)}: {done.returncode}\n{done.stdout}{done.stderr}")
        return done.stdout

    @property
    def is_on(self) -> bool:
        return self._unshare is not None

    @property
    def pid(self) -> int:
        """The host's pid of the machine's first process."""
        return self._init()

    def pyswarm(self, *arguments: str) -> str:
        return self.run(sys.executable, "-m", "cli.main", *arguments)

    def unit(self, name: str, attribute: str) -> str:
        """Return a property of a unit, from `systemctl show`."""
        return self.run("systemctl", "show", "--property", attribute, "--value", name).strip()

    # ------------------------------------------------------------ inspecting it from the host

    def _init(self) -> int:
        """Return the host's pid of the machine's process 1, or 0 if it has not started yet."""
        assert self._unshare is not None, "the machine is off"
        if self._unshare.poll() is not None:
            raise AssertionError(f"the machine does not boot: {(self.directory / 'console').read_text()}")
        children = Path(f"/proc/{self._unshare.pid}/task/{self._unshare.pid}/children").read_text().split()
        return int(children[0]) if children else 0

    def _is_up(self) -> bool:
        if not self._init():
            return False
        state = self.run("systemctl", "is-system-running", ok=False).strip()
        assert state != "degraded", self.run("systemctl", "list-units", "--failed", "--no-pager")
        return state == "running"

    def _groups(self) -> list[Path]:
        """The roots of the cgroup hierarchies."""
        root = Path("/sys/fs/cgroup")
        return [root] if (root / "cgroup.procs").exists() else sorted(p for p in root.iterdir() if p.is_dir())

    def _enter_groups(self) -> None:
        for top in self._groups():
            group = top / self._group
            group.mkdir(exist_ok=True)
            for name in ("cpuset.cpus", "cpuset.mems"):
                if (group / name).exists() and not (group / "cgroup.controllers").exists():
                    (group / name).write_text((top / name).read_text())
            (group / "cgroup.procs").write_text(str(os.getpid()))
