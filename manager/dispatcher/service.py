"""The Dispatcher gRPC service: registers agents, tracks their heartbeats to detect node failures, sends them their
assignments, and receives their status reports.

Heartbeats are kept in memory; only a change of a node's state is stored. A node is DOWN after `heartbeat_grace` periods
without a heartbeat. Time during which this process was stalled (by SIGSTOP or an overloaded machine) is not counted. A
node also gets more time while its machine still answers TCP probes, because its agent may just be busy."""

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import islice
from pathlib import Path

from manager.bundles.fetching import read_bundle
from manager.core.broker import LogBroker
from manager.core.controller import Controller
from manager.core.heartbeats import MAX_HEARTBEAT_RATE, registration_time
from manager.core.planner import Transaction
from manager.core.state import Changed, View
from manager.dispatcher import registration
from manager.dispatcher.assignments import Tracker
from manager.dispatcher.clones import CloneGuard
from manager.dispatcher.connection_draining import ConnectionDraining
from manager.dispatcher.docker_socket import DockerSocket
from manager.dispatcher.peer_feed import PeerFeed
from manager.dispatcher.proxy_table import unsealed
from manager.dispatcher.records import (
    mark_down,
    mark_left,
    mark_refused,
    mark_restarting,
    register,
    report,
    update_description,
)
from manager.dispatcher.reports import LatestReports
from manager.domains.dns_records import withdrawals
from manager.domains.routing import ui_domain
from manager.history.usage_history import UsageHistory
from manager.images.distribution import ImageRelay
from manager.keys.trust import trust_of
from manager.networks.data_path import claims
from manager.networks.data_path.addressing import probe_address
from manager.nodes.changes import volumes_held_by
from manager.tasks.serving.reconciler import list_suspects
from pyswarm.api import (
    AnswerInput,
    AnswerMessage,
    AssignmentsRequest,
    Demand,
    Empty,
    FetchBundleRequest,
    FetchBundleResponse,
    FetchImageRequest,
    HeartbeatRequest,
    HeartbeatResponse,
    HeldVolumesResponse,
    ImagePiece,
    ListenRequest,
    SessionMessage,
    SessionRequest,
    SocketPiece,
    UpdateStatusRequest,
    Withdrawal,
)
from pyswarm.api.dispatcher import ManagerHosts
from pyswarm.errors import Invalid, NotAdmitted, NotFound, PermissionDenied, Taken, Unavailable
from pyswarm.objects import (
    Assignments,
    Cluster,
    ContainerStats,
    Finding,
    Node,
    NodeDescription,
    NodeState,
    PathReport,
    ProxyReport,
    Task,
    TaskState,
)
from pyswarm.plumbing.clock import Clock, IdSource, in_step
from pyswarm.rules.networks import node_addresses
from pyswarm.specs import ClusterSpec
from pyswarm.transport.rpc import Peer

log = logging.getLogger(__name__)

MIN_CHECK_INTERVAL, MAX_CHECK_INTERVAL = 0.05, 1.0
"""The minimum and maximum seconds between two checks for missed heartbeats. Within these bounds, the next check runs at
the earliest heartbeat deadline of any node. In a single-node cluster, the maximum is `SINGLE_NODE_PERIOD` instead."""
STALL_THRESHOLD = 0.1
"""Seconds by which a heartbeat check may run late before the manager assumes that its own process was stalled."""
NAT_GRACE = 15.0
"""Extra seconds for a node that cannot be probed. They let it notice that its address has changed, and reconnect."""
RESTART_GRACE = 15.0
"""Additional seconds to wait before marking a node as down, when only its agent seems to have failed.

This applies if the agent's connection was closed (rather than timing out) or the machine still answers probes, since
either shows that the machine is alive. The process supervisor on that machine will restart the agent, and the new agent
process takes over the running containers."""
ANNOUNCED_RESTART_GRACE = 180.0
"""Seconds for which a node stays Ready after its agent announced a restart, as long as its machine answers. This covers
a slow machine, and an upgrade that fails and is rolled back."""
ELECTION_SILENCE = 3.0
"""Seconds for which a leader's machine counts as having been silent when its successor takes over."""
SINGLE_NODE_PERIOD = 10.0
"""The least number of seconds between heartbeats in a single-node cluster, which has nowhere to fail over to."""
CONFIRM_TIMEOUT, CONFIRM_INTERVAL = 5.0, 0.05
"""Seconds for which `confirm_routes` waits, and between its checks."""
QUEUE_SIZE = 1_000
"""The maximum number of assignment updates buffered for a node. Beyond that, its stream is closed and it reconnects to
get its complete assignments."""


