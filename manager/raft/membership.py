"""Manages the Raft group: its members, their health, and maintenance.

A manager joins as a non-voting learner and is promoted once it has caught up, so a failed join does no harm. etcd
rejects a membership change until all members have been connected for five seconds. Such a rejection is raised as
Unavailable, and the caller retries."""

import asyncio
import contextlib
import logging
from collections.abc import Generator, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from urllib.parse import urlsplit

from manager.raft.compaction import Compactor
from manager.raft.liveness import measure_timeout
from manager.store.etcd_client import (
    ALARM,
    COMPACT,
    DEFRAGMENT,
    MEMBER_ADD,
    MEMBER_LIST,
    MEMBER_PROMOTE,
    MEMBER_REMOVE,
    MEMBER_UPDATE,
    MOVE_LEADER,
    RANGE,
    STATUS,
    EtcdClient,
)
from manager.store.etcd_pb import rpc_pb2 as pb
from pyswarm.errors import Conflict, NotFound, PyswarmError, Unavailable
from pyswarm.plumbing import hostport
from pyswarm.plumbing.clock import in_step
from pyswarm.plumbing.concurrency import within

log = logging.getLogger(__name__)
_DEFRAGMENT_TIMEOUT = 300.0
ADDRESS_RETRY = 1.0
QUOTA_CHECK_PERIOD = 10.0
"""Seconds between checks of whether etcd's database has reached its disk quota."""
_WAITS = (
    ("unhealthy cluster", "waiting until all managers have been connected for 5 seconds"),
    ("not enough started members", "waiting until the manager that joined last has started"),
    ("which is in sync with leader", "waiting until the new manager has caught up with the others"),
    ("too many learner members", "waiting for another manager to finish joining"),
    ("no leader", "waiting for the managers to elect a leader"),
)


@dataclass(frozen=True, slots=True)
class MemberState:
    """One manager's etcd member. The health fields (`reachable` and all later ones) are set only in the results of
    `Membership.status`."""

    id: str
    """Hexadecimal, as in `ManagerStatus.raft_id`."""
    name: str
    """The id of the member's node, or "" until the member has started for the first time."""
    peer_url: str
    endpoint: str
    """The host:port of the member's client API, or "" until the member has started."""
    learner: bool
    reachable: bool = False
    leader: bool = False
    version: str = ""


@dataclass(frozen=True, slots=True)
class JoinPlan:
    """What a joining manager needs to start etcd: the `initial_cluster` for its EtcdConfig, and its member id for the
    later promotion to voter."""

    member_id: str
    initial_cluster: Mapping[str, str]


