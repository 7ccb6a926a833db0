"""Supports a per-node view of the Docker socket: a task of a global service sees only the containers on its own node.

Normally, a manager's socket shows the containers of the whole cluster. But a log shipper or metrics agent, which runs
as a global service, expects to see only local containers, as with dockerd. Otherwise every container would be reported
once per node."""

import socket
from contextlib import suppress

from engine_api.http.request import Call
from pyswarm.errors import NotFound
from pyswarm.objects import Task
from pyswarm.transport.calling_task import calling_task


async def own_node(call: Call) -> str:
    """Return the id of the caller's node if the caller is a task of a global service, and otherwise ""."""
    connection = call.request.get_extra_info("socket")
    if connection is None or connection.family != socket.AF_UNIX or not (task_id := calling_task(connection)):
        return ""
    with suppress(NotFound):
        task = await call.backend.client.get(Task, task_id)
        return "" if task.slot else task.node_id
    return ""