@dataclass(slots=True, eq=False)
class Session:
    """One agent's registration. A newer registration of the same node ends it, unless that comes from a clone."""

    id: str
    node_id: str
    last_heartbeat: float
    """The monotonic time of the last heartbeat."""
    answered: float = 0.0
    """The monotonic time at which its machine last answered a probe."""
    disconnected: bool = False
    """Whether the agent's end of the connection was closed."""
    period: float = 0.0
    """The heartbeat period, in seconds, that the agent was last given."""
    outbound_only: bool = False
    """Whether NAT keeps the leader from probing the machine."""
    messages: asyncio.Queue[SessionMessage | None] = field(
        default_factory=asyncio.Queue[SessionMessage | None]
    )
    deltas: asyncio.Queue[Assignments | None] | None = None
    boot_id: str = ""
    heartbeats: int = 0
    rivals: dict[str, int] = field(default_factory=dict[str, int])
    """The other boot ids that claim this node, each with the value of `heartbeats` when it first did."""
    applied: int = 0
    """The last `Assignments.acknowledge` that the agent has sent back."""

    def end(self) -> None:
        self.messages.put_nowait(None)
        if self.deltas is not None:
            abort_stream(self.deltas)


def abort_stream(queue: asyncio.Queue[Assignments | None]) -> None:
    """End an agent's assignment stream immediately, even if its queue is full. The queued updates are dropped, because
    the agent gets its complete assignments when it reconnects."""
    while not queue.empty():
        queue.get_nowait()
    queue.put_nowait(None)