class Membership:
    """Reads and changes the Raft group through any of its members."""

    def __init__(self, client: EtcdClient, local: tuple[str, str] = ("", "")) -> None:
        """`local` is the name and the loopback endpoint of this machine's member. Behind NAT, its advertised endpoint
        may not work from here."""
        self._local = local
        self._client = client
        self._changed = asyncio.Event()
        """Set when the group was changed through this object."""

    # ---------------------------------------------------------------------------------------- reading

    async def members(self) -> list[MemberState]:
        """Return the members sorted by id, without their health."""
        answer = await self._client.call(
            MEMBER_LIST, pb.MemberListRequest(linearizable=True), repeatable=True
        )
        return sorted((self._from_here(_state(member)) for member in answer.members), key=lambda m: m.id)

    def _from_here(self, member: MemberState) -> MemberState:
        name, endpoint = self._local
        return replace(member, endpoint=endpoint) if name and member.name == name else member

    async def status(self, timeout: float = 1.0) -> list[MemberState]:
        """Return all members with their health, querying each directly and concurrently."""
        members = await self.members()
        hosts = {hostport.host_of(member.endpoint) for member in members if member.endpoint}
        timeout = max(timeout, 2 * await measure_timeout(hosts))
        return list(await asyncio.gather(*(self._query_member(member, timeout) for member in members)))

    async def _query_member(self, member: MemberState, timeout: float) -> MemberState:
        if not member.endpoint:
            return member
        try:
            answer = await self._client.call_member(member.endpoint, STATUS, pb.StatusRequest(), timeout)
        except PyswarmError:
            return member
        return replace(
            member,
            reachable=answer.leader != 0,
            leader=f"{answer.leader:x}" == member.id,
            version=answer.version,
        )

    async def follow(self, own_endpoint: str, period: float = 5.0) -> None:
        """Keep the etcd client's endpoints equal to the Raft group's voting members. Runs forever.

        `own_endpoint`, the address of this manager's member, is always the first endpoint. The member list is polled
        every `period` seconds. A group with a single member is not polled: it can grow only through this object's
        methods, which wake the loop.
        """
        while True:
            self._changed.clear()
            pause: float | None = period
            try:
                members = await self.members()
                endpoints = _addresses(members, own_endpoint)
                if tuple(endpoints) != self._client.endpoints:
                    await self._client.configure(endpoints)
                if len(members) == 1:
                    pause = None
            except Unavailable as error:
                log.debug("cannot read the managers' addresses: %s", error)
            await within(pause, self._changed.wait())

    async def find(self, member: str) -> MemberState:
        """Find a member by id or name. Raises NotFound."""
        for found in await self.members():
            if member in (found.id, found.name):
                return found
        raise NotFound(f"{member} is not one of the managers in the Raft group")

    # --------------------------------------------------------------------------------------- changing

    @contextlib.contextmanager
    def _changing(self) -> Generator[None]:
        """Wrap code that changes the Raft membership. If etcd refuses the change temporarily, raise Unavailable with a
        readable message. Afterwards, wake the `follow` loop, which updates the etcd client's endpoints."""
        try:
            yield
        except (Unavailable, Conflict) as error:
            wait = next((text for sign, text in _WAITS if sign in str(error)), "")
            if not wait and isinstance(error, Conflict):
                raise
            raise Unavailable(wait or f"cannot add or remove a manager: {error}") from error
        finally:
            self._changed.set()

    async def add(self, name: str, peer_url: str) -> JoinPlan:
        """Add a manager as a learner. Idempotent. Raises Conflict if a voter has the name or address, and Unavailable
        if the group is not ready."""
        with self._changing():
            members = await self.members()
            known = next((m for m in members if peer_url == m.peer_url or name == m.name), None)
            if known is None:
                request = pb.MemberAddRequest(peerURLs=[peer_url], isLearner=True)
                answer = await self._client.call(MEMBER_ADD, request)
                return plan(f"{answer.member.ID:x}", name, map(_state, answer.members))
            if not known.learner or known.peer_url != peer_url or known.name not in ("", name):
                raise Conflict(
                    t"cannot add a manager with the same name or address as manager {known.name or known.id} at "
                    t"{known.peer_url}, which belongs to the cluster already: "
                    t"remove that manager first with `pyswarm node demote {known.name or known.id}`"
                )
            return plan(known.id, name, members)

    async def promote(self, member_id: str) -> None:
        """Make a learner a voting member, once its log has caught up. Does nothing if the member is already a voter."""
        with self._changing():
            if (await self.find(member_id)).learner:
                await self._client.call(MEMBER_PROMOTE, pb.MemberPromoteRequest(ID=int(member_id, 16)))

    async def remove(self, member: str) -> None:
        """Remove a member by id or name; its etcd then exits by itself. Does nothing if it is already removed. If it is
        the Raft leader, leadership is transferred first. Raises Conflict for the last voter."""
        with self._changing():
            try:
                found = await self.find(member)
            except NotFound:
                return
            states = await self.status()
            voters = [s for s in states if not s.learner and s.id != found.id]
            if not found.learner and not voters:
                raise Conflict(
                    "the last manager cannot be removed: use `pyswarm leave --force` on it, which deletes "
                    "the cluster"
                )
            await self._transfer_leadership(found, states)
            await self._client.call(MEMBER_REMOVE, pb.MemberRemoveRequest(ID=int(found.id, 16)))

    async def _transfer_leadership(self, leaving: MemberState, states: Sequence[MemberState]) -> None:
        """Transfer Raft leadership to another voter, so that the removal does not cause an election timeout."""
        leader = next((s for s in states if s.leader), None)
        candidates = [s for s in states if s.reachable and not s.learner and s.id != leaving.id]
        if leader is None or leader.id != leaving.id or not candidates:
            return
        request = pb.MoveLeaderRequest(targetID=int(candidates[0].id, 16))
        await self._client.call_member(leader.endpoint, MOVE_LEADER, request)

    async def keep_address(self, name: str, peer_url: str, other_hosts: Sequence[str] = ()) -> None:
        """Update this member's peer URL in the group if its machine's address has changed. A URL with one of the
        machine's `other_hosts` stays."""
        valid = {peer_url, *(url_with_host(peer_url, host) for host in other_hosts)}
        while True:
            with contextlib.suppress(Unavailable):
                with contextlib.suppress(NotFound):  # it is being removed
                    member = await self.find(name)
                    if member.peer_url not in valid:
                        await self.move(member.id, peer_url)
                        log.info("updated this manager's peer address to %s", peer_url)
                return
            await asyncio.sleep(ADDRESS_RETRY)

    async def move(self, member_id: str, peer_url: str) -> None:
        """Change a member's peer URL."""
        request = pb.MemberUpdateRequest(ID=int(member_id, 16), peerURLs=[peer_url])
        await self._client.call(MEMBER_UPDATE, request)

    # ------------------------------------------------------------------------------------- maintenance

    async def keep_store_under_quota(
        self, own_endpoint: str, period: float = QUOTA_CHECK_PERIOD, compactor: Compactor | None = None
    ) -> None:
        """Free space in etcd whenever its database reaches the size quota and rejects writes. Runs forever.

        Every manager runs this loop, but acts only while its own etcd member is the Raft leader. `own_endpoint` is
        that member's host:port. Below the quota, `compactor` keeps the database small.
        """
        while True:
            full = False
            try:
                status = await self._client.call_member(own_endpoint, STATUS, pb.StatusRequest())
                # Asking etcd for its list of alarms would write a Raft log entry.
                full = status.leader == status.header.member_id and any("NOSPACE" in e for e in status.errors)
                if full:
                    log.error("the store has reached its disk quota and rejects writes: freeing space")
                    await self.free_space()
                    log.warning("the store is below its disk quota and accepts writes again")
                elif compactor is not None:
                    await compactor.check(status)
            except (PyswarmError, OSError) as error:
                step = "free space in the store" if full else "check the store's disk quota"
                log.warning("could not %s, will retry: %s", step, error)
            await asyncio.sleep(in_step(period))

    async def free_space(self) -> None:
        """Free space in etcd's database by compacting its history and defragmenting it, and then allow writes again."""
        answer = await self._client.call(RANGE, pb.RangeRequest(key=b"/", count_only=True), repeatable=True)
        request = pb.CompactionRequest(revision=answer.header.revision, physical=True)
        with contextlib.suppress(PyswarmError):  # another manager has just done it
            await self._client.call(COMPACT, request)
        await self.defragment()

    async def defragment(self) -> None:
        """Defragment the members one at a time, the leader last (each blocks for about a second per 100 MB). Then clear
        the NOSPACE alarms."""
        for member in sorted(await self.status(), key=lambda m: m.leader):
            if member.endpoint and member.reachable:
                await self._client.call_member(
                    member.endpoint, DEFRAGMENT, pb.DefragmentRequest(), _DEFRAGMENT_TIMEOUT
                )
        for member_id, alarm in (await self.alarms()).items():
            if alarm == "NOSPACE":
                request = pb.AlarmRequest(
                    action=pb.AlarmRequest.DEACTIVATE, memberID=int(member_id, 16), alarm=pb.NOSPACE
                )
                await self._client.call(ALARM, request)

    async def alarms(self) -> Mapping[str, str]:
        """Return the active alarms: member id -> `NOSPACE` or `CORRUPT`."""
        answer = await self._client.call(ALARM, pb.AlarmRequest(), repeatable=True)
        return {f"{a.memberID:x}": pb.AlarmType.Name(a.alarm) for a in answer.alarms}


