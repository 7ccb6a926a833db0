"""Finds out which task's container is at the other end of a Unix socket. The result is used only to restrict what that
container sees, never to grant access.

A container on this machine is recognized by its cgroup. A container on a worker cannot connect directly, so the manager
relays its connection. The relay encodes the task's id in the address of its own end of the socket (see
`socket_for`)."""

import re
import secrets
import socket
from pathlib import Path

from pyswarm.transport.local_socket import peer_credentials

_ID = "[0-9a-z]{25}"
_CGROUP = re.compile(rf"(?:/|/pyswarm-)({_ID})(?:\.scope)?(?=/|$)", re.MULTILINE)
_RELAYED = re.compile(rf"\0pyswarm-task/({_ID})/[0-9a-f]+")


def calling_task(connection: socket.socket) -> str:
    """Return the id of the task that opened the connection, or "" if there is none."""
    try:
        address = connection.getpeername()
        if isinstance(address, bytes) and (relayed := _RELAYED.fullmatch(address.decode(errors="replace"))):
            return relayed[1]
        return task_in(Path(f"/proc/{peer_credentials(connection)[0]}/cgroup").read_text(errors="replace"))
    except OSError:
        return ""


def task_in(cgroups: str) -> str:
    """Return the task id in the text of /proc/PID/cgroup, or ""."""
    return next(reversed(_CGROUP.findall(cgroups)), "")


def socket_for(task_id: str) -> socket.socket:
    """Return an unconnected socket whose address encodes `task_id`, so that the server's `calling_task` attributes the
    connection to that task."""
    connection = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    connection.setblocking(False)
    if re.fullmatch(_ID, task_id):
        connection.bind(f"\0pyswarm-task/{task_id}/{secrets.token_hex(8)}")
    return connection