class Dispatcher:
    """Implements the Dispatcher service on the leader."""

    def __init__(
        self,
        controller: Controller,
        tracker: Tracker,
        reports: LatestReports,
        clock: Clock,
        ids: IdSource,
        managers: Callable[[], Sequence[str]],
        unseal: Callable[[bytes], bytes],
        local_boot_id: Callable[[str], str],
        probe_hosts: Callable[[Collection[str]], Awaitable[Collection[str]]] | None = None,
        docker_socket: Path | None = None,
    ) -> None:
        """Create the dispatcher.

        `probe_hosts` takes IP addresses and returns those at which a machine responds, whether or not its agent is
        running. `docker_socket` is the path of this manager's Engine API socket. See `CloneGuard` for
        `local_boot_id`.
        """
        self._controller = controller
        self._tracker = tracker
        self._clock = clock
        self._ids = ids
        self._managers = managers
        self._unseal = unseal
        self._probe_hosts = probe_hosts
        self._sessions: dict[str, Session] = {}
        self.broker = LogBroker(ids, self._expects, lambda id: controller.state.view.hostname(id))
        self.image_relay = ImageRelay(controller, self.broker)
        self._docker_socket = DockerSocket(controller, docker_socket)
        self.clones = CloneGuard(controller, clock, self._sessions.get, local_boot_id)
        self._streams: dict[str, asyncio.Queue[Assignments | None]] = {}
        """Each node's current assignment stream, which is the one that it opened last."""
        self._unregistered: dict[str, float] = {}
        """The monotonic deadlines of nodes that are READY but have no session with this leader."""
        self._takeover_ends = 0.0
        """The monotonic time until which a new leader waits for a node to register, provided that its machine answers
        probes."""
        self.stats, self.proxies = reports.stats, reports.proxies
        self.usage_history = UsageHistory(clock)
        self._draining = ConnectionDraining()
        self._peer_feed = PeerFeed(self._send)
        self.peers = self._peer_feed.directory
        controller.observe(self._observe)

    # ------------------------------------------------------------------------------ sessions

    def _spec(self) -> ClusterSpec:
        """Return the cluster's settings from the leader's in-memory state, which may include changes that are not
        committed yet."""
        return self._controller.state.view.settings

    async def session(self, request: SessionRequest, peer: Peer) -> AsyncIterator[SessionMessage]:
        """Register the node's agent and start a session for it. Yields a first message with the session's details, then
        another whenever the node's record or the list of managers changes. Raises Invalid if the node's description of
        itself is invalid, NotAdmitted if its release is too far from this one, and Taken if its address or tunnel key
        is another node's."""
        registration.check(request)
        await self.clones.admit(peer.node_id, request, peer.address)
        if finding := registration.release_finding(peer.node_id, request.description.engine_version):
            await self._record_refusal(peer.node_id, request.description, finding)
            raise NotAdmitted(f"{finding.text}. {finding.remedy}")
        session = Session(self._ids.new_id(), peer.node_id, self._clock.monotonic(), boot_id=request.boot_id)
        previous, deadline = self._sessions.get(peer.node_id), self._unregistered.get(peer.node_id)
        self._drop(peer.node_id)
        self._sessions[peer.node_id] = session
        try:
            try:
                node = await self._controller.submit(
                    lambda tx: register(tx, request, peer, self.clones.is_silent)
                )
            except claims.Refusal as refusal:
                if self._sessions.get(peer.node_id) is session:
                    self._resume_waiting(peer.node_id, previous, deadline)
                await self._record_refusal(peer.node_id, request.description, refusal.finding)
                raise Taken(str(refusal)) from None
            except PermissionDenied:
                if self._sessions.get(peer.node_id) is session:
                    self._drop(peer.node_id)
                raise
            session.outbound_only = node_addresses.is_outbound_only(node)
            yield self._session_message(session, node)
            while (message := await session.messages.get()) is not None:
                yield message
        finally:
            session.disconnected = True
            session.end()

    def _resume_waiting(self, node_id: str, previous: Session | None, deadline: float | None) -> None:
        """Put back what a refused registration has replaced, so that it does not keep the node from going Down."""
        self._drop(node_id)
        if previous is not None:
            self._sessions[node_id] = previous
        elif deadline is not None:
            self._unregistered[node_id] = deadline

    async def _record_refusal(self, node_id: str, reported: NodeDescription, finding: Finding) -> None:
        """Store why the node is refused, for `node ls`, `status` and `doctor`."""
        node = self._controller.state.view.node(node_id)
        if node is not None and finding not in node.description.findings:
            log.warning("node %s: %s", node_id, finding.text)
            await self._controller.submit(lambda tx: mark_refused(tx, node_id, reported, finding))

    def _expects(self, node_id: str) -> bool:
        """Return whether the node has a session, or still has time to register, as after a change of leader."""
        return node_id in self._sessions or node_id in self._unregistered

    def _drop(self, node_id: str) -> None:
        """End the node's session and stop expecting its heartbeats."""
        self._unregistered.pop(node_id, None)
        self.proxies.pop(node_id, None)
        if session := self._sessions.pop(node_id, None):
            session.end()
        self.broker.wake_waiters()

    def _session_message(self, session: Session, node: Node) -> SessionMessage:
        hosts = node_addresses.manager_hosts(self._controller.state.view.nodes())
        return SessionMessage(
            session_id=session.id,
            node=node,
            managers=tuple(self._managers()),
            manager_hosts=tuple(ManagerHosts(api=api, hosts=hosts[api]) for api in hosts),
            heartbeat_period=self._announce_period(session),
            data_path_port=self._spec().data_path_port,
            root_ca=self._trust(),
        )

    def _trust(self) -> str:
        """Return the root certificates that nodes must trust. They are read from the leader's in-memory state, which
        may include changes that are not committed yet."""
        cluster = self._controller.state.view.cluster
        return trust_of(cluster.root_ca) if cluster is not None else ""

    def _period(self) -> float:
        """Return the heartbeat period in seconds for the current number of nodes."""
        period = self._spec().heartbeat_period
        return max(
            period, SINGLE_NODE_PERIOD if self._is_single_node() else len(self._sessions) / MAX_HEARTBEAT_RATE
        )

    def _is_single_node(self) -> bool:
        """Return whether the cluster has only one node."""
        return len(self._sessions) == 1 and len(list(islice(self._controller.state.view.nodes(), 2))) == 1

    def _announce_period(self, session: Session) -> float:
        """Return the heartbeat period to send to the session's agent. The agent switches to a new period only after its
        next heartbeat, so until then the leader allows it the longer of the old and new periods."""
        period = self._period()
        session.period = max(session.period, period)
        return period

    def _session(self, session_id: str, peer: Peer) -> Session:
        session = self._sessions.get(peer.node_id)
        if session is None or session.id != session_id:
            raise NotFound("this agent's session has ended: the agent must register with the leader again")
        return session

    async def heartbeat(self, request: HeartbeatRequest, peer: Peer) -> HeartbeatResponse:
        session = self._session(request.session_id, peer)
        session.last_heartbeat = self._clock.monotonic()
        session.period = self._period()
        if request.restarting:
            await self._controller.submit(lambda tx: mark_restarting(tx, peer.node_id))
        else:
            session.heartbeats += 1
            self.peers.note_heartbeat(peer.node_id)
            await self.clones.forget_if_gone(peer.node_id)
        return HeartbeatResponse(period=session.period, now=self._clock.now())

    async def leave(self, request: Empty, peer: Peer) -> Empty:
        """Mark the node Down immediately, because it has left the cluster or is powering off and has stopped its
        containers."""
        self._drop(peer.node_id)
        await self._controller.submit(lambda tx: mark_left(tx, peer.node_id))
        log.info("node %s has left the cluster or is shutting down", peer.node_id)
        return Empty()

    async def held_volumes(self, request: Empty, peer: Peer) -> HeldVolumesResponse:
        """Return the needed volumes that the calling node would take with it if it left."""
        return await self._controller.read(lambda view: volumes_held_by(view, peer.node_id))

    async def withdraw(self, request: Empty, peer: Peer) -> Withdrawal:
        """Take the calling node's addresses out of DNS before it leaves, and return how far that has got."""
        await self._controller.submit(lambda tx: withdrawals.begin(tx, peer.node_id))
        return await self._controller.read(
            lambda view: withdrawals.progress(view, peer.node_id, self._clock.now())
        )

    # ------------------------------------------------------------------------------ liveness

    async def watch_heartbeats(self, predecessor_id: str | None = None) -> None:
        """Mark nodes DOWN that miss their heartbeats. Runs for as long as this manager is the leader.

        `predecessor_id` is the node of the previous leader, if that was another manager."""
        await self._controller.read(self._expect_all)
        if predecessor_id is not None:
            self._probe_early(predecessor_id)
        while True:
            checked_at = self._clock.monotonic()
            pause = self._until_overdue(checked_at)
            await asyncio.sleep(pause)
            now = self._clock.monotonic()
            late = now - checked_at - pause
            # Add one period: heartbeats sent during the stall are still unread, and this check came when they were due.
            self._extend_deadlines(late + self._spec().heartbeat_period if late > STALL_THRESHOLD else 0.0)
            overdue = self._overdue_nodes(now)
            await self._mark_down(overdue, await self._still_reachable(overdue))

    def _until_overdue(self, now: float) -> float:
        period, grace = self._heartbeat_settings()
        deadlines = [_deadline(s, period, grace) for s in self._sessions.values()]
        longest = in_step(SINGLE_NODE_PERIOD) if self._is_single_node() else MAX_CHECK_INTERVAL
        first = min([*deadlines, *self._unregistered.values()], default=now + longest)
        return min(max(first - now, MIN_CHECK_INTERVAL), longest)

    def _heartbeat_settings(self) -> tuple[float, float]:
        """Return the heartbeat period in seconds, and the number of periods that a node may miss."""
        return self._period(), self._spec().heartbeat_grace

    def _expect_all(self, view: View) -> None:
        overdue = [node for node in view.nodes() if node.id not in self._sessions]
        expected = [node for node in overdue if node.status.state != NodeState.DOWN]
        deadline = self._clock.monotonic() + registration_time(self._spec(), len(expected))
        self._unregistered.update((node.id, deadline) for node in expected)
        self._takeover_ends = deadline + RESTART_GRACE

    def _probe_early(self, predecessor_id: str) -> None:
        """Count the election towards the previous leader's missed heartbeats, which by default has its machine probed
        at once. While that answers, its agent has as long to register as any other."""
        can_probe = self._probe_hosts is not None and self._address(predecessor_id)
        if can_probe and predecessor_id in self._unregistered:
            allowed = self._spec().heartbeat_period * self._spec().heartbeat_grace
            self._unregistered[predecessor_id] = self._clock.monotonic() + allowed - ELECTION_SILENCE

    def _extend_deadlines(self, stalled: float) -> None:
        """Extend all heartbeat deadlines by `stalled` seconds, the time for which this manager's process could
        not run."""
        if stalled > 0:
            for session in self._sessions.values():
                session.last_heartbeat += stalled
            self._unregistered = {node: deadline + stalled for node, deadline in self._unregistered.items()}

    def _overdue_nodes(self, now: float) -> list[str]:
        period, grace = self._heartbeat_settings()
        overdue = [s.node_id for s in self._sessions.values() if now > _deadline(s, period, grace)]
        return overdue + [node for node, deadline in self._unregistered.items() if now > deadline]

    def _overdue(self, session: Session, now: float) -> bool:
        return now > _deadline(session, *self._heartbeat_settings())

    async def _still_reachable(self, overdue: Sequence[str]) -> Collection[str]:
        """Probe the machines of nodes that have missed their heartbeats. Returns the nodes whose machines still
        respond, and extends their deadlines."""
        if self._probe_hosts is None or not overdue:
            return ()
        addresses = {node_id: self._address(node_id) for node_id in overdue}
        responding = await self._probe_hosts({address for address in addresses.values() if address})
        found = [
            node_id
            for node_id, address in addresses.items()
            if (address in responding if address else self.peers.reaches(node_id))
        ]
        for node_id in found:
            if session := self._sessions.get(node_id):
                session.answered = self._clock.monotonic()
        return found

    def _address(self, node_id: str) -> str:
        node = self._controller.state.view.get(Node, node_id)
        return probe_address(node) if node is not None else ""

    def _agent_expected(self, node_id: str, *, registered: bool) -> bool:
        """Return whether an agent that missed its heartbeats is likely to reconnect. That is assumed in two cases:

        - The agent recently announced a restart.
        - The leader has just changed, and the agent has not `registered` with the new leader yet.
        """
        node = self._controller.state.view.get(Node, node_id)
        announced = node.status.restarting_since if node is not None else 0.0
        if announced and abs(self._clock.now() - announced) < ANNOUNCED_RESTART_GRACE:
            return True
        return not registered and self._clock.monotonic() < self._takeover_ends

    async def _mark_down(self, node_ids: Sequence[str], responding: Collection[str]) -> None:
        for node_id in node_ids:
            session = self._sessions.get(node_id)
            if session is not None and not self._overdue(session, self._clock.monotonic()):
                continue  # it reconnected while another node was being marked down
            self._drop(node_id)
            if node_id in responding and self._agent_expected(node_id, registered=session is not None):
                self._unregistered[node_id] = self._clock.monotonic() + self._spec().heartbeat_period
                continue
            log.warning("node %s is down: no heartbeat", node_id)
            try:
                await self._controller.submit(
                    partial(mark_down, node_id=node_id, answers=node_id in responding)
                )
            except Unavailable as error:
                if node_id not in self._sessions:
                    self._unregistered[node_id] = self._clock.monotonic()
                log.warning("could not record that node %s is down: %s", node_id, error)

    # ------------------------------------------------------------------------------ assignments

    async def watch_assignments(self, request: AssignmentsRequest, peer: Peer) -> AsyncIterator[Assignments]:
        """Yield the node's complete assignments, then each change to them."""
        session = self._session(request.session_id, peer)
        deltas: asyncio.Queue[Assignments | None] = asyncio.Queue(QUEUE_SIZE)

        def initial(view: View) -> Assignments:
            if session.deltas is not None:
                abort_stream(session.deltas)
            session.deltas = deltas
            self._streams[peer.node_id] = deltas
            return self._peer_feed.open(view, peer.node_id, self._tracker.open(view, peer.node_id))

        sequence = 0
        try:
            yield self._decrypted(await self._controller.read(initial), peer.node_id)
            while (delta := await deltas.get()) is not None:
                sequence += 1
                yield replace(self._decrypted(delta, peer.node_id), complete=False, sequence=sequence)
        finally:
            if self._streams.get(peer.node_id) is deltas:
                del self._streams[peer.node_id]
                self._tracker.close(peer.node_id)
                self._peer_feed.close(peer.node_id)

    def _decrypted(self, assignments: Assignments, node_id: str) -> Assignments:
        """Return the assignments with their secrets decrypted."""
        if assignments.proxy is not None:
            table = ui_domain.for_node(self._controller.state.view, assignments.proxy, node_id)
            assignments = replace(assignments, proxy=unsealed(table, self._unseal))
        if not assignments.secrets:
            return assignments
        secrets = [
            replace(s, spec=replace(s.spec, data=self._unseal(s.spec.data))) for s in assignments.secrets
        ]
        return replace(assignments, secrets=tuple(secrets))

    def _observe(self, revision: int, changes: Sequence[Changed]) -> None:
        for changed in changes:
            self._tracker.changed(changed)
        self.peers.note(changes)
        self._peer_feed.refresh(self._controller.state.view)
        self._deliver(changes)
        self._peer_feed.announce()
        managers = False
        for changed in changes:
            if isinstance(changed.obj, Node):
                self._node_changed(changed)
                managers |= _manager_addresses(changed.before) != _manager_addresses(changed.after)
            elif isinstance(changed.obj, Cluster):
                managers |= _broadcast_fields(changed.before) != _broadcast_fields(changed.after)
            elif isinstance(changed.before, Task) and (
                not isinstance(changed.after, Task) or changed.after.status.state > TaskState.RUNNING
            ):
                self.stats.pop(changed.before.id, None)
                self.usage_history.forget(changed.before.id)
        if managers:
            self._notify_agents()

    def _notify_agents(self) -> None:
        """Send every agent the current list of managers, for failover, and the root certificates to trust."""
        for session in self._sessions.values():
            node = self._controller.state.view.get(Node, session.node_id)
            if node is not None:
                session.messages.put_nowait(self._session_message(session, node))

    def _node_changed(self, changed: Changed) -> None:
        session = self._sessions.get(changed.obj.id)
        if session is None:
            return
        if not isinstance(changed.after, Node):
            self._drop(changed.obj.id)
        elif isinstance(changed.before, Node) and claims.lost_address(changed.after) > claims.lost_address(
            changed.before
        ):
            session.end()  # the agent learns why when it registers again
        elif isinstance(changed.before, Node) and _concerns_agent(changed.before, changed.after):
            session.messages.put_nowait(self._session_message(session, changed.after))

    def _deliver(self, changes: Sequence[Changed]) -> None:
        view = self._controller.state.view
        disconnected = (
            n.id for n in view.nodes() if n.status.state == NodeState.READY and n.id not in self._streams
        )
        for node_id, delta in self._draining.begin(
            changes, self._tracker.collect(view), disconnected
        ).items():
            self._send(node_id, delta)

    async def confirm_routes(self) -> tuple[str, ...]:
        """Ask the ready nodes to confirm that they use the proxy and network tables of all commits so far. Returns the
        ids of those that have not done so within `CONFIRM_TIMEOUT`."""
        number = self._draining.next_number()

        def ask(view: View) -> list[str]:
            ready = sorted(node.id for node in view.nodes() if view.is_ready(node.id))
            for node_id in ready:  # a node applies its messages in order
                self._send(node_id, Assignments(complete=False, acknowledge=number))
            return ready

        def has_confirmed(node_id: str) -> bool:
            return node_id in self._sessions and self._sessions[node_id].applied >= number

        waiting = await self._controller.read(ask)
        deadline = self._clock.monotonic() + CONFIRM_TIMEOUT
        while self._streams.keys() & waiting and self._clock.monotonic() < deadline:
            await asyncio.sleep(CONFIRM_INTERVAL)
            waiting = [node_id for node_id in waiting if not has_confirmed(node_id)]
        return tuple(waiting)

    def _send(self, node_id: str, delta: Assignments) -> None:
        deltas = self._streams.get(node_id)
        if deltas is None:
            return
        try:
            deltas.put_nowait(self._peer_feed.completed(node_id, delta))
        except asyncio.QueueFull:
            log.warning(
                "node %s is not reading its task assignments fast enough: closing its assignment stream",
                node_id,
            )
            abort_stream(deltas)

    # ------------------------------------------------------------------------------ status

    async def update_status(self, request: UpdateStatusRequest, peer: Peer) -> Empty:
        """Store a batch of status reports. Returns once they are committed."""
        self._session(request.session_id, peer).last_heartbeat = self._clock.monotonic()
        if request.proxy is not None:
            self.proxies[peer.node_id] = replace(request.proxy, node_id=peer.node_id)
            await self._check_suspects(request.proxy)
        if request.applied:
            self._sessions[peer.node_id].applied = request.applied
            for node_id, released in self._draining.applied(peer.node_id, request.applied).items():
                self._send(node_id, Assignments(complete=False, released=released))
        if (description := request.description) is not None:
            registration.check(SessionRequest(description=description))
            try:
                await self._controller.submit(lambda tx: update_description(tx, description, peer))
            except claims.Refusal as refusal:
                await self._record_refusal(peer.node_id, description, refusal.finding)
                raise Taken(str(refusal)) from None
        if (paths := request.paths) is not None:
            await self._controller.read(lambda view: self._record_paths(view, paths, peer))
        if request.stats:
            await self._controller.read(lambda view: self._record_stats(view, request.stats, peer))
        if request.machine and (node := self._controller.state.view.get(Node, peer.node_id)):
            self.usage_history.record_machine(node, request.machine)
        if request.updates:
            await self._controller.submit(lambda tx: report(tx, request.updates, peer))
        return Empty()

    async def _check_suspects(self, report: ProxyReport) -> None:
        """Have the tasks checked whose requests fail. The reconciler that judges them does not see reports arrive."""

        def ask(tx: Transaction) -> None:
            for task in list_suspects(tx.view, report, self.proxies.values()):
                tx.put(replace(task, asked_at=tx.now))

        if list_suspects(self._controller.state.view, report, self.proxies.values()):
            await self._controller.submit(ask)

    def _record_paths(self, view: View, paths: PathReport, peer: Peer) -> None:
        try:
            registration.check_paths(paths)
        except Invalid as error:  # the task states in the same request still count
            log.warning("node %s: %s", peer.node_id, error)
            return
        if node := view.node(peer.node_id):
            self.peers.record(node, paths)
            self._peer_feed.refresh(view)
            self._peer_feed.announce()

    def _record_stats(self, view: View, stats: Iterable[ContainerStats], peer: Peer) -> None:
        for sample in stats:
            task = view.get(Task, sample.task_id)
            running = task is not None and task.status.state <= TaskState.RUNNING
            if task is not None and running and task.node_id == peer.node_id:
                self.usage_history.record(task, self.stats.get(task.id), sample)
                self.stats[sample.task_id] = replace(sample, unknown=b"") if sample.unknown else sample

    # ------------------------------------------------------------------------------ streams

    async def listen(self, request: ListenRequest, peer: Peer) -> AsyncIterator[Demand]:
        self._session(request.session_id, peer)
        async with contextlib.aclosing(self.broker.listen(peer.node_id)) as demands:
            async for demand in demands:
                yield demand

    async def answer(self, messages: AsyncIterator[AnswerMessage], peer: Peer) -> AsyncIterator[AnswerInput]:
        async with contextlib.aclosing(self.broker.answer(peer.node_id, messages)) as inputs:
            async for message in inputs:
                yield message

    async def fetch_bundle(self, request: FetchBundleRequest, peer: Peer) -> FetchBundleResponse:
        if peer.node_id not in self._sessions:
            raise Unavailable("this node has not registered with the leader yet")
        return await read_bundle(self._controller, self._unseal, request, peer.node_id)

    async def fetch_image(self, request: FetchImageRequest, peer: Peer) -> AsyncIterator[ImagePiece]:
        """Yield a copy of an image that one of the node's tasks needs, from a node that has it."""
        self._session(request.session_id, peer)
        copy = self.image_relay.copy(request.reference, peer.node_id, request.have, request.token)
        async with contextlib.aclosing(copy) as chunks:
            async for chunk in chunks:
                yield chunk

    async def docker_socket(
        self, chunks: AsyncIterator[SocketPiece], peer: Peer
    ) -> AsyncIterator[SocketPiece]:
        """Relay a connection from one of the node's containers to the Docker socket."""
        async with contextlib.aclosing(self._docker_socket.serve(peer.node_id, chunks)) as answers:
            async for chunk in answers:
                yield chunk


