"""Opens the listening sockets for Docker clients and Prometheus.

The manager process keeps the sockets open, but a separate process handles the requests. That way, slow work such as
encoding thousands of tasks as JSON cannot delay the leader. The separate process starts when the first client connects
and exits when idle, so an unused API costs only a few file descriptors.
"""

import contextlib
import logging
import shutil
import socket
from pathlib import Path

from manager.sockets.activation import serve
from pyswarm.host import addresses
from pyswarm.host.nodeconfig import RUN_DIR, SOCKET_GROUP, NodeConfig
from pyswarm.plumbing import hostport
from pyswarm.plumbing.concurrency import Background
from pyswarm.transport.local_socket import gid_of, listen
from pyswarm.transport.revision import SharedRevision

log = logging.getLogger(__name__)

BACKLOG = 128
DEFAULT_SOCKET = Path("/var/run/docker.sock")
"""Where Docker's client connects by default, also at the far end of `docker -H ssh://...`."""


class EngineSockets:
    """The listeners: the Engine API's local socket, and the optional addresses for remote clients and Prometheus."""

    def __init__(
        self,
        config: NodeConfig,
        control: str,
        *,
        locked: bool = False,
        revision: SharedRevision | None = None,
    ) -> None:
        """Store the settings; `start` opens the sockets.

        `control` is the gRPC address of this manager's control API. `locked` is true while the manager waits for its
        unlock key (autolock).
        """
        self._config = config
        self._control = control
        self._locked = locked
        self._inherited = {"revision": revision.descriptor} if revision is not None else {}
        self._listening: dict[str, socket.socket] = {}
        """The listening sockets, keyed by the names that `engine_api.main` expects: `local`, `far` (remote clients) and
        `metrics`."""
        self._serving = Background()

    async def start(self) -> None:
        """Open the sockets. If a TCP address is in use, that is logged and the manager still runs."""
        self._listening["local"] = listen(self._config.docker_socket, gid_of(SOCKET_GROUP))
        if self._config.run == RUN_DIR and shutil.which("dockerd") is None:
            link_default_socket(DEFAULT_SOCKET, self._config.docker_socket)
        if not self._locked:
            self._listen("far", self._config.docker_addr)
            self._listen("metrics", self._config.metrics_addr)
        arguments = (self._config.state_dir, self._control, "locked" if self._locked else "open")
        serving = serve("engine_api.main", arguments, self._listening, self._inherited)
        self._serving.start(serving, "serve Docker's clients")

    def _listen(self, kind: str, address: str) -> None:
        if not address:
            return
        host, port = hostport.split(address)
        try:
            self._listening[kind] = socket.create_server(
                (host, port), family=addresses.family_of(host), backlog=BACKLOG
            )
        except OSError as error:
            purpose = "metrics" if kind == "metrics" else "remote Docker clients"
            log.error("cannot listen on %s for %s: %s", address, purpose, error)

    async def stop(self) -> None:
        await self._serving.end()
        for listening in self._listening.values():
            listening.close()
        self._config.docker_socket.unlink(missing_ok=True)
        unlink_default_socket(DEFAULT_SOCKET, self._config.docker_socket)


def link_default_socket(default: Path, target: Path) -> None:
    """Make Docker's default socket path a symlink to this manager's socket, unless the path already exists."""
    with contextlib.suppress(OSError):
        default.symlink_to(target)


def unlink_default_socket(default: Path, target: Path) -> None:
    """Remove the symlink at `default`, Docker's default socket path, if it still points to `target`, this manager's
    socket.

    A Docker daemon may have replaced the symlink with its own socket, which must be left alone.
    """
    with contextlib.suppress(OSError):
        if default.readlink() == target:
            default.unlink()
