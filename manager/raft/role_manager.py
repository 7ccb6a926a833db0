"""Keeps the Raft group's members in line with the nodes' roles. Runs on the leader.

It changes one member at a time, as `manager.raft.roles` decides: it adds managers that ask to join, promotes those that
have caught up, and removes those whose nodes were demoted or removed."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from urllib.parse import urlsplit

from manager.raft.addresses import may_move, peer_host
from manager.raft.membership import Membership, MemberState, plan, url_with_host
from manager.raft.roles import (
    Add,
    Joiner,
    Promote,
    Remove,
    Step,
    check_address_free,
    existing_member,
    next_step,
    versions,
    with_addresses,
    with_health,
)
from manager.raft.versions import check_group
from pyswarm.api import JoinRaftRequest, JoinRaftResponse, RaftMember
from pyswarm.errors import Conflict, Invalid, NotFound, PermissionDenied, Unavailable
from pyswarm.objects import Node
from pyswarm.plumbing.clock import Clock
from pyswarm.plumbing.concurrency import within
from pyswarm.transport.rpc import Peer

log = logging.getLogger(__name__)

_JOIN_WAIT = 4.0
"""Seconds that a join request waits for the group to be ready. The caller then retries."""
CHECK_PERIOD = 2.0
SINGLE_MANAGER_PERIOD = 60.0
"""Seconds between membership checks while the cluster has a single manager. The checks can be rare, because there is no
other member whose health could change, and a join request triggers a check immediately."""
LEARNER_TIMEOUT = 30.0
"""Seconds that a new non-voting member (learner) has to start. After that it is removed, so that other managers can
join."""
_RETRY = 0.3


async def _ignore_single_manager(single_manager: bool) -> None:
    """Do nothing. This is the default for the `on_single_manager` callback of `RoleManager`."""


class Resign(Exception):
    """Raised when the leader itself must be removed from the Raft group. It resigns, so that the next leader can remove
    it."""


class RoleManager:
    """Adds and removes Raft members to match the nodes' roles, and keeps the manager status in each node's record up to
    date. This class also implements the gRPC service `Raft`, which only callers with a manager's certificate can
    use."""

    def __init__(
        self,
        membership: Membership,
        nodes: Callable[[], Awaitable[Sequence[Node]]],
        write: Callable[[Sequence[Node]], Awaitable[None]],
        seal_keys: Callable[[], Sequence[bytes]],
        clock: Clock,
        *,
        admit: Callable[[int], None],
        own_node_id: str = "",
        on_single_manager: Callable[[bool], Awaitable[None]] = _ignore_single_manager,
        period: float = CHECK_PERIOD,
    ) -> None:
        """Set up the role manager, which runs on the leader.

        `nodes` reads the node records, and `write` stores changed ones (compare-and-set). `seal_keys` returns the
        store's encryption keys.

        `own_node_id` is this manager's node id. If this manager must itself be removed from the Raft group, `run`
        raises Resign to give up leadership, and the next leader does the removal. With `own_node_id=""`, this manager
        does the removal itself.

        `on_single_manager` is called with True when this becomes the only manager, and with False before another
        manager is added. `admit` raises an error if a node with that schema version may not join."""
        self._membership = membership
        self._nodes = nodes
        self._write = write
        self._seal_keys = seal_keys
        self._clock = clock
        self._own_node_id = own_node_id
        self._on_single_manager = on_single_manager
        self._reported_single: bool | None = False
        """The last value passed to the `on_single_manager` callback, or None if that call may have failed."""
        self._period = period
        self._admit = admit
        self._joiners: dict[str, Joiner] = {}
        """The managers that are waiting to join, by node id."""
        self._learners: dict[str, float] = {}
        """The monotonic time at which each non-voting member (learner) was first seen."""
        self._wait_reason = ""
        """Why the next change of Raft membership has to wait."""
        self._wakeup = asyncio.Event()
        self._checked = asyncio.Event()
        """An event that is set, and then replaced, after each check of the Raft membership."""

    # ---------------------------------------------------------------------------------------- the service

    async def join(self, request: JoinRaftRequest, peer: Peer) -> JoinRaftResponse:
        """Add the calling manager to the Raft group unless it is already a member, and return the settings with which
        it starts etcd. If it cannot be added yet, raises Unavailable with the reason, and the caller retries."""
        url = urlsplit(request.peer_url)
        if url.scheme != "https" or not url.hostname or not url.port:
            raise Invalid(
                f"{request.peer_url!r} is not an address for etcd: it must have the form https://host:port"
            )
        self._admit(request.schema_version)
        joiner = Joiner(
            peer.node_id, request.peer_url, request.member_id, request.join_addr, request.api_addr
        )
        if not request.member_id:
            check_group(await self._name(peer.node_id), request.etcd_version, versions(await self._nodes()))
        self._joiners[joiner.node_id] = joiner
        self._wakeup.set()
        try:
            async with asyncio.timeout(_JOIN_WAIT):
                while (answer := await self._join_response(joiner)) is None:
                    await self._checked.wait()
                return answer
        except TimeoutError:
            raise Unavailable(
                self._wait_reason or "waiting for the managers to add this node as a Raft member"
            ) from None
        finally:
            if self._joiners.get(joiner.node_id) is joiner:
                del self._joiners[joiner.node_id]

    async def _name(self, node_id: str) -> str:
        """Return the node's hostname, or else its id."""
        names = {node.id: node.description.hostname for node in await self._nodes()}
        return names.get(node_id) or node_id

    async def _join_response(self, joiner: Joiner) -> JoinRaftResponse | None:
        records = await self._nodes()
        if not any(node.id == joiner.node_id and node.spec.role == "manager" for node in records):
            raise PermissionDenied(
                f"node {joiner.node_id} does not have the manager role, so it cannot join the Raft group"
            )
        members = await self._membership.members()
        check_address_free(joiner, members, records)
        found = existing_member(joiner, members)
        if found is None:
            return None
        if changed := with_addresses(records, joiner):
            await self._write(changed)
        cluster = plan(found.id, joiner.node_id, members).initial_cluster
        return JoinRaftResponse(
            member_id=found.id,
            members=tuple(RaftMember(name=name, peer_url=url) for name, url in sorted(cluster.items())),
            seal_keys=tuple(self._seal_keys()),
        )

    # ------------------------------------------------------------------------------------------- the loop

    def check_soon(self) -> None:
        """Trigger an immediate check of the Raft membership, because a node's role may have changed."""
        self._wakeup.set()

    async def run(self) -> None:
        while True:
            self._wakeup.clear()
            pause = self._period
            try:
                pause = await self._reconcile(await self._nodes())
            except (Unavailable, Conflict) as error:
                log.warning("cannot check the managers' health: %s", error)
            finally:
                checked, self._checked = self._checked, asyncio.Event()
                checked.set()
            await within(pause, self._wakeup.wait())

    async def _reconcile(self, records: Sequence[Node]) -> float:
        """Check the Raft membership against the node records, and make at most one change. Returns the seconds until
        the next check."""
        members = await self._membership.status()
        step = self._step(records, members)
        done = False
        if step is not None and step == self._step(await self._nodes(), members):
            done = await self._apply(step, members)
            members = await self._membership.status() if done else members
        changed = with_health(await self._nodes(), members)
        if changed:
            await self._write(changed)
        if done:
            return 0.0
        if step is not None or self._learners:
            return min(self._period, _RETRY)
        if changed or len(members) != 1 or not members[0].reachable:
            return self._period
        await self._report_single_manager(single_manager=True)
        return SINGLE_MANAGER_PERIOD

    async def _report_single_manager(self, *, single_manager: bool) -> None:
        if single_manager != self._reported_single:
            self._reported_single = None
            await self._on_single_manager(single_manager)
            self._reported_single = single_manager

    def _step(self, records: Sequence[Node], members: Sequence[MemberState]) -> Step | None:
        now = self._clock.monotonic()
        self._learners = {m.id: self._learners.get(m.id, now) for m in members if m.learner}
        late = {id for id, since in self._learners.items() if now - since > LEARNER_TIMEOUT}
        return next_step(records, members, self._joiners.values(), late)

    async def _move_towards(self, member: MemberState, joiner: Joiner) -> None:
        """If the only member is behind NAT, give it the address that the second one can reach."""
        for node in await self._nodes():
            if node.id == member.name and may_move(node, urlsplit(member.peer_url).hostname or ""):
                url = url_with_host(
                    member.peer_url, peer_host(node, urlsplit(joiner.peer_url).hostname or "")
                )
                if url != member.peer_url:
                    await self._membership.move(member.id, url)

    async def _apply(self, step: Step, members: Sequence[MemberState]) -> bool:
        """Make one change to the Raft membership. Returns False if the group is not ready for it. Raises Resign if the
        leader itself must be removed."""
        try:
            match step:
                case Add(joiner):
                    await self._report_single_manager(single_manager=False)
                    if len(members) == 1:
                        await self._move_towards(members[0], joiner)
                    await self._membership.add(joiner.node_id, joiner.peer_url)
                    log.info("node %s is joining the managers", joiner.node_id)
                case Promote(member):
                    await self._membership.promote(member.id)
                    log.info("manager %s is now a voting member of the Raft group", member.name)
                case Remove(member, why):
                    if self._own_node_id and member.name == self._own_node_id:
                        raise Resign
                    await self._membership.remove(member.id)
                    log.info("removed %s from the managers: %s", member.name or member.peer_url, why)
        except NotFound:
            return True  # it was already removed: check again
        except (Unavailable, Conflict) as error:
            if str(error) != self._wait_reason:
                log.info("cannot add or remove a manager yet, will retry: %s", error)
            self._wait_reason = str(error)
            return False
        self._wait_reason = ""
        return True
