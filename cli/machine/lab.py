"""A lab: a cluster on one host, in which each machine is a network namespace with its own address, name and files.

The machines are attached to one bridge. Each has a network namespace and a UTS namespace, which are entered with
nsenter (`ip netns exec` would remount /sys and hide the cgroups), and a state directory, run directory, cgroup
parent and link prefix of its own. Everything is named after the lab, and is kept in one directory:

<directory>/lab.json              the lab's settings
<directory>/<machine>/net, uts    the namespaces
<directory>/<machine>/state, run  the machine's /var/lib/pyswarm and /run/pyswarm
<directory>/<machine>/disk        the image of the disk at `state`, if it has one
<directory>/<machine>/boot_id     its boot id, once it has been booted again
"""

import contextlib
import ipaddress
import json
import os
import re
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass
from pathlib import Path

from cli.machine.lab_hardware import CGROUPS, Disk, Memory, call, unmount_below
from node_admin.privileges import ALTERNATIVES
from pyswarm.errors import Conflict, Fatal, Invalid, MissingProgram, NoSuchObject, Unavailable
from pyswarm.host import presence, supervisor
from pyswarm.host.daemons import systemd_runs

DIRECTORY = Path("/var/lib/pyswarm-lab")
DEFAULT_NAME = "lab"
DEFAULT_SUBNET = "198.18.97.0/24"
"""In the range that RFC 2544 reserves for test networks, so that it conflicts with nothing."""
DIE_TIMEOUT = 20.0
"""Seconds that killed processes have to exit."""
MAX_MACHINES = 100
MIN_SIZE = 64 * 2**20
"""The smallest disk or memory, in bytes."""
_NAME = re.compile(r"[a-z][a-z0-9]{0,6}\Z")
"""A lab's name. It is short because links are named after it, and link names have at most 15 characters."""
_FORWARDING = Path("/proc/sys/net/ipv4/ip_forward")
_PROGRAMS: Mapping[str, str] = {
    "ip": "iproute2",
    "nft": "nftables",
    "nsenter": "util-linux",
    "unshare": "util-linux",
    "umount": "mount",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Machine:
    """One machine of a lab."""

    name: str
    """`m1`, `m2` and so on for managers; `w1`, `w2` and so on for workers."""
    address: str
    link: str
    """The name of its veth interface on the host's bridge."""
    directory: Path
    private_dirs: Sequence[str] = ()
    """Directories of which this machine has its own copy. If there are any, it also has its own mount namespace."""
    disk: Disk | None = None
    memory: Memory | None = None

    @property
    def mount_namespace(self) -> Path:
        """The file on which this lab machine's mount namespace is bind-mounted to keep it alive.

        The file cannot be in the machine's own directory. Mounts in that directory propagate into the namespace, and
        the kernel refuses a bind mount that would make a mount namespace contain itself.
        """
        return self.directory.parent / "namespaces" / self.name

    @property
    def role(self) -> str:
        return "manager" if self.name.startswith("m") else "worker"

    @property
    def state(self) -> Path:
        return self.directory / "state"

    @property
    def run(self) -> Path:
        return self.directory / "run"

    @property
    def cgroup(self) -> str:
        """The parent cgroup of the containers on this lab machine."""
        return f"/{self.link}"

    @property
    def environment(self) -> dict[str, str]:
        """The environment of every program on this machine. `environment.json` in its directory adds to it."""
        variables = {
            "PYSWARM_STATE_DIR": str(self.state),
            "PYSWARM_RUN_DIR": str(self.run),
            "PYSWARM_LAB_MACHINE": self.name,
            "PYSWARM_LAB_HOME": str(self.directory / "installation"),  # upgrades leave the host's alone
            "PYSWARM_HOST": "",  # the caller's value names another cluster
        }
        with contextlib.suppress(FileNotFoundError):
            variables["PYSWARM_BOOT_ID"] = (self.directory / "boot_id").read_text()
        with contextlib.suppress(FileNotFoundError):
            variables |= json.loads((self.directory / "environment.json").read_text())
        return {**os.environ, **variables}

    @property
    def python(self) -> str:
        """The Python interpreter that runs pyswarm on this lab machine: the one in the virtual environment
        `<directory>/env` if that exists, and otherwise the one that runs this code.
        """
        venv_python = self.directory / "env/bin/python"
        return str(venv_python) if venv_python.exists() else sys.executable

    @property
    def _interpreter(self) -> list[str]:
        """The command line that starts `self.python`. If the lab machine has its own virtual environment, Python's -P
        flag is added, so that a pyswarm checkout in the working directory does not shadow the version installed there.
        """
        return [self.python] if self.python == sys.executable else [self.python, "-P"]

    def argv(self, command: Sequence[str]) -> list[str]:
        """Return the command line that runs `command` inside this lab machine's namespaces.

        If the command starts with `pyswarm`, it uses the machine's own installation of pyswarm if there is one, and
        otherwise the installation that runs this code.
        """
        program, *arguments = command
        if program == "pyswarm":
            program, *arguments = [*self._interpreter, "-m", "cli.main", *arguments]
        inside = [f"--net={self.directory / 'net'}", f"--uts={self.directory / 'uts'}"]
        limited = self.memory.command_prefix() if self.memory else []
        if not self.private_dirs:
            return [*limited, "nsenter", *inside, "--", program, *arguments]
        # Entering a mount namespace resets the working directory.
        enter = shlex.join(["nsenter", *inside, f"--mount={self.mount_namespace}", "--", "env", "-C"])
        return [*limited, "sh", "-c", f'exec {enter} "$PWD" "$@"', "sh", program, *arguments]

    def exec(self, *command: str, timeout: float | None = 240.0) -> subprocess.CompletedProcess[str]:
        """Run a command on this machine and return its result, whether it failed or not."""
        return subprocess.run(
            self.argv(command),
            env=self.environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            check=False,
            timeout=timeout,
        )

    def pyswarm(self, *arguments: str, timeout: float | None = 240.0) -> str:
        """Run `pyswarm ARGUMENTS` on this machine and return its output. Raises Fatal with its error if it fails."""
        result = self.exec("pyswarm", *arguments, timeout=timeout)
        if result.returncode:
            message = (result.stderr.strip() or result.stdout.strip()).removeprefix("Error: ")
            raise Fatal(f"{self.name}: pyswarm {arguments[0]}: {message}")
        return result.stdout

    # ------------------------------------------------------------------------------------ processes

    def processes(self) -> list[int]:
        """Return the pids in this machine's namespaces and in its containers' cgroups."""
        own_namespaces = {path.stat().st_ino for path in self._namespaces()}
        found = {pid for pid in _pids() if own_namespaces & _namespaces_of(pid)}
        for group in self.cgroups():
            with contextlib.suppress(OSError):
                found.update(int(line) for line in (group / "cgroup.procs").read_text().split())
        return sorted(found - {os.getpid(), 0})

    def cgroups(self) -> list[Path]:
        """Return the directories of its containers' cgroups, the deepest first."""
        parent = self.cgroup.strip("/")
        roots = [CGROUPS / parent, *CGROUPS.glob(f"*/{parent}")]
        # crun also creates directories in a tmpfs that is mounted beside the hierarchies.
        real = (root for root in roots if (root / "cgroup.procs").exists())
        found = [path for root in real for path in (root, *_directories(root))]
        return sorted(found, key=lambda path: (-len(path.parts), str(path)))

    def _namespaces(self) -> list[Path]:
        return [path for name in ("net", "uts") if (path := self.directory / name).exists()]

    @property
    def connected(self) -> bool:
        """Whether the network link between this lab machine and the lab's bridge is up."""
        try:
            flags = int(Path(f"/sys/class/net/{self.link}/flags").read_text(), 16)
        except OSError:
            return False
        return bool(flags & 1)

    def daemons(self) -> list[str]:
        """Return the names of its running daemons."""
        names = ("supervisor", "manager", "agent")
        return [name for name in names if supervisor.holder(self.run / f"{name}.lock")]

    def kill(self) -> None:
        """Simulate a power cut. The link goes down first, so that other machines see no connection close.

        A machine with its own disk loses the data that was not yet written to it.
        """
        call("ip", "link", "set", self.link, "down")
        if not self.disk:
            self.end_processes()
            return
        # Running processes would see the disk fail, and exiting ones can sync it by releasing an overlay mount.
        _send_signal(self.processes(), signal.SIGSTOP)
        try:
            self.disk.cut_power()
        finally:
            self.end_processes()
        unmount_below(self.run)
        self.disk.unmount()
        self.disk.mount()

    def end_processes(self) -> None:
        """Send SIGKILL until no process is left. Once is not enough, because the daemons restart each other.

        Two scans in a row must find no process, because a scan can miss one that starts during the scan.
        """
        deadline = time.monotonic() + DIE_TIMEOUT
        quiet = 0
        while quiet < 2:
            pids = self.processes()
            quiet = 0 if pids else quiet + 1
            _send_signal(pids, signal.SIGKILL)
            for group in self.cgroups() if pids else ():  # frozen processes do not die
                if (state := group / "freezer.state").exists():
                    state.write_text("THAWED")
            if time.monotonic() > deadline:
                raise Unavailable(
                    f"cannot stop machine {self.name}: processes {pids} still run after SIGKILL"
                )
            time.sleep(0.01)

    def clear(self) -> None:
        """Remove the state that a real machine would lose in a reboot: mounts, the run directory, cgroups, nftables
        rules, and all network interfaces except lo and eth0. A disk that is mounted at the state directory stays
        mounted.
        """
        unmount_below(self.state, itself=False)
        unmount_below(self.run)
        shutil.rmtree(self.run, ignore_errors=True)
        for group in self.cgroups():
            with contextlib.suppress(OSError):
                group.rmdir()
        if self.memory:
            self.memory.create()
        for link in _links(self):
            if link not in ("lo", "eth0"):
                _run_ignoring_failure(*self.argv(["ip", "link", "delete", link]))
        call(*self.argv(["nft", "flush", "ruleset"]))

    def start(self) -> None:
        """Boot the machine after `kill`, with only its disk's contents left."""
        if self.daemons():
            raise Conflict(f"machine {self.name} is already running")
        self.clear()
        call("ip", "link", "set", self.link, "up")
        self.boot()

    def boot(self) -> None:
        """Give the cleared machine a new boot id, and start its daemons if it is a node."""
        (self.directory / "boot_id").write_text(os.urandom(16).hex())
        if not (self.state / "node.json").exists():
            return
        program = [*self._interpreter, "-c", _START, str(self.state)]
        result = self.exec(*program)
        if result.returncode:
            raise Fatal(f"cannot start the daemons of machine {self.name}: {result.stderr.strip()}")


def isolation_flags(machine: Machine) -> list[str]:
    """Return the flags for `init` and `join` that keep apart the cgroups and links of machines on one host."""
    # systemd would put the containers into a slice, where they escape the memory limit and `lab kill`.
    driver = ["--cgroup-driver", "cgroupfs"] if systemd_runs() else []
    return [*driver, "--cgroup-parent", machine.cgroup, "--link-prefix", machine.link.replace("-", "")]


def isolation_defaults(machine: Machine) -> dict[str, str]:
    """Return the environment variables that make `isolation_flags` the defaults."""
    flags = isolation_flags(machine)
    names = (f"PYSWARM_{flag.removeprefix('--').replace('-', '_').upper()}" for flag in flags[::2])
    return dict(zip(names, flags[1::2], strict=True))


_START = """
import sys
from pathlib import Path
from pyswarm.host import daemons, nodeconfig, tmpfs
config = nodeconfig.load(Path(sys.argv[1]))
tmpfs.ensure(config.run)
daemons.start(config)
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Lab:
    """An existing lab. `Lab.up` creates one, and `Lab.load` finds it again."""

    name: str
    directory: Path
    subnet: str
    managers: int
    workers: int
    internet: bool = False
    private_dirs: Sequence[str] = ()
    """Directories of which each machine has its own copy."""
    disk: int | None = None
    """The size of each machine's disk in bytes, or None if they use the host's."""
    memory: int | None = None
    """Each machine's memory limit in bytes."""
    forwarding: str = ""
    """The host's ip_forward value before this lab enabled forwarding; "" if the lab did not set it."""
    bridges: Sequence[str] = ()
    """The bridges that the host had before this lab enabled IP forwarding. If another bridge has appeared since, such
    as Docker's, it may need forwarding too, so `lab down` leaves forwarding on.
    """

    # -------------------------------------------------------------------- bridge and machines

    @property
    def bridge(self) -> str:
        return f"{self.name}-br"

    @property
    def table(self) -> str:
        """The name of the lab's nftables table, both on the host (for internet access) and in each machine (for network
        partitions)."""
        return f"{self.name}_lab"

    @property
    def gateway(self) -> str:
        """The host's address on the bridge: the last one of the subnet."""
        return str(ipaddress.ip_network(self.subnet)[-2])

    @property
    def machines(self) -> tuple[Machine, ...]:
        names = [f"m{n + 1}" for n in range(self.managers)] + [f"w{n + 1}" for n in range(self.workers)]
        network = ipaddress.ip_network(self.subnet)
        return tuple(
            Machine(
                name=name,
                address=str(network[number + 1]),
                link=f"{self.name}-{name}",
                directory=self.directory / name,
                private_dirs=self.private_dirs,
                disk=Disk(self.directory / name / "disk", self.directory / name / "state")
                if self.disk
                else None,
                memory=Memory(f"{self.name}-{name}", self.memory) if self.memory else None,
            )
            for number, name in enumerate(names)
        )

    def machine(self, which: str) -> Machine:
        """Return a machine by name, address or position in `lab ls`. Raises NotFound, listing the machines."""
        for number, machine in enumerate(self.machines):
            if which in (machine.name, str(number + 1), machine.address):
                return machine
        names = ", ".join(machine.name for machine in self.machines)
        raise NoSuchObject("machine", which, f": the lab has {names}")

    # ------------------------------------------------------------------------------ up and down

    @classmethod
    def load(cls, name: str, directory: Path | None = None) -> Lab:
        """Return the lab with this name. Raises NotFound."""
        _check_name(name)
        try:
            return cls.read(_lab_directory(name, directory))
        except FileNotFoundError:
            raise NoSuchObject("lab", name, ": create one with `pyswarm lab up`") from None

    @classmethod
    def read(cls, directory: Path) -> Lab:
        return cls(directory=directory, **json.loads((directory / "lab.json").read_text()))

    @classmethod
    def up(
        cls,
        *,
        name: str = DEFAULT_NAME,
        directory: Path | None = None,
        managers: int = 1,
        workers: int = 2,
        subnet: str = DEFAULT_SUBNET,
        internet: bool = False,
        join: bool = True,
        init_flags: Sequence[str] = (),
        private_dirs: Sequence[str] = (),
        disk: int | None = None,
        memory: int | None = None,
    ) -> Lab:
        """Create the machines, start a cluster on the first, and join the others. Any failure removes the lab again.
        Without `join`, no cluster is formed. `init_flags` are additional flags for `pyswarm init`."""
        _check_name(name)
        _check_machine()
        _check_sizes(managers, workers, subnet)
        _check_hardware(disk, memory)
        directory = _lab_directory(name, directory)
        private_dirs = _checked_private_dirs(private_dirs, directory)
        if presence.exists(directory / "lab.json"):
            raise Conflict(f"lab {name} is already up: run `pyswarm lab down` first")
        lab = cls(
            name=name,
            directory=directory,
            subnet=subnet,
            managers=managers,
            workers=workers,
            internet=internet,
            private_dirs=private_dirs,
            disk=disk,
            memory=memory,
            forwarding=_FORWARDING.read_text().strip() if internet else "",
            bridges=_bridges() if internet else (),
        )
        if presence.is_directory(directory) and any(
            path.name != "lost+found" for path in directory.iterdir()
        ):
            raise Conflict(
                f"{directory} is not empty, and `lab down` would delete its files: choose another --lab-dir"
            )
        if lab.bridge in (link for _, link in socket.if_nameindex()):
            raise Conflict(
                f"the network interface {lab.bridge} exists, so a lab named {name} is probably up in another "
                "directory: run `pyswarm lab down` with its --lab-dir, or choose another name with --lab"
            )
        try:
            lab._build()
            if join:
                lab.init(*init_flags)
                lab.join_all()
        except BaseException:
            lab.down()
            raise
        return lab

    def _build(self) -> None:
        self.directory.mkdir(parents=True, exist_ok=True)
        settings = {key: value for key, value in asdict(self).items() if key != "directory"}
        (self.directory / "lab.json").write_text(json.dumps(settings, indent=1) + "\n")
        prefix = ipaddress.ip_network(self.subnet).prefixlen
        call("ip", "link", "add", self.bridge, "type", "bridge")
        call("ip", "addr", "add", f"{self.gateway}/{prefix}", "dev", self.bridge)
        call("ip", "link", "set", self.bridge, "up")
        if self.internet:
            self._open_internet()
        for machine in self.machines:
            machine.directory.mkdir()
        if self.private_dirs:
            self._separate_files()
        for machine in self.machines:
            self._make(machine, prefix)

    def _separate_files(self) -> None:
        """Give each lab machine its own mount namespace.

        Each machine gets its own copy of the directories listed in `self.private_dirs`, and sees the other machines'
        directories as empty. Mounts below a machine's own directory propagate from that machine to the host, and from
        the host to that machine.
        """
        namespaces = self.machines[0].mount_namespace.parent
        namespaces.mkdir()
        call("mount", "--bind", "--make-private", str(namespaces), str(namespaces))
        for machine in self.machines:
            call("mount", "--bind", "--make-private", str(machine.directory), str(machine.directory))
            call("mount", "--make-shared", str(machine.directory))
        for machine in self.machines:
            machine.mount_namespace.touch()
            call("unshare", f"--mount={machine.mount_namespace}", "--propagation", "unchanged", "true")
            inside = ("nsenter", f"--mount={machine.mount_namespace}", "--")
            for path in (
                str(self.directory),
                *self.private_dirs,
            ):  # or the changes below would reach the host
                parent = call(
                    "findmnt", "--noheadings", "--first-only", "--output", "TARGET", "--target", path
                )
                call(*inside, "mount", "--make-slave", parent.rstrip("\n"))
            for other in (str(each.directory) for each in self.machines if each != machine):
                call(*inside, "umount", other)
                call(*inside, "mount", "-t", "tmpfs", "-o", "ro", "none", other)
            for number, path in enumerate(self.private_dirs):
                private_copy = machine.directory / f"private{number}"
                call("cp", "--archive", path, str(private_copy))
                call(*inside, "mount", "--bind", "--make-private", str(private_copy), path)

    def _make(self, machine: Machine, prefix: int) -> None:
        if machine.disk and self.disk:
            machine.disk.create(self.disk)
        if machine.memory:
            machine.memory.create()
        net, uts = machine.directory / "net", machine.directory / "uts"
        net.touch()
        uts.touch()
        call("unshare", f"--net={net}", f"--uts={uts}", "hostname", machine.name)
        call("ip", "link", "add", machine.link, "type", "veth", "peer", "name", "eth0", "netns", str(net))
        call("ip", "link", "set", machine.link, "master", self.bridge, "up")
        for command in (
            f"ip addr add {machine.address}/{prefix} dev eth0",
            "ip link set lo up",
            "ip link set eth0 up",
            *([f"ip route add default via {self.gateway}"] if self.internet else []),
        ):
            call(*machine.argv(command.split()))

    def _open_internet(self) -> None:
        _FORWARDING.write_text("1\n")
        call(
            "nft",
            f"table ip {self.table} {{ chain out {{ type nat hook postrouting priority 100; "
            f'ip saddr {self.subnet} oifname != "{self.bridge}" masquerade; }}; }}',
        )

    def init(self, *flags: str) -> None:
        """Run `pyswarm init` on the first machine. A lab's traffic never leaves the host, so it needs no WireGuard."""
        plain = ("--data-path-encryption", "auto")
        self.machines[0].pyswarm(*self.init_arguments(), *plain, *flags, timeout=None)

    def init_arguments(self) -> list[str]:
        """Return the `pyswarm` arguments that start a cluster on the first machine."""
        first = self.machines[0]
        return ["init", "--advertise-addr", first.address, *isolation_flags(first)]

    def join_all(self) -> None:
        """Join the other machines: managers one at a time, as Raft requires, and workers concurrently."""
        for machine in self.machines[1 : self.managers]:
            self.join(machine)
        with ThreadPoolExecutor(max_workers=8) as pool:
            list(pool.map(self.join, self.machines[self.managers :]))

    def join(self, machine: Machine) -> None:
        """Run `pyswarm join` on one machine, with the token for its role."""
        machine.pyswarm("join", *self.join_arguments(machine), timeout=None)

    def join_arguments(self, machine: Machine, token: str = "") -> list[str]:
        """Return the arguments of `pyswarm join` for a machine."""
        first = self.machines[0]
        token = token or first.pyswarm("join-token", "-q", machine.role).strip()
        return [
            "--token",
            token,
            "--advertise-addr",
            machine.address,
            *isolation_flags(machine),
            f"{first.address}:2377",
        ]

    def down(self) -> None:
        """Remove the lab: processes, mounts, namespaces, links, tables, cgroups and files."""
        with ThreadPoolExecutor(max_workers=8) as pool:
            list(pool.map(Machine.end_processes, self.machines))
        unmount_below(self.directory)
        for machine in self.machines:
            _run_ignoring_failure("ip", "link", "delete", machine.link)
            for group in machine.cgroups():
                _remove_cgroup(group)
        _run_ignoring_failure("ip", "link", "delete", self.bridge)
        if self.internet:
            _run_ignoring_failure("nft", "delete", "table", "ip", self.table)
            if set(_bridges()) <= set(self.bridges):
                _FORWARDING.write_text(f"{self.forwarding}\n")
        shutil.rmtree(self.directory, ignore_errors=True)
        if self.directory.exists():
            raise Fatal(
                f"{self.directory} could not be deleted: something still uses it (see `fuser -vm` there)"
            )
        if self.directory.parent == DIRECTORY:
            with contextlib.suppress(OSError):
                DIRECTORY.rmdir()

    # ------------------------------------------------------------------------------ faults

    def partition(self, one: Machine, other: Machine, *, one_way: bool = False) -> None:
        """Drop all packets between two machines; with `one_way`, only those that `one` sends."""
        self._cut(one, other, can_receive=one_way)
        if not one_way:
            self._cut(other, one, can_receive=False)

    def _cut(self, source: Machine, target: Machine, *, can_receive: bool) -> None:
        """Drop the packets that `source` sends to `target`. Unless `can_receive` is set, also drop those that `target`
        sends to `source`. The nftables rules run before all others, and also see forwarded packets."""
        out = f"add rule inet {self.table} out ip daddr {target.address} drop"
        arriving = f"add rule inet {self.table} arriving ip saddr {target.address} drop"
        script = [
            f"add table inet {self.table}",
            f"add chain inet {self.table} out {{ type filter hook postrouting priority -400; }}",
            f"add chain inet {self.table} arriving {{ type filter hook prerouting priority -400; }}",
            out,
            *([] if can_receive else [arriving]),
        ]
        call(*source.argv(["nft", "; ".join(script)]))

    def heal(self) -> None:
        """Remove all partitions. Killed machines stay down until `Machine.start` boots them."""
        for machine in self.machines:
            _run_ignoring_failure(*machine.argv(["nft", "delete", "table", "inet", self.table]))

    def cuts(self, machine: Machine) -> list[str]:
        """Return the names of the lab machines that a simulated partition keeps `machine` from sending packets to."""
        result = machine.exec("nft", "-j", "list", "chain", "inet", self.table, "out")
        return [other.name for other in self.machines if f'"{other.address}"' in result.stdout]


# ---------------------------------------------------------------------------------------------- checks


def _lab_directory(name: str, directory: Path | None) -> Path:
    """Return the lab's directory as an absolute path, because its daemons have another working directory."""
    return (directory or DIRECTORY / name).absolute()


def _check_name(name: str) -> None:
    if not _NAME.match(name):
        raise Invalid(
            f"invalid lab name {name!r}: use a lowercase letter, followed by up to six letters or digits"
        )


def _check_machine() -> None:
    if os.geteuid() != 0:
        raise Invalid(
            f"this needs root, because a lab is made of namespaces, mounts and containers: use sudo. {ALTERNATIVES}"
        )
    for program, package in _PROGRAMS.items():
        if shutil.which(program) is None:
            raise MissingProgram(program, package, "needed to create the lab's machines")


def _check_hardware(disk: int | None, memory: int | None) -> None:
    for flag, size in (("--disk", disk), ("--memory", memory)):
        if size is not None and size < MIN_SIZE:
            raise Invalid(f"{flag} of {size} bytes is too small: use at least {MIN_SIZE // 2**20}M")
    if disk and shutil.which("mkfs.ext4") is None:
        raise MissingProgram("mkfs.ext4", "e2fsprogs", "needed to create the lab's disks")


def _checked_private_dirs(paths: Sequence[str], lab: Path) -> tuple[str, ...]:
    resolved = sorted({Path(path).resolve() for path in paths})
    for path in resolved:
        if not path.is_dir():
            raise Invalid(f"private directory {path} does not exist: create it first")
        if lab.resolve().is_relative_to(path):
            raise Invalid(f"private directory {path} contains the lab itself ({lab}): choose another one")
    return tuple(map(str, resolved))


def _check_sizes(managers: int, workers: int, subnet: str) -> None:
    if managers < 1:
        raise Invalid("a cluster needs at least one manager")
    if managers + workers > MAX_MACHINES:
        raise Invalid(f"{managers + workers} machines are too many: a lab can have at most {MAX_MACHINES}")
    try:
        network = ipaddress.IPv4Network(subnet)
    except ValueError as error:
        raise Invalid(
            f"invalid subnet {subnet}: {error}: use CIDR format, such as {DEFAULT_SUBNET}"
        ) from None
    if network.num_addresses < managers + workers + 3:
        raise Invalid(f"subnet {subnet} has no room for {managers + workers} machines")


# ---------------------------------------------------------------------------------------------- the host


def _run_ignoring_failure(*command: str) -> None:
    """Run a program and ignore its failure."""
    subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, check=False)


