"""The leader's care for the managers' Raft group: its members are those that the nodes' roles ask for.

One member at a time, as `manager.raft.roles` decides: it makes room for managers that ask, promotes those that have
caught up, and takes out those whose nodes were demoted or removed.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from urllib.parse import urlsplit

from manager.raft.membership import Membership, MemberState, plan
from manager.raft.roles import (
    Add,
    Joiner,
    Promote,
    Remove,
    Step,
    introduced,
    next_step,
    place,
    refuse_taken,
    versions,
    with_health,
)
from manager.raft.versions import check_group
from pyswarm.api import JoinRaftRequest, JoinRaftResponse, RaftMember
from pyswarm.clock import Clock
from pyswarm.concurrency import within
from pyswarm.errors import Conflict, Invalid, NotFound, PermissionDenied, Unavailable
from pyswarm.objects import Node
from pyswarm.transport.rpc import Peer

log = logging.getLogger(__name__)

_PATIENCE = 4.0
"""Seconds that one request waits for the group to be ready for a change; the asking side repeats it."""
TEND_PERIOD = 2.0
LONE_PERIOD = 60.0
"""Seconds between two looks at the Raft group while it has one manager, who would not lead were it not well, and
without whom nobody comes or goes."""
LEARNER_TIME = 30.0
"""Seconds that a member which was to join has to come up, before it is taken out and others may join."""
_RETRY = 0.3


async def _unheeded(alone: bool) -> None:
    """For who does not need to know."""


class Resign(Exception):
    """The leading manager is to be taken out of the group itself: another one does that better."""


class RoleManager:
    """The leader's: keeps Raft's members those that the nodes' records ask for, and the records true. Also the
    gRPC service `Raft`: callers are managers by their certificates."""

    def __init__(
        self,
        membership: Membership,
        nodes: Callable[[], Awaitable[Sequence[Node]]],
        write: Callable[[Sequence[Node]], Awaitable[None]],
        seal_keys: Callable[[], Sequence[bytes]],
        clock: Clock,
        *,
        own: str = "",
        alone: Callable[[bool], Awaitable[None]] = _unheeded,
        period: float = TEND_PERIOD,
    ) -> None:
        """`nodes` reads the node records, `write` stores changed ones (compare-and-set); `seal_keys` are what the
        store is sealed with. `own` is the node that leads: when it is to be taken out, `run` raises Resign; "" lets
        it take itself out. `alone` is told when this is the only manager, and before it lets another one in."""
        self._membership = membership
        self._nodes = nodes
        self._write = write
        self._seal_keys = seal_keys
        self._clock = clock
        self._own = own
        self._alone = alone
        self._told: bool | None = False
        """What `alone` was told last; None: it is not known to have taken that in."""
        self._period = period
        self._joiners: dict[str, Joiner] = {}
        """Managers that wait for their place now, by node id."""
        self._learners: dict[str, float] = {}
        """Since when each learner is known (monotonic)."""
        self._why = ""
        """What the group's next change waits for."""
        self._news = asyncio.Event()
        self._looked = asyncio.Event()
        """Set, and replaced, after each look at the group."""

    # ---------------------------------------------------------------------------------------- the service

    async def join(self, request: JoinRaftRequest, peer: Peer) -> JoinRaftResponse:
        """The place of the manager that asks, made for it where there is none. Raises Unavailable, with the
        reason, while that has to wait."""
        url = urlsplit(request.peer_url)
        if url.scheme != "https" or not url.hostname or not url.port:
            raise Invalid(
                f"{request.peer_url!r} is not an address for etcd: it has the form https://host:port"
            )
        joiner = Joiner(
            peer.node_id, request.peer_url, request.member_id, request.join_addr, request.api_addr
        )
        if not request.member_id:
            check_group(await self._name(peer.node_id), request.etcd_version, versions(await self._nodes()))
        self._joiners[joiner.node_id] = joiner
        self._news.set()
        try:
            async with asyncio.timeout(_PATIENCE):
                while (answer := await self._place(joiner)) is None:
                    await self._looked.wait()
                return answer
        except TimeoutError:
            raise Unavailable(self._why or "waiting for the managers to make room for another one") from None
        finally:
            if self._joiners.get(joiner.node_id) is joiner:
                del self._joiners[joiner.node_id]

    async def _name(self, node_id: str) -> str:
        """What people call the node."""
        names = {node.id: node.description.hostname for node in await self._nodes()}
        return names.get(node_id) or node_id

    async def _place(self, joiner: Joiner) -> JoinRaftResponse | None:
        records = await self._nodes()
        if not any(node.id == joiner.node_id and node.spec.role == "manager" for node in records):
            raise PermissionDenied(f"node {joiner.node_id} is not to be a manager (any more)")
        members = await self._membership.members()
        refuse_taken(joiner, members, records)
        found = place(joiner, members)
        if found is None:
            return None
        if changed := introduced(records, joiner):
            await self._write(changed)
        cluster = plan(found.id, joiner.node_id, members).initial_cluster
        return JoinRaftResponse(
            member_id=found.id,
            members=tuple(RaftMember(name=name, peer_url=url) for name, url in sorted(cluster.items())),
            seal_keys=tuple(self._seal_keys()),
        )

    # ------------------------------------------------------------------------------------------- the loop

    def noticed(self) -> None:
        """A node's role may have changed: look at once."""
        self._news.set()

    async def run(self) -> None:
        while True:
            self._news.clear()
            pause = self._period
            try:
                pause = await self._tend(await self._nodes())
            except (Unavailable, Conflict) as error:
                log.warning("the managers' health is not known: %s", error)
            finally:
                looked, self._looked = self._looked, asyncio.Event()
                looked.set()
            await within(pause, self._news.wait())

    async def _tend(self, records: Sequence[Node]) -> float:
        """One look, and at most one change; returns when to look again (seconds)."""
        members = await self._membership.status()
        step = self._step(records, members)
        done = False
        if step is not None and step == self._step(await self._nodes(), members):
            done = await self._take(step, members)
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
        await self._tell(alone=True)
        return LONE_PERIOD

    async def _tell(self, *, alone: bool) -> None:
        if alone != self._told:
            self._told = None
            await self._alone(alone)
            self._told = alone

    def _step(self, records: Sequence[Node], members: Sequence[MemberState]) -> Step | None:
        now = self._clock.monotonic()
        self._learners = {m.id: self._learners.get(m.id, now) for m in members if m.learner}
        late = {id for id, since in self._learners.items() if now - since > LEARNER_TIME}
        return next_step(records, members, self._joiners.values(), late)

    async def _take(self, step: Step, members: Sequence[MemberState]) -> bool:
        """Make one change; False when the group is not ready for it. Raises Resign."""
        try:
            match step:
                case Add(joiner):
                    await self._tell(alone=False)
                    await self._membership.add(joiner.node_id, joiner.peer_url)
                    log.info("node %s joins the managers", joiner.node_id)
                case Promote(member):
                    await self._membership.promote(member.id)
                    log.info("manager %s is a voter now", member.name)
                case Remove(member, why):
                    if self._own and member.name == self._own:
                        raise Resign
                    await self._membership.remove(member.id)
                    log.info("removed %s from the managers: %s", member.name or member.peer_url, why)
        except NotFound:
            return True  # it is out already: look again
        except (Unavailable, Conflict) as error:
            if str(error) != self._why:
                log.info("%s", error)
            self._why = str(error)
            return False
        self._why = ""
        return True