def _addresses(members: Iterable[MemberState], first: str) -> list[str]:
    """Return the voters' client addresses, preceded by `first` if given."""
    voters = [m.endpoint for m in members if m.endpoint and not m.learner]
    return list(dict.fromkeys([*([first] if first else []), *voters]))


def plan(member_id: str, name: str, members: Iterable[MemberState]) -> JoinPlan:
    """Return the settings with which the newly added etcd member `member_id` must start, including the names and URLs
    of all `members`. etcd lists a member without a name until it has started, so `name` is used for the new one."""
    urls = {name if m.id == member_id else m.name or m.id: m.peer_url for m in members}
    return JoinPlan(member_id, urls)


def url_with_host(peer_url: str, host: str) -> str:
    return f"https://{hostport.with_host(urlsplit(peer_url).netloc, host)}"


def _state(member: pb.Member) -> MemberState:
    client = urlsplit(member.clientURLs[-1]).netloc if member.clientURLs else ""
    if client and member.peerURLs:  # the leader may have moved the member to its other side of a NAT
        client = hostport.with_host(client, urlsplit(member.peerURLs[0]).hostname or "")
    return MemberState(
        id=f"{member.ID:x}",
        name=member.name,
        peer_url=member.peerURLs[0] if member.peerURLs else "",
        endpoint=client,
        learner=member.isLearner,
    )
