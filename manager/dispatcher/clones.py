"""Refuses a second machine with a node's identity, such as a booted snapshot.

A registration with a new boot id comes from a reboot or from a clone. It waits until the registered machine either
sends more heartbeats or has fallen silent. A refused machine says so in its later registrations, so it also stays
refused while the original reboots or the leader changes."""

import asyncio
import logging
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import Literal, Protocol

from manager.core.controller import Controller
from manager.core.planner import Transaction
from pyswarm.api import SessionRequest
from pyswarm.errors import Cloned, Contested
from pyswarm.objects.nodes import CLONE_CHECK, Finding, Node, NodeDescription, NodeState
from pyswarm.plumbing.clock import Clock

log = logging.getLogger(__name__)

MAX_WAIT = 8.0
"""Seconds that a registration waits for a verdict. An agent gives up after 10."""
POLL_PERIOD = 0.1
PROOF_OF_LIFE = 2
"""The heartbeats that prove the registered machine alive. The first may have been sent before a reboot."""
FORGET_AFTER = 60.0
"""Seconds after a clone's last registration at which it is no longer reported."""
MAX_RIVALS = 16
REMEDY = (
    "Shut the clone down, or run `pyswarm leave --force` on it. To make it the real node, shut the original down and "
    "then reboot the clone."
)


class Holder(Protocol):
    """The session of the machine that is registered as a node."""

    boot_id: str
    disconnected: bool
    last_heartbeat: float
    period: float
    heartbeats: int
    rivals: dict[str, int]


@dataclass(eq=False)
class CloneGuard:
    controller: Controller
    clock: Clock
    session_of: Callable[[str], Holder | None]
    local_boot_id: Callable[[str], str]
    """Returns this machine's boot id for the leader's own node, and "" for any other."""
    _leading_since: float = field(init=False)
    _last_seen: dict[str, float] = field(init=False, default_factory=dict[str, float])
    """By node id: when its reported clone last tried to register."""

    def __post_init__(self) -> None:
        self._leading_since = self.clock.monotonic()

    async def admit(self, node_id: str, request: SessionRequest, source: str = "") -> None:
        """Return once the machine at `source` may register as the node. Raises Cloned or Contested."""
        deadline = self.clock.monotonic() + MAX_WAIT
        while node := await self.controller.read(lambda view: view.get(Node, node_id)):
            address = _location(request.moved_to or request.addr, source if node.addresses.translated else "")
            verdict = self._judge(node, request, address)
            if verdict == "accept":
                return
            if verdict == "refuse":
                await self._report(node, address)
                raise Cloned(
                    f"this machine ({address}) runs nothing, because it is a clone of node "
                    f"{node.description.hostname} ({_location_of(node)}). {REMEDY}"
                )
            if self.clock.monotonic() >= deadline:
                raise Contested(f"waiting to see whether this node still runs at {_location_of(node)}")
            await asyncio.sleep(POLL_PERIOD)

    def _judge(
        self, node: Node, request: SessionRequest, address: str
    ) -> Literal["accept", "refuse", "wait"]:
        if request.clone:
            return "refuse"
        if local := self.local_boot_id(node.id):
            return "accept" if request.boot_id == local else "refuse"
        session = self.session_of(node.id)
        registered = session.boot_id if session else node.status.boot_id
        if request.boot_id == registered or (session is None and node.status.state == NodeState.DOWN):
            return "accept"
        if not registered and (session is None or session.disconnected):
            return "accept"  # a new node
        if session and _heartbeats_since(session, request.boot_id) >= PROOF_OF_LIFE:
            return "refuse"
        # A rebooted machine answers the probes of its old address, which keeps the node from being marked down.
        same_address = address == _location_of(node) and not request.moved_to
        return "accept" if same_address and self._is_silent(session) else "wait"

    def is_silent(self, node_id: str) -> bool:
        """Return whether the node has missed its heartbeats, even if it is not Down yet."""
        return self._is_silent(self.session_of(node_id))

    def _is_silent(self, session: Holder | None) -> bool:
        settings = self.controller.state.view.settings
        period = max(settings.heartbeat_period, session.period if session else 0.0)
        heard = session.last_heartbeat if session else self._leading_since
        return self.clock.monotonic() - heard > period * settings.heartbeat_grace

    async def _report(self, node: Node, address: str) -> None:
        text = (
            f"a second machine uses its identity: the clone at {address} is refused, "
            f"and the original is at {_location_of(node)}"
        )
        finding = Finding(check=CLONE_CHECK, text=text, remedy=REMEDY)
        if node.clone_finding in (None, finding):
            self._last_seen[node.id] = self.clock.monotonic()
        if node.clone_finding is None:
            log.warning("node %s: %s", node.id, text)
            await self.controller.submit(lambda tx: _store(tx, node.id, finding))

    async def forget_if_gone(self, node_id: str) -> None:
        """Stop reporting a clone that no longer tries to register."""
        node = self.controller.state.view.get(Node, node_id)
        absent_for = self.clock.monotonic() - self._last_seen.get(node_id, self._leading_since)
        if node is not None and node.clone_finding and absent_for > FORGET_AFTER:
            await self.controller.submit(lambda tx: _store(tx, node_id, None))
            self._last_seen.pop(node_id, None)


def _location(address: str, router: str) -> str:
    """Name a machine by its address and, behind NAT, its router's: two homes can use the same private address."""
    return address if router in ("", address) else f"{address} behind {router}"


def _location_of(node: Node) -> str:
    return _location(node.status.addr, node.addresses.observed if node.addresses.translated else "")


def _heartbeats_since(session: Holder, rival: str) -> int:
    """Return the number of the session's heartbeats since the boot id `rival` was first seen."""
    if len(session.rivals) > MAX_RIVALS:
        session.rivals.clear()
    return session.heartbeats - session.rivals.setdefault(rival, session.heartbeats)


def with_clone_finding(description: NodeDescription, clone: Finding | None) -> NodeDescription:
    others = tuple(finding for finding in description.findings if finding.check != CLONE_CHECK)
    return replace(description, findings=(*others, clone) if clone else others)


def _store(tx: Transaction, node_id: str, finding: Finding | None) -> None:
    if node := tx.view.get(Node, node_id):
        tx.put(replace(node, description=with_clone_finding(node.description, finding)))
