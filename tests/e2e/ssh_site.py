"""A laptop and servers without pyswarm, on a network of their own.

Each server boots systemd on an overlay of this machine's root, so an installation changes nothing here. The laptop runs
the command line as `nobody`, on Python 3.15, and its firewall lets it reach only the ports in `OPEN_PORTS`. No
machine reaches a package index, but the laptop has the pinned files in its cache."""

import shlex
import shutil
import subprocess
import sysconfig
import tempfile
from collections.abc import Sequence
from functools import partial
from pathlib import Path

from rattler import Channel

from pyswarm.bootstrap.pins import CHANNEL, MACHINES
from tests import pinned, ssh_connections
from tests.e2e.cluster import until
from tests.e2e.systemd_machine import SystemdMachine

PASSWORD = "correct horse $battery"
"""The password of the user `ann`, who may use sudo on every server."""
OPEN_PORTS = "22, 80, 443, 8080-8089"
MAX_SERVERS = 9
NOBODY = 65534
_CHECKOUT = Path(__file__).parents[2]
_SERVER = r"""
set -e
name=$1 host_key=$2 user_key=$3 password=$4
hostname "$name"
echo "$name" > /etc/hostname
echo "127.0.0.1 localhost $name" > /etc/hosts
rm -rf /usr/lib/pyswarm /opt/pyswarm /etc/pip.conf /etc/xdg/pip /run/nologin /usr/local/bin/pyswarm /usr/bin/pyswarm
rm -f /usr/local/bin/docker* /usr/bin/docker*
echo 'echo Welcome' > /root/.bashrc
useradd --create-home --shell /bin/sh --groups sudo ann
echo "ann:$password" | chpasswd
echo "$host_key" | install -m 600 /dev/stdin /etc/ssh/test_key
echo "$user_key" > /etc/ssh/test_authorized
printf '%s\n' 'HostKey /etc/ssh/test_key' 'AuthorizedKeysFile /etc/ssh/test_authorized' 'DisableForwarding yes' \
    'PasswordAuthentication no' 'StrictModes no' > /etc/ssh/test_config
"""
_START_SSHD = "mkdir -p /run/sshd && /usr/sbin/sshd -f /etc/ssh/test_config"
_WRITE = ("sh", "-c", 'mkdir -p "${1%/*}" && echo "$0" > "$1"')


def _call(*command: str | Path) -> None:
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{command}: {done.stderr}"


def address_of(number: int) -> str:
    return f"198.19.0.{number}"


