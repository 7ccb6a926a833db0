"""Says which part of a log is missing from an answer, and from when the answer is complete. Does no I/O."""

import math
from datetime import UTC, datetime

from manager.logs.selection import NodePart
from pyswarm.api import LogMessage
from pyswarm.errors import PyswarmError
from pyswarm.objects import NodeState, alive
from pyswarm.rules.tasks.states import ended_at


def deleted(service_name: str, node_name: str, nanos: int) -> LogMessage:
    complete_from = (nanos + 999_999_999) // 1_000_000_000  # a float would lose the last digits
    return _incomplete(
        service_name,
        complete_from,
        f"node {node_name} has dropped earlier lines to stay within its log limits",
    )


def lost(service_name: str, complete_from: float) -> LogMessage:
    cause = "earlier lines were on a node that has left the cluster or did not keep them"
    return _incomplete(service_name, complete_from, cause)


def unreachable(part: NodePart, error: PyswarmError, now: float) -> LogMessage:
    names = sorted(
        {task.service_name for task in part.tasks} | {service.spec.name for service in part.services}
    )
    proviso = ", unless its containers still run" if _may_still_write(part) else ""
    return LogMessage(
        node_id=part.node_id,
        warning=f"cannot get the logs of {', '.join(names)}: {error}. "
        f"The answer is complete from {_time(_last_write(part, now))}{proviso}",
    )


def ends_before(part: NodePart, time: float, now: float) -> bool:
    """Return whether a node certainly has no line after this time."""
    return not _may_still_write(part) and _last_write(part, now) < time


def _may_still_write(part: NodePart) -> bool:
    return any(alive(task.status.state) for task in part.tasks)


def _last_write(part: NodePart, now: float) -> float:
    """Return a time after the node's last line, as far as the leader has heard."""
    ends = [ended_at(task) for task in part.tasks if not alive(task.status.state)]
    has_kept_logs = any(part.node_id in service.log_nodes for service in part.services)
    if has_kept_logs or _may_still_write(part):
        is_down = part.node is not None and part.node.status.state == NodeState.DOWN
        ends.append(part.node.status.since if part.node is not None and is_down else now)
    return max(ends, default=0.0)


def _incomplete(service_name: str, complete_from: float, cause: str) -> LogMessage:
    return LogMessage(
        warning=f"the logs of {service_name} are complete only from {_time(complete_from)}: {cause}"
    )


def _time(seconds: float) -> str:
    """Round up, so that `--since` with this time gives a complete answer."""
    return f"{datetime.fromtimestamp(math.ceil(seconds), UTC):%Y-%m-%dT%H:%M:%SZ}"
