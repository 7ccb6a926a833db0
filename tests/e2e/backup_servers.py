"""Runs real backup servers on the loopback address, or on the host's address in a lab."""

from __future__ import annotations

import contextlib
import json
import shutil
import socket
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from tests.e2e.cluster import until

HOST = "127.0.0.1"


@contextmanager
def sftp(directory: Path, host: str = HOST) -> Iterator[str]:
    """Run Debian's sshd and yield a repository on it. The server and its host key are added to root's SSH configuration
    under a name, as an administrator would do."""
    program = shutil.which("sshd", path="/usr/sbin:/usr/local/sbin")
    assert program, "the package openssh-server is needed"
    (port,) = _free_ports(1, host)
    directory.mkdir(mode=0o700)
    for name in ("host", "user"):
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", directory / name], check=True)
    shutil.copy(directory / "user.pub", directory / "authorized_keys")
    (directory / "known_hosts").write_text(f"[{host}]:{port} {(directory / 'host.pub').read_text()}")
    (directory / "sshd_config").write_text(
        f"ListenAddress {host}:{port}\nHostKey {directory}/host\nAuthorizedKeysFile {directory}/authorized_keys\n"
        "PasswordAuthentication no\nStrictModes no\nPidFile none\nSubsystem sftp internal-sftp\n"
    )
    name = f"pyswarm-backups-{port}"
    settings = Path(f"/etc/ssh/ssh_config.d/{name}.conf")
    Path("/run/sshd").mkdir(mode=0o755, exist_ok=True)  # normally created by sshd's systemd service
    with _running(
        [program, "-D", "-e", "-f", str(directory / "sshd_config")], port, directory / "sshd.log", host
    ):
        try:
            settings.write_text(
                f"Host {name}\n  HostName {host}\n  Port {port}\n  User root\n  IdentityFile {directory}/user\n"
                f"  UserKnownHostsFile {directory}/known_hosts\n"
            )
            yield f"sftp:{name}:{directory}/backups"
        finally:
            settings.unlink()


@contextmanager
def s3(directory: Path, host: str = HOST) -> Iterator[tuple[str, str]]:
    """Run SeaweedFS, and yield an S3 repository on it and the credentials for the backup secret."""
    program = shutil.which("weed")
    assert program, "weed is not installed: get SeaweedFS from conda-forge or from its own releases"
    directory.mkdir()
    user = {
        "name": "backups",
        "credentials": [{"accessKey": "backups", "secretKey": "open sesame"}],
        "actions": ["Admin", "Read", "Write", "List"],
    }
    (directory / "users").write_text(json.dumps({"identities": [user]}))
    kinds = ("master.port", "volume.port", "filer.port", "s3.port", "s3.port.iceberg")
    ports = dict(zip([*kinds, *(f"{kind}.grpc" for kind in kinds[:4])], _free_ports(9, host), strict=True))
    command = [
        *(program, "server", f"-dir={directory}", f"-ip={host}", f"-ip.bind={host}", "-s3"),
        *(
            "-master.volumeSizeLimitMB=64",
            "-volume.max=20",
            "-master.telemetry=false",
            f"-s3.config={directory}/users",
        ),
        *(f"-{kind}={port}" for kind, port in ports.items()),
    ]
    with _running(command, ports["s3.port"], directory / "weed.log", host):
        secret = "AWS_ACCESS_KEY_ID=backups\nAWS_SECRET_ACCESS_KEY=open sesame\n"
        yield f"s3:http://{host}:{ports['s3.port']}/backups", secret


@contextmanager
def _running(command: Sequence[str], port: int, log: Path, host: str = HOST) -> Iterator[None]:
    with log.open("wb") as file, subprocess.Popen(command, stdout=file, stderr=file) as server:
        try:
            until(lambda: server.poll() is not None or _answers(host, port), f"{command[0]} answers")
            assert server.poll() is None, log.read_text()
            yield
        finally:
            server.terminate()


def _answers(host: str, port: int) -> bool:
    with contextlib.suppress(OSError), socket.create_connection((host, port), 1):
        return True
    return False


def _free_ports(count: int, host: str = HOST) -> list[int]:
    with contextlib.ExitStack() as stack:
        taken = [stack.enter_context(socket.create_server((host, 0))) for _ in range(count)]
        return [each.getsockname()[1] for each in taken]
