"""Runs commands on a server with the system's `ssh`, over one connection that later commands reuse."""

import functools
import hashlib
import os
import shlex
import signal
import stat
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import IO

from pyswarm.contexts.ssh.address import Address
from pyswarm.errors import Invalid, MissingProgram, Unavailable

SSH_FAILED = 255
"""The exit code with which `ssh` reports its own failures."""
_OPTIONS = (
    *("ControlMaster=auto", "ControlPersist=10m"),
    *("ConnectTimeout=15", "ServerAliveInterval=5", "ServerAliveCountMax=3"),
    # Settings for interactive logins, which the user's configuration may have for this host
    *("RequestTTY=no", "RemoteCommand=none", "ClearAllForwardings=yes", "PermitLocalCommand=no"),
)
_MAX_DIRECTORY_LENGTH = 45
"""The maximum length in bytes of the path of the directory for SSH control sockets. On macOS, a Unix socket's path has
at most 103 bytes, and the file name that `ssh` uses in the directory takes 58 of them.
"""

Stream = int | IO[bytes]


def socket_directory() -> Path:
    """Return this user's private directory for sockets. Raises Invalid if another user could have access to it."""
    directory = Path(os.environ.get("XDG_RUNTIME_DIR") or "/tmp", f"pyswarm-ssh-{os.geteuid()}")
    if len(bytes(directory)) > _MAX_DIRECTORY_LENGTH or not os.access(directory.parent, os.W_OK):
        directory = Path("/tmp", directory.name)
    directory.mkdir(mode=0o700, exist_ok=True)
    found = directory.lstat()
    if not stat.S_ISDIR(found.st_mode) or found.st_uid != os.geteuid() or found.st_mode & 0o077:
        raise Invalid(
            f"{directory} is not a private directory of this user, so SSH connections cannot be kept there: remove it, "
            "or set XDG_RUNTIME_DIR to another directory"
        )
    return directory


def _command_line(address: Address, *options: str) -> list[str]:
    """Return the `ssh` command line. $PYSWARM_SSH replaces `ssh`; its options come first, so they take precedence."""
    try:
        program = shlex.split(os.environ.get("PYSWARM_SSH", "")) or ["ssh"]
    except ValueError as error:
        raise Invalid(f"PYSWARM_SSH is not a valid command line: {error}") from None
    control_socket = socket_directory() / _route_id(*program, "-G", *address.arguments)
    settings = (*_OPTIONS, f'ControlPath="{control_socket}"')
    return [*program, *options, *(f"-o{each}" for each in settings), *address.arguments]


@functools.cache
def _route_id(*query: str) -> str:
    """Return a hash of an `ssh -G` command line and of the configuration that it prints.

    OpenSSH's own hash, %C, leaves out the alias and the proxy, so it is the same for servers that have one private
    address behind different gateways.
    """
    try:
        settings = subprocess.run(query, stdin=subprocess.DEVNULL, capture_output=True, check=False).stdout
    except FileNotFoundError:
        raise _missing_program(query[0]) from None
    return hashlib.sha256(repr((query, settings)).encode()).hexdigest()[:40]


def direct_destination(address: Address) -> tuple[str, int] | None:
    """Return the host and port to which `ssh` connects, or None if it goes through a jump host or a proxy."""
    result = subprocess.run(
        _command_line(address, "-G"), stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False
    )
    lines = (line.partition(" ") for line in result.stdout.splitlines())
    settings = {name: value for name, _, value in lines}
    if settings.keys() & {"proxyjump", "proxycommand"} or not settings.get("port", "").isdecimal():
        return None
    return settings.get("hostname", address.host), int(settings["port"])


def start(address: Address, command: Sequence[str], stdin: Stream, stdout: Stream) -> subprocess.Popen[bytes]:
    """Start a command on the server, with standard error on a pipe. `ssh` shows its own prompts on the terminal.

    SIGINT is blocked for `ssh`, because commands such as `compose up` still need the connection after Ctrl-C.
    """
    line = [*_command_line(address), shlex.join(command)]
    before = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGINT})
    try:
        return subprocess.Popen(line, stdin=stdin, stdout=stdout, stderr=subprocess.PIPE)
    except FileNotFoundError:
        raise _missing_program(line[0]) from None
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)


def run(address: Address, command: Sequence[str], stdin: bytes = b"") -> subprocess.CompletedProcess[str]:
    """Run a command on the server and return its result. Raises Unavailable if `ssh` itself fails."""
    with start(address, command, subprocess.PIPE, subprocess.PIPE) as process:
        try:
            output, errors = (data.decode(errors="replace") for data in process.communicate(stdin))
        finally:
            process.terminate()
    if process.returncode == SSH_FAILED:
        raise failure(address, errors)
    return subprocess.CompletedProcess(command, process.returncode, output, errors)


def attach(
    address: Address, command: Sequence[str], *, terminal: bool = False, stdout: int | None = None
) -> subprocess.CompletedProcess[str]:
    """Run a command on the server with this process's standard streams, unless `stdout` is a pipe."""
    line = [*_command_line(address, *(["-t"] if terminal else [])), shlex.join(command)]
    try:
        done = subprocess.run(line, stdout=stdout, text=True, errors="replace", check=False)
    except FileNotFoundError:
        raise _missing_program(line[0]) from None
    if done.returncode == SSH_FAILED:
        raise failure(address, "")
    return done


def _missing_program(program: str) -> MissingProgram:
    return MissingProgram(program, "openssh-client", "ssh:// addresses need it")


def log_in_again(address: Address) -> None:
    """Make the next command open a new SSH connection. Running commands keep the current one."""
    subprocess.run(_command_line(address, "-O", "stop"), capture_output=True, check=False)


def failure(address: Address, errors: str) -> Unavailable:
    """Return the error for a failure of `ssh`, given its standard error."""
    detail = "".join(f"\n  {line}" for line in errors.strip().splitlines()) or "\n  the connection was closed"
    return Unavailable(
        f"the SSH connection to {address} failed:{detail}\n"
        f"Check that `{shlex.join(['ssh', *address.arguments])}` logs you in. For a new server, that also lets you "
        "verify its host key"
    )