def _deadline(session: Session, period: float, grace: float) -> float:
    """Return the time at which the session's node counts as down unless another heartbeat arrives. Heartbeats are
    expected every `period` seconds."""
    due = session.last_heartbeat + max(session.period, period) * grace
    if session.outbound_only:
        return due + NAT_GRACE
    last = due + RESTART_GRACE
    return last if session.disconnected else min(max(due, session.answered + period), last)


def _concerns_agent(before: Node, after: Node) -> bool:
    """Return whether a node's agent must be notified when the node's record changes from `before` to `after`."""
    previous, now = before.manager_status, after.manager_status
    wanted = before.certificate_wanted != after.certificate_wanted
    wanted |= before.certificate_serial != after.certificate_serial
    return wanted or before.spec != after.spec or (previous is None) != (now is None)


def _manager_addresses(obj: object) -> tuple[str, ...]:
    """Return a manager's API address and its IP addresses, or () for any other object."""
    if isinstance(obj, Node) and obj.manager_status is not None and obj.manager_status.api:
        return obj.manager_status.api, *node_addresses.hosts_of(obj)
    return ()


def _broadcast_fields(obj: object) -> tuple[str, int]:
    """Return the parts of the cluster record that every node needs: the trusted roots and the data path port."""
    return (trust_of(obj.root_ca), obj.spec.data_path_port) if isinstance(obj, Cluster) else ("", 0)