class Site:
    """The servers are `server1`, `server2`, ... in the laptop's SSH configuration, which knows their host key."""

    def __init__(self) -> None:
        assert shutil.which("sudo"), "sudo is not installed: apt-get install sudo"
        self.directory = Path(tempfile.mkdtemp(prefix="ssh-", dir="/var/tmp"))
        self.directory.chmod(0o755)
        self.home = self.directory / "home"
        self.share = self.directory / "share"
        """A directory that all servers mount, like a network share."""
        self.servers: list[SystemdMachine] = []
        self._laptop = subprocess.Popen(["unshare", "--net", "--mount", "cat"], stdin=subprocess.PIPE)

    def start(self, servers: int) -> None:
        until(lambda: Path(f"/proc/{self._laptop.pid}/comm").read_text() == "cat\n", "the laptop exists")
        self._set_up_laptop()
        self.share.mkdir()
        for _ in range(servers):
            self.add_server()

    def add_server(self) -> None:
        number = len(self.servers) + 1
        server = SystemdMachine(self.directory / f"server{number}", shared=[self.share])
        self.servers.append(server)
        server.boot(connect=partial(self._connect, number))
        keys = ((self.directory / name).read_text() for name in ("host", "home/key.pub"))
        server.run("bash", "-c", _SERVER + _START_SSHD, "bash", f"server{number}", *keys, PASSWORD)

    def power_on(self, number: int) -> None:
        """Boot a server that is off."""
        server = self.servers[number - 1]
        # A dead namespace keeps its interface until its last connection has timed out.
        subprocess.run(
            [*self._enter(), "ip", "link", "del", f"port{number}"], capture_output=True, check=False
        )
        server.boot(connect=partial(self._connect, number))
        server.run("sh", "-c", _START_SSHD)

    def cut_power(self, number: int) -> None:
        """Unplug the server first, so that its connections fall silent instead of closing."""
        _call(*self._enter(), "ip", "link", "del", f"port{number}")
        self.servers[number - 1].cut_power()

    def give_index(self, server: SystemdMachine, wheels: Path) -> None:
        """Give a server a copy of a directory of wheels, as a stand-in for PyPI."""
        index = shutil.copytree(wheels, self.share / f"index-{server.directory.name}")
        server.run(*_WRITE, f"[global]\nno-index = true\nfind-links = {index}", "/root/.config/pip/pip.conf")

    def give_mirrors(self, server: SystemdMachine, *, conda_forge: bool) -> None:
        """Give a server stand-ins for PyPI and, if wanted, for conda-forge, with the pinned files."""
        mirror = self.share / "mirror"
        pinned.copy_files(mirror / MACHINES[pinned.MACHINE])
        self.give_index(server, mirror / MACHINES[pinned.MACHINE])
        if conda_forge:
            server.run(
                "systemd-run", "python3", "-m", "http.server", "--bind=127.0.0.1", f"--directory={mirror}"
            )
            settings = f'[mirrors]\n"{Channel(CHANNEL).base_url}" = ["http://127.0.0.1:8000/"]'
            server.run(*_WRITE, settings, "/etc/rattler/config.toml")

    def close(self) -> None:
        self.cut_connections()
        for server in self.servers:
            server.close()
        self._laptop.communicate()
        shutil.rmtree(self.directory)

    @property
    def network(self) -> Path:
        """The laptop's network namespace."""
        return Path(f"/proc/{self._laptop.pid}/ns/net")

    def _enter(self) -> list[str]:
        return ["nsenter", f"--target={self._laptop.pid}", "--net", "--mount"]

    def _set_up_laptop(self) -> None:
        self.home.mkdir()
        for key in ("host", "home/key"):
            _call("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", self.directory / key)
        numbers = range(1, MAX_SERVERS + 1)
        host_key = (self.directory / "host.pub").read_text()
        (self.home / "known_hosts").write_text("".join(f"{address_of(n)} {host_key}" for n in numbers))
        (self.home / "config").write_text(
            "".join(f"Host server{n}\n HostName {address_of(n)}\n" for n in numbers)
            + f"Host stranger\n HostName {address_of(1)}\n HostKeyAlias stranger\n"
            + f"Host *\n IdentityFile {self.home}/key\n UserKnownHostsFile {self.home}/known_hosts\n"
        )
        pinned.fill_cache(self.home)
        _call("chown", "-R", str(NOBODY), self.home)
        # `nobody` may have no access to the directories above the checkout and the environment.
        sources = {"src": _CHECKOUT, "lib": sysconfig.get_path("purelib"), "python": pinned.python()}
        for name, source in sources.items():
            (self.directory / name).mkdir()
            _call(*self._enter(), "mount", "--bind", "-o", "ro", source, self.directory / name)
        firewall = (
            "table ip laptop { chain out { type filter hook output priority 0; "
            f'oifname "lan" tcp flags & (syn | ack) == syn tcp dport != {{ {OPEN_PORTS} }} drop; }}; }}'
        )
        for command in (
            "ip link set lo up",
            "ip link add lan up type bridge",
            f"ip addr add {address_of(254)}/24 dev lan",
            f"nft {shlex.quote(firewall)}",
        ):
            _call(*self._enter(), *shlex.split(command))

    def _connect(self, number: int) -> None:
        pid = self.servers[number - 1].pid
        peer = f"name eth0 address 02:00:00:00:00:{number:02x} netns {pid}"
        _call(*self._enter(), *f"ip link add port{number} master lan up type veth peer {peer}".split())
        for command in (f"ip addr add {address_of(number)}/24 dev eth0", "ip link set eth0 up"):
            _call("nsenter", f"--target={pid}", "--net", *command.split())

    # ------------------------------------------------------------------------------ the laptop

    def copy_to_laptop(self, source: Path, name: str) -> Path:
        """Copy a directory to a file system that only the laptop has, and return the copy's path there."""
        disk = Path(tempfile.mkdtemp(dir=self.directory))
        _call(*self._enter(), "mount", "-t", "tmpfs", "tmpfs", disk)
        _call(*self._enter(), "cp", "--archive", source, disk / name)
        _call(*self._enter(), "chown", "-R", str(NOBODY), disk)
        return disk / name

    def host_path(self, path: Path) -> Path:
        """Return where this process finds a path of the laptop."""
        return Path(f"/proc/{self._laptop.pid}/root{path}")

    def popen(self, *command: str | Path, cwd: Path | None = None) -> subprocess.Popen[str]:
        """Start a program on the laptop. `pyswarm` stands for the checkout's command line, and a leading `sudo` for
        running it as root with the same environment."""
        user = ("setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups")
        if command[0] == "sudo":
            user, command = (), command[1:]
        environment = (
            *(
                f"HOME={self.home}",
                f"XDG_RUNTIME_DIR={self.home}",
                f"PATH={self.home}:{self.directory}/python/bin:/usr/bin:/bin",
            ),
            f"PYSWARM_SSH=ssh -F {self.home}/config",
            f"PYTHONPATH={self.directory}/src:{self.directory}/lib",
            f"PYTHONPYCACHEPREFIX={self.home}/bytecode",
        )
        if command[0] == "pyswarm":
            command = ("python3", "-S", "-m", "cli.main", *command[1:])
        return subprocess.Popen(
            [*self._enter(), *user, "env", "-i", "-C", cwd or self.home, *environment, *command],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
            start_new_session=True,  # so that ssh has no terminal to prompt on
        )

    def run(
        self, *command: str | Path, input: str = "", code: int | None = 0, cwd: Path | None = None
    ) -> str:
        """Return a program's standard output and error, once it has exited with `code` (None for any)."""
        with self.popen(*command, cwd=cwd) as process:
            try:
                output, errors = process.communicate(input, timeout=600)
            finally:
                process.kill()
        assert code in (None, process.returncode), f"{command}: {process.returncode}\n{errors}{output}"
        return output + errors

    def pyswarm(self, line: str, *, input: str = "", code: int | None = 0) -> str:
        return self.run("pyswarm", *shlex.split(line), input=input, code=code)

    def cut_at(self, step: str, line: str) -> str:
        """Run `pyswarm LINE`, and close its SSH connections when it announces the step. Returns its later errors."""
        with self.popen("pyswarm", *shlex.split(line)) as process:
            assert process.stdin is not None and process.stderr is not None
            process.stdin.write(f"{PASSWORD}\n")
            process.stdin.close()
            seen = ""
            while step not in seen:
                seen += (output_line := process.stderr.readline())
                assert output_line, f"the output ended before {step!r}:\n{seen}"
            assert self.cut_connections(), "there was no connection to cut"
            return process.stderr.read()

    def cut_connections(self) -> int:
        """Close the laptop's SSH connections, and return their number."""
        return ssh_connections.close_all(self.home)

    def get(self, url: str, seconds: float = 3) -> str:
        return self.run("curl", "--silent", "--max-time", str(seconds), url, code=None).strip()


def traces(server: SystemdMachine) -> Sequence[str]:
    """Return all that an installation changes on a server."""
    script = (
        "ls -A /usr/lib /usr/local/bin /etc/systemd/system /var/lib/pyswarm; id ann; getent group pyswarm; "
        "dpkg-query -W -f '${db:Status-Status} ${Package}\n'"
    )
    return server.run("sh", "-c", script).splitlines()
