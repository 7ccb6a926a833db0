"""Everything that this release must ask about a 0.9.0 peer.

The next release deletes this module, its callers, and the fields that are marked "Read only by 0.9.0".

0.9.0 states no protocol number, and neither do the releases before it. Only their versions tell them apart."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping

from pyswarm import protocol
from pyswarm.api import Empty, InfoResponse
from pyswarm.api.methods import INFO, RequestT, ResponseT, Unary
from pyswarm.errors import Conflict, NotAdmitted, PyswarmError, Unavailable
from pyswarm.objects import Node, NodeState


def check_joining_manager(node_id: str, nodes: Iterable[Node]) -> None:
    """Check a manager that asks for a Raft membership without stating its protocol.

    Raises Unavailable until its agent has reported a version, and then NotAdmitted if that is too old."""
    node = next((node for node in nodes if node.id == node_id), None)
    if node is None:
        return  # it is refused as a stranger
    if not node.description.engine_version:
        raise Unavailable("waiting for this node's agent to register")
    protocol.check(f"node {node.hostname_or_id}", node.description.engine_version)


def needs_ui_key(node: Node) -> bool:
    """Return whether the web UI's domain would fail through this node if workers passed its TLS on to the managers.

    A worker that is down does not count, because it may never return."""
    return _is_old(node) and (node.role == "manager" or node.status.state != NodeState.DOWN)


def lacks_checkpoints(node: Node) -> bool:
    """Return whether the node can neither copy volumes for a checkpoint nor, as the leader, continue that step."""
    return _is_old(node)


def lacks_database_check(node: Node) -> bool:
    """Return whether the node never reports `TaskStatus.found_database`."""
    return _is_old(node)


def lacks_maintenance_page(node: Node) -> bool:
    """Return whether the node's proxy ignores `ProxyService.maintenance`."""
    return _is_old(node)


def require_upgraded_managers(nodes: Iterable[Node], work: str) -> None:
    """Raise Conflict if a manager of the previous release could become the leader, and so take over this work."""
    for node in nodes:
        version = node.description.engine_version
        is_old = bool(protocol.release_numbers(version)) and protocol.number_of(version) < protocol.PROTOCOL
        if is_old and node.role == "manager":
            raise Conflict(
                f"{work} needs a newer version on manager {node.hostname_or_id}: run `pyswarm upgrade`"
            )


def backs_up_at_once(node: Node) -> bool:
    """Return whether the node ignores `BackUpVolumes.stepwise`, and so freezes as soon as it is asked."""
    return _is_old(node)


def samples_tasks_singly(node_id: str, nodes: Iterable[Node]) -> bool:
    """Return whether this node, or a manager that could be the leader, does not know the command `StatsOfTasks`."""
    return any(_is_old(node) for node in nodes if node.id == node_id or node.role == "manager")


def _is_old(node: Node) -> bool:
    version = node.description.engine_version
    return bool(protocol.release_numbers(version)) and protocol.number_of(version) < protocol.PROTOCOL


class ServerCheck:
    """Refuses, for one client, a server that states no protocol and is too old. Any other server checks the client."""

    def __init__(self) -> None:
        self._is_done = False

    def is_due(self, method: Unary[RequestT, ResponseT], request: RequestT) -> bool:
        """Return whether to check after this call. A write that has been made must not be reported as refused."""
        return not self._is_done and method.service == "Control" and method.may_repeat(request)

    async def run(
        self,
        response: object,
        trailers: Mapping[str, str],
        call: Callable[[Unary[Empty, InfoResponse], Empty], Awaitable[InfoResponse]],
    ) -> None:
        """Raise NotAdmitted if the server that has sent `response` is too old. `call` asks for its version."""
        if protocol.METADATA_KEY in trailers:
            self._is_done = True
            return
        if isinstance(response, InfoResponse):
            server = "the manager" if response.cluster else "this node"
            protocol.check(server, response.version, "this program's")
        else:
            try:
                await call(INFO, Empty())  # whose response is checked in turn
            except NotAdmitted:
                raise
            except PyswarmError:
                pass  # a server that does not tell may be 0.9.0
        self._is_done = True
