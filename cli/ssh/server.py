"""Runs `server.sh` as root on a server: directly, or through sudo."""

import contextlib
import queue
import re
import socket
import subprocess
import threading
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import IO

from node_admin import privileges, scripts
from pyswarm.contexts.ssh import connection
from pyswarm.contexts.ssh.address import Address
from pyswarm.errors import Fatal, PermissionDenied
from pyswarm.rules.networks.data_path import is_private_address

_SCRIPT = Path(__file__).with_name("server.sh")
_LOAD = 'IFS= read -r -N "$1" script || exit; shift; eval "$script"; "$@"'
"""Shell code that reads `server.sh` from standard input and calls one of its functions. The rest of the input is left
for that function."""
_IDENTIFY_LOGIN = (
    'if [ "$(id -u)" = 0 ]; then way=root; elif ! command -v sudo > /dev/null; then way=none; '
    "elif sudo -k -n true 2> /dev/null; then way=sudo; else way=password; fi; "
    'echo; echo "$way $(id -un) $SSH_CONNECTION"'
)
"""Shell code that prints how the SSH user can become root, the user's name, and the connection's addresses."""
_SUDO_WITH_PASSWORD = ("sudo", "-k", "-S", "-p", "")
"""The sudo command that reads the password from standard input. With -k, sudo reads it even if it has cached
credentials, so the password is never left in the input of the command that sudo runs."""

AskPassword = Callable[[Address], str]


@dataclass(frozen=True, slots=True)
class Server:
    """A remote server that is reached over SSH, with the settings needed to run commands there as root."""

    address: Address
    login: str
    """The user that `ssh` logs in as."""
    ip: str
    """The server's IP address in this SSH connection, as the server itself sees it."""
    sudo: tuple[str, ...] = ()
    password: bytes = field(default=b"", repr=False)
    """sudo's password with a newline, if it needs one. It travels on standard input."""
    port: int = 0
    """The server's port in this SSH connection, as the server itself sees it."""

    def ipv4(self) -> str:
        """Return the server's address on its IPv4 default route, or ""."""
        route = connection.run(self.address, ["ip", "-4", "route", "get", "192.0.2.1"])  # sends no packet
        source = re.search(r" src ([0-9.]+)", route.stdout)
        return source[1] if source else ""

    def external_ip(self) -> str:
        """Return the public address that NAT translated to the server's private one for SSH, or "".

        Behind a jump host, names mean something else. A translated port shows a router that forwards single ports."""
        destination = connection.direct_destination(self.address) if is_private_address(self.ip) else None
        if destination is None or destination[1] != self.port or self.ip.startswith("127."):
            return ""
        try:
            resolved = socket.gethostbyname_ex(destination[0])[2]
        except OSError, UnicodeError:
            return ""
        return resolved[0] if len(set(resolved)) == 1 and not is_private_address(resolved[0]) else ""

    def call(
        self, *arguments: str, stdin: bytes = b"", state_dir: str = "", show: Callable[[str], bytes | None]
    ) -> None:
        """Run a shell function of the script `server.sh` on the server, and pass each line of its output to `show`.

        The function reads `stdin`, and then what `show` returns. Its input ends only with its output.

        Raises Fatal with the function's error output if the function fails, and Unavailable if the SSH connection
        fails.
        """
        script = server_script()
        environment = ["env", f"PYSWARM_STATE_DIR={state_dir}"] if state_dir else []
        command = [*self.sudo, *environment, "bash", "-c", _LOAD, "bash", str(len(script)), *arguments]
        errors: list[bytes] = []
        inputs: queue.SimpleQueue[bytes | None] = queue.SimpleQueue()
        inputs.put(self.password + script + stdin)
        with connection.start(self.address, command, subprocess.PIPE, subprocess.PIPE) as process:
            assert process.stdin is not None and process.stdout is not None and process.stderr is not None
            pipes = (
                threading.Thread(target=_feed, args=(process.stdin, iter(inputs.get, None)), daemon=True),
                threading.Thread(target=errors.extend, args=(process.stderr,), daemon=True),
            )
            try:
                for pipe in pipes:
                    pipe.start()
                for line in process.stdout:
                    if answer := show(line.decode(errors="replace").rstrip("\n")):
                        inputs.put(answer)
                inputs.put(None)
                process.wait()
            finally:
                inputs.put(None)
                process.terminate()
                for pipe in pipes:
                    pipe.join()
        output = b"".join(errors).decode(errors="replace").strip()
        if process.returncode == connection.SSH_FAILED:
            raise connection.failure(self.address, output)
        if process.returncode:
            raise Fatal(
                f"{self.address}: {output.removeprefix('Error: ') or f'exit code {process.returncode}'}"
            )

    def run(self, command: Sequence[str]) -> subprocess.CompletedProcess[str]:
        """Run a command as root, and return its result."""
        return connection.run(self.address, [*self.sudo, *command], self.password)


def server_script() -> bytes:
    """Return `server.sh`, with `check-privileges.sh` as its function `check_privileges`."""
    return b"%s\ncheck_privileges() (\n%s)\n" % (scripts.read(_SCRIPT), scripts.read(privileges.PROBE))


def _feed(pipe: IO[bytes], parts: Iterable[bytes]) -> None:
    with contextlib.suppress(BrokenPipeError), pipe:  # the command has exited, and its exit code says why
        for part in parts:
            pipe.write(part)
            pipe.flush()


def log_in(address: Address, ask_password: AskPassword) -> Server:
    """Connect to the server over SSH, and find out how to run commands there as root: directly or with sudo.

    Raises PermissionDenied if the SSH user cannot become root, and Unavailable if the connection fails.
    """
    found = connection.run(address, ["sh", "-c", _IDENTIFY_LOGIN])
    words = (found.stdout.splitlines() or [""])[-1].split()
    if found.returncode or len(words) < 2 or words[0] not in ("root", "none", "sudo", "password"):
        output = (found.stderr + found.stdout).strip()
        raise PermissionDenied(f"{address}: the SSH user cannot run commands there: {output}")
    method, login, ip = words[0], words[1], "".join(words[4:5])
    port = int(words[5]) if "".join(words[5:6]).isdecimal() else 0
    if method == "none":
        raise PermissionDenied(f"{address}: {login} is not root, and sudo is not installed: log in as root")
    if method != "password":
        return Server(address, login, ip, ("sudo", "-n") if method == "sudo" else (), port=port)
    server = Server(address, login, ip, _SUDO_WITH_PASSWORD, f"{ask_password(address)}\n".encode(), port)
    if (tried := server.run(["true"])).returncode:
        output = (tried.stderr.strip().splitlines() or ["no reason given"])[-1]
        raise PermissionDenied(
            f"{address}: sudo refused {login} ({output}): check the password, and that this user may use sudo"
        )
    return server
