"""Real sshd servers on loopback, each in front of a manager."""

import os
import socket
import subprocess
import sys
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

from pyswarm.objects import Cluster, ManagerStatus, Node, NodeDescription
from pyswarm.specs import NodeSpec
from tests import ssh_connections
from tests.e2e.cluster import until
from tests.unit.cli_manager import CliManager


def manager_node(number: int) -> Node:
    return Node(
        id=str(number) * 25,
        role="manager",
        spec=NodeSpec(role="manager"),
        description=NodeDescription(hostname=f"m{number}"),
        manager_status=ManagerStatus(api=f"127.0.0.{number}:2378"),
    )


NODES = (manager_node(1), manager_node(2))


class Servers:
    """Server N listens on 127.0.0.N. All have the same port, as real ones do."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self.directory, self._stack = directory, stack
        self._running: dict[int, ExitStack] = {}
        self._reserved = stack.enter_context(socket.socket())
        self._reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self._reserved.bind(("127.0.0.1", 0))
        self.port = self._reserved.getsockname()[1]
        for name in ("host", "user"):
            subprocess.run(
                ["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", directory / name], check=True
            )
        (directory / "known_hosts").write_text(f"server {(directory / 'host.pub').read_text()}")
        (directory / "config").write_text(
            f"IdentityFile {directory}/user\nUserKnownHostsFile {directory}/known_hosts\nHostKeyAlias server\n"
            "BatchMode yes\nRemoteCommand tmux\nRequestTTY force\n"
        )
        stack.callback(ssh_connections.close_all, directory)

    def url(self, number: int) -> str:
        return f"ssh://root@127.0.0.{number}:{self.port}"

    def start(self, number: int, *, cluster: str = "ours", nodes: Sequence[Node] = NODES) -> CliManager:
        run = self.directory / f"run{number}"
        run.mkdir(exist_ok=True)
        stack = self._running[number] = self._stack.enter_context(ExitStack())
        objects = (Cluster(id=cluster), *nodes)
        manager = stack.enter_context(CliManager(run, node_id=str(number) * 25, objects=objects))
        forbidden = "yes" if number == 1 else "no"
        (run / "config").write_text(
            f"ListenAddress 127.0.0.{number}:{self.port}\nHostKey {self.directory}/host\nStrictModes no\nPidFile none\n"
            f"AuthorizedKeysFile {self.directory}/user.pub\nDisableForwarding {forbidden}\n"
            f"SetEnv PYSWARM_RUN_DIR={run} HOME={run} PATH={run}:/usr/bin:/bin\n"
            'ForceCommand echo Welcome; eval "$SSH_ORIGINAL_COMMAND"\n'
        )
        Path("/run/sshd").mkdir(mode=0o755, exist_ok=True)
        log = run / "log"
        log.write_text("")
        sshd = stack.enter_context(
            subprocess.Popen(["/usr/sbin/sshd", "-D", "-E", log, "-f", run / "config"])
        )
        stack.callback(sshd.terminate)
        until(lambda: "Server listening" in log.read_text(), "sshd listens")
        return manager

    def stop(self, number: int) -> None:
        self._running.pop(number).close()

    def logins(self, number: int) -> int:
        return (self.directory / f"run{number}/log").read_text().count("Accepted publickey")

    def pyswarm(self, *arguments: str, code: int = 0) -> subprocess.CompletedProcess[str]:
        environment = {
            **os.environ,
            "XDG_RUNTIME_DIR": str(self.directory),
            "PYSWARM_CONFIG": str(self.directory / "home"),
            "PYSWARM_RUN_DIR": str(self.directory / "none"),
            "PYSWARM_STATE_DIR": str(self.directory / "none"),
            "PYSWARM_SSH": f"ssh -F {self.directory}/config",
        }
        done = subprocess.run(
            [sys.executable, "-m", "cli.main", *arguments],
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            env=environment,
            check=False,
        )
        assert done.returncode == code, done.stderr
        return done

    def use_context(self) -> None:
        self.pyswarm("context", "create", "prod", "--host", self.url(1))
        self.pyswarm("context", "use", "prod")

    def answering(self) -> str:
        """Return the name of the manager that answers."""
        return self.pyswarm("node", "inspect", "self", "-f", "{{.Description.Hostname}}").stdout.strip()
