"""Runs real backup servers on the loopback address, or on the host's address in a lab."""

import contextlib
import json
import shutil
import socket
import subprocess
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from tests.e2e.cluster import until
from tests.lane import free_port
from tests.no_route_out import only_loopback

HOST = "127.0.0.1"


@contextmanager
def sftp(directory: Path, host: str = HOST) -> Iterator[str]:
    """Run Debian's sshd and yield a repository on it. The server and its host key are added to root's SSH configuration
    under a name, as an administrator would do."""
    program = shutil.which("sshd", path="/usr/sbin:/usr/local/sbin")
    assert program, "the package openssh-server is needed"
    port = free_port(host)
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
    """Run SeaweedFS, and yield an S3 repository on it and the credentials for the backup secret.

    The server has no route out: connections to `host` are relayed into its network namespace. Mark the test with
    `needs("weed")`."""
    directory.mkdir()
    user = {
        "name": "backups",
        "credentials": [{"accessKey": "backups", "secretKey": "open sesame"}],
        "actions": ["Admin", "Read", "Write", "List"],
    }
    (directory / "users").write_text(json.dumps({"identities": [user]}))
    # Its Unix sockets in /tmp are named after its ports, so servers that run at once need different ones.
    kinds = [f"{part}.port{api}" for part in ("master", "volume", "filer", "s3") for api in ("", ".grpc")]
    ports = {kind: free_port(HOST) for kind in kinds}
    port = ports["s3.port"]
    command = [
        *("weed", "server", f"-dir={directory}", f"-ip={HOST}", "-master.telemetry=false"),
        "-master.peers=none",
        *("-master.volumeSizeLimitMB=64", "-volume.max=100", "-volume.minFreeSpace=0"),
        *("-s3", f"-s3.config={directory}/users"),
        *(f"-{kind}={number}" for kind, number in ports.items()),
    ]
    with socket.create_server((host, 0)) as listener, contextlib.ExitStack() as stack:
        stack.callback(_remove_sockets, list(ports.values()))
        with only_loopback():
            stack.enter_context(_running(command, port, directory / "weed.log"))
            threading.Thread(target=_accept, args=(listener, port), daemon=True).start()
        stack.callback(listener.shutdown, socket.SHUT_RDWR)
        secret = "AWS_ACCESS_KEY_ID=backups\nAWS_SECRET_ACCESS_KEY=open sesame\n"
        yield f"s3:http://{host}:{listener.getsockname()[1]}/backups", secret


def _remove_sockets(ports: Sequence[int]) -> None:
    for port in ports:
        for path in Path("/tmp").glob(f"seaweedfs-*-{port}.sock"):
            path.unlink()


def _accept(listener: socket.socket, port: int) -> None:
    with contextlib.suppress(OSError):
        while True:
            threading.Thread(target=_relay, args=(listener.accept()[0], port), daemon=True).start()


def _relay(client: socket.socket, port: int) -> None:
    with client, contextlib.suppress(OSError), socket.create_connection((HOST, port)) as server:
        requests = threading.Thread(target=_copy, args=(client, server), daemon=True)
        requests.start()
        _copy(server, client)
        requests.join()


def _copy(source: socket.socket, target: socket.socket) -> None:
    with contextlib.suppress(OSError):
        target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while chunk := source.recv(1 << 20):
            target.sendall(chunk)
    with contextlib.suppress(OSError):
        target.shutdown(socket.SHUT_WR)


@contextmanager
def _running(command: Sequence[str], port: int, log: Path, host: str = HOST) -> Iterator[None]:
    with log.open("wb") as file, subprocess.Popen(command, stdout=file, stderr=file) as server:
        try:
            until(lambda: server.poll() is not None or _answers(host, port), f"{command[0]} answers")
            assert server.poll() is None, log.read_text()
            yield
        finally:
            server.kill()


def _answers(host: str, port: int) -> bool:
    with contextlib.suppress(OSError), socket.create_connection((host, port), 1):
        return True
    return False
