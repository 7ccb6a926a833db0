"""Writes a container's network files: hosts, hostname and resolv.conf."""

import os
import shutil
import socket
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from node_agent.interfaces import BindMount, Paths
from node_agent.network.plan import etc_hosts
from node_agent.network.plan.interfaces import TaskPlan
from node_agent.network.plan.resolv_conf import ResolvConf, host_resolv_file, parse_resolv, resolv_file
from pyswarm.host.descriptors import closing_fd
from pyswarm.identity.container_ids import container_id
from pyswarm.objects import Task
from pyswarm.specs import ContainerSpec

_NAMES = ("hosts", "hostname", "resolv.conf")
_DOCKER_LAYOUT = Path("docker/containers")
"""Docker keeps these files in `docker/containers/ID`. Programs find their container's id by searching
/proc/self/mountinfo for that path."""


class ContainerFiles:
    def __init__(self, paths: Paths, resolv_path: Path) -> None:
        """Create the writer. `resolv_path` is the path of the host's resolv.conf."""
        self._paths = paths
        self._resolv_path = resolv_path
        self._resolv: tuple[int, ResolvConf] = (0, ResolvConf())

    def write(self, task: Task, wanted: TaskPlan, host_address: str) -> Sequence[BindMount]:
        """Write a task's hosts, hostname and resolv.conf, and return their bind mounts.

        `host_address` is the address at which the container reaches the host.
        """
        spec = task.spec.container
        host = self._host_resolv()
        if spec.network_mode == "host":
            hosts = _host_hosts(spec)
            resolv = host_resolv_file(spec, host)
            name = spec.hostname or socket.gethostname()
        else:
            hosts = etc_hosts.hosts_file(task, wanted, host_address)
            name = etc_hosts.hostname(task)
            bare = spec.network_mode == "none"
            resolv = host_resolv_file(spec, host) if bare else resolv_file(spec, host)
        directory = self._paths.task_run(task.id)
        directory.mkdir(parents=True, exist_ok=True, mode=0o700)
        if (docker_id := container_id(task)) not in (task.id, task.layer):
            directory = directory / _DOCKER_LAYOUT / docker_id
            directory.mkdir(parents=True, exist_ok=True)
        for file_name, text in zip(_NAMES, (hosts, name + "\n", resolv), strict=True):
            write(directory / file_name, text)
        return [
            BindMount(
                source=str(directory / file_name),
                target=f"/etc/{file_name}",
                options=("rbind", "rprivate", "rw"),
            )
            for file_name in _NAMES
        ]

    def remove(self, task_id: str) -> None:
        for name in _NAMES:
            (self._paths.task_run(task_id) / name).unlink(missing_ok=True)
        with suppress(FileNotFoundError):
            shutil.rmtree(self._paths.task_run(task_id) / _DOCKER_LAYOUT.parent)

    def _host_resolv(self) -> ResolvConf:
        """Return the host's resolv.conf, rereading it if it has changed."""
        try:
            stamp = self._resolv_path.stat().st_mtime_ns
            if stamp != self._resolv[0]:
                self._resolv = (stamp, parse_resolv(self._resolv_path.read_text(errors="replace")))
        except OSError:
            self._resolv = (0, ResolvConf())
        return self._resolv[1]

    def host_nameservers(self) -> Sequence[str]:
        return self._host_resolv().nameservers


def write(path: Path, text: str) -> None:
    """Write a world-readable file, regardless of the umask."""
    with closing_fd(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o644)) as descriptor:
        os.fchmod(descriptor, 0o644)
        os.write(descriptor, text.encode())


def _host_hosts(spec: ContainerSpec) -> str:
    """Return the host's /etc/hosts plus the spec's extra hosts."""
    host_file = (
        Path("/etc/hosts").read_text(errors="replace")
        if Path("/etc/hosts").exists()
        else "127.0.0.1\tlocalhost\n"
    )
    return (
        host_file.rstrip("\n")
        + "\n"
        + "".join(f"{line}\n" for line in etc_hosts.extra_hosts(spec, "127.0.0.1"))
    )