def _bridges() -> list[str]:
    return sorted(path.parent.name for path in Path("/sys/class/net").glob("*/bridge"))


def _pids() -> Iterator[int]:
    return (int(entry.name) for entry in Path("/proc").iterdir() if entry.name.isdigit())


def _send_signal(pids: Sequence[int], number: signal.Signals) -> None:
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


def _namespaces_of(pid: int) -> set[int]:
    found: set[int] = set()
    for name in ("net", "uts"):
        with contextlib.suppress(OSError):
            found.add(Path(f"/proc/{pid}/ns/{name}").stat().st_ino)
    return found


def _directories(root: Path) -> list[Path]:
    return [Path(where) / name for where, names, _ in os.walk(root) for name in names]


def _links(machine: Machine) -> list[str]:
    output = call(*machine.argv(["ip", "-j", "link"]))
    return [str(link["ifname"]) for link in json.loads(output or "[]")]


def _remove_cgroup(group: Path) -> None:
    """Remove a cgroup, retrying while processes that were just killed still hold it."""
    deadline = time.monotonic() + DIE_TIMEOUT
    while group.is_dir():
        try:
            group.rmdir()
        except OSError as error:
            if time.monotonic() > deadline:
                raise Fatal(f"cannot remove the cgroup {group}: {error.strerror}") from error
            time.sleep(0.02)
