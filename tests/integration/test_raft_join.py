"""Managers that join, are killed while joining, are demoted and are promoted again, with real etcd and mutual TLS."""

import asyncio
import contextlib
import shutil
import time
from collections.abc import AsyncGenerator, Callable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Literal, cast

import grpc.aio
import pytest

from manager.keys.sealer import Sealer, new_key
from manager.raft import joining
from manager.raft import role_manager as module
from manager.raft.etcd_errors import MemberRemoved
from manager.raft.etcd_process import EtcdProcess
from manager.raft.membership import Membership
from manager.raft.role_manager import RoleManager
from manager.store import Put, StaleWrite
from manager.store.etcd import EtcdStore
from pyswarm.api import JoinRaftRequest, JoinRaftResponse, methods
from pyswarm.errors import Conflict, Invalid, PermissionDenied, Unavailable
from pyswarm.objects import ManagerStatus, Node
from pyswarm.plumbing.clock import SystemClock
from pyswarm.specs import NodeSpec
from pyswarm.transport.pki import Subject, issue
from pyswarm.transport.rpc import TLS, Stub, add_servicer, channel, identify_tls
from tests.etcd_rig import CLUSTER, Group, Member, manager_tls, new_root
from tests.lane import free_port
from tests.servicers import faked
from tests.store_contract import task, within
from tests.unit.timing import DEADLINE

pytestmark = [pytest.mark.root, pytest.mark.extended]
ADDRESSES = ("10.0.0.9:2377", "10.0.0.9:2378")


def manager_node(id: str) -> Node:
    return Node(id=id, role="manager", spec=NodeSpec(role="manager"), manager_status=ManagerStatus())


@dataclass
class Cluster:
    """A first manager with its API; the others call it with their own certificates."""

    group: Group
    first: Member
    store: EtcdStore
    sealer: Sealer
    address: str
    stubs: list[grpc.aio.Channel]
    role_manager: RoleManager
    sole_manager_reports: list[bool]
    """The role manager's reports on whether the first manager is the only one."""

    def stub(self, tls: TLS) -> Stub:
        self.stubs.append(channel(f"ipv4:{self.address}", tls=TLS(tls.ca, tls.cert, tls.key)))
        return Stub(self.stubs[-1])

    async def new(self, *, record: bool = True) -> Member:
        member = self.group.new_member()
        if record:
            await self.store.commit([Put(manager_node(member.config.name))])
        return member

    def ask(self, member: Member) -> joining.CallManager:
        stub = self.stub(member.tls)

        async def ask(method: methods.AnyMethod, request: object) -> Any:
            return await stub.unary(method, request, wait=True)

        return ask

    async def join(self, member: Member, retry_reasons: list[str] | None = None) -> None:
        notes = retry_reasons if retry_reasons is not None else []
        key = member.config.directory.parent / f"{member.config.name}.key"

        def keep(answer: JoinRaftResponse) -> None:
            Sealer(*answer.seal_keys).save(key)

        member.process = await joining.join(
            member.config,
            lambda: member.tls,
            self.ask(member),
            keep,
            ADDRESSES,
            notes.append,
            timeout=DEADLINE,
        )
        member.supervise()

    def expire_learner(self, member_id: str) -> None:
        """Use up one learner's time to start, without shortening that of later ones."""
        self.role_manager._learners[member_id] = SystemClock().monotonic() - module.LEARNER_TIMEOUT

    async def nodes(self) -> Sequence[Node]:
        return [n for n in (await self.store.list("node")).objects if isinstance(n, Node)]

    async def node(self, id: str) -> Node:
        return next(node for node in await self.nodes() if node.id == id)

    async def role(self, id: str, role: Literal["worker", "manager"]) -> None:
        """Promote or demote a node, as a user does."""
        while True:
            with contextlib.suppress(StaleWrite):
                node = await self.node(id)
                await self.store.commit([Put(replace(node, spec=NodeSpec(role=role)))])
                self.role_manager.check_soon()
                return

    async def write(self, changed: Sequence[Node]) -> None:
        with contextlib.suppress(StaleWrite):
            await self.store.commit([Put(node) for node in changed])


@pytest.fixture
async def cluster(tmp_path: Path) -> AsyncGenerator[Cluster]:
    group = Group(tmp_path, new_root())
    sealer = Sealer(new_key())
    server = grpc.aio.server()
    stubs: list[grpc.aio.Channel] = []
    managing: asyncio.Task[None] | None = None
    try:
        first = await group.first()
        store = group.store(first)
        await store.commit([Put(manager_node("m1"))])
        cluster = Cluster(group, first, store, sealer, "", stubs, cast("RoleManager", None), [])

        async def alone(only: bool) -> None:
            cluster.sole_manager_reports.append(only)

        membership = Membership(store.client)
        cluster.role_manager = RoleManager(
            membership,
            cluster.nodes,
            cluster.write,
            lambda: sealer.keys,
            SystemClock(),
            admit=lambda schema_version: None,
            on_single_manager=alone,
            period=0.2,
        )
        managing = asyncio.create_task(cluster.role_manager.run())
        add_servicer(server, "Raft", faked("Raft", cluster.role_manager), identify_tls)
        tls = first.tls
        credentials = grpc.ssl_server_credentials([(tls.key, tls.cert)], tls.ca, require_client_auth=True)
        port = server.add_secure_port(f"127.0.0.1:{free_port()}", credentials)
        await server.start()
        cluster.address = f"127.0.0.1:{port}"
        yield cluster
    finally:
        if managing is not None:
            assert not managing.done(), "the leader's membership loop has exited"
            managing.cancel()
            await asyncio.gather(managing, return_exceptions=True)
        for stub in stubs:
            await stub.close(None)
        await server.stop(None)
        await group.close()


async def voters(store: EtcdStore) -> list[str]:
    states = await Membership(store.client).status(DEADLINE)
    return sorted(state.name for state in states if not state.learner and state.reachable)


async def test_three_managers_join_and_share_the_sealing_key(cluster: Cluster) -> None:
    retry_reasons: list[str] = []
    for name in ("m2", "m3"):
        member = await cluster.new()
        await cluster.join(member, retry_reasons)
        key = Sealer.load(member.config.directory.parent / f"{name}.key")
        assert key.open(cluster.sealer.seal(b"secret")) == b"secret"
    assert await voters(cluster.store) == ["m1", "m2", "m3"]
    assert any("connected for 5 seconds" in text for text in retry_reasons)
    assert len(retry_reasons) == len(set(retry_reasons))
    local = cluster.group.store(cluster.group.members[2])
    await local.commit([Put(task("t1"))])
    assert await cluster.store.get("task", "t1") is not None


async def test_a_sole_manager_is_notified_before_a_second_one_joins(cluster: Cluster) -> None:
    """It is notified again if the second manager never arrives, because a sole manager may use a long lease."""
    async with asyncio.timeout(DEADLINE):
        while cluster.sole_manager_reports != [True]:  # noqa: ASYNC110
            await asyncio.sleep(0.02)
    member = await cluster.new()
    answer = await cluster.ask(member)(methods.JOIN, JoinRaftRequest(peer_url=member.config.peer_url))
    assert cluster.sole_manager_reports == [True, False]
    cluster.expire_learner(answer.member_id)
    async with asyncio.timeout(DEADLINE):
        while cluster.sole_manager_reports != [True, False, True]:  # noqa: ASYNC110
            await asyncio.sleep(0.02)


async def _not_yet(self: Membership, member_id: str) -> None:
    raise Unavailable(f"member {member_id} has not caught up")


async def test_an_interrupted_join_resumes(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    member = await cluster.new()
    ask = cluster.ask(member)
    request = JoinRaftRequest(peer_url=member.config.peer_url)
    # Killed after it was added as a learner.
    answer: JoinRaftResponse = await ask(methods.JOIN, request)
    assert {m.name for m in answer.members} == {"m1", "m2"}
    again: JoinRaftResponse = await ask(methods.JOIN, request)
    assert again.member_id == answer.member_id
    # Killed after its etcd had started but before it became a voter. It then loses its data.
    peers = {m.name: m.peer_url for m in answer.members}
    process = EtcdProcess(replace(member.config, initial_cluster=peers), member.tls)
    with monkeypatch.context() as held_back:  # a voter that lost its data would break the quorum
        held_back.setattr(Membership, "promote", _not_yet)
        await process.start()
        await process.stop()
    shutil.rmtree(member.config.directory)
    await cluster.join(member)
    assert await voters(cluster.store) == ["m1", "m2"]
    assert (await Membership(cluster.store.client).find("m2")).id == joining.stored_member_id(member.config)
    # A manager that is already a voter simply starts.
    await member.stop()
    await cluster.join(member)
    assert await voters(cluster.store) == ["m1", "m2"]


async def test_only_managers_with_a_record_may_join(cluster: Cluster) -> None:
    stranger = await cluster.new(record=False)
    with pytest.raises(PermissionDenied, match="m2 does not have the manager role"):
        await cluster.join(stranger)
    root = cluster.group.root
    pair = issue(root, Subject("w1", "worker", CLUSTER), time.time())
    stub = cluster.stub(TLS(root.cert, pair.cert, pair.key))
    with pytest.raises(PermissionDenied, match="not allowed for the role 'worker'"):
        await stub.unary(methods.JOIN, JoinRaftRequest(peer_url="https://127.0.0.99:1"))
    member = await cluster.new()
    for url in ("", "http://127.0.0.1:1", "https://127.0.0.1", "nonsense"):
        with pytest.raises(Invalid, match="is not an address for etcd"):
            await cluster.ask(member)(methods.JOIN, JoinRaftRequest(peer_url=url))
    assert len(await Membership(cluster.store.client).members()) == 1


async def test_a_manager_cannot_join_with_an_address_in_use(cluster: Cluster) -> None:
    member = await cluster.new()
    await cluster.join(member)
    await cluster.store.commit([Put(manager_node("m7"))])
    rival = cluster.stub(manager_tls(cluster.group.root, "m7", "127.0.0.1"))
    with pytest.raises(Conflict, match="belongs to the cluster already"):
        await rival.unary(methods.JOIN, JoinRaftRequest(peer_url=member.config.peer_url))


async def test_the_leader_removes_demoted_members_and_keeps_the_node_records_current(
    cluster: Cluster,
) -> None:
    member = await cluster.new()
    await cluster.join(member)
    await eventually(
        cluster, lambda node: node.manager_status is not None and bool(node.manager_status.raft_id)
    )
    status = (await cluster.node("m2")).manager_status
    assert status is not None and status.reachability == "reachable"
    assert (status.addr, status.api) == ADDRESSES, (
        "the manager's addresses are recorded independently of its agent"
    )
    await cluster.role("m2", "worker")
    assert member.supervision is not None
    with pytest.raises(MemberRemoved):
        await within(member.supervision)
    await eventually(cluster, lambda node: node.manager_status is None)
    assert await voters(cluster.store) == ["m1"]


async def test_a_removed_manager_that_is_promoted_again_starts_with_an_empty_store(cluster: Cluster) -> None:
    """This happens if it is demoted and promoted before its agent notices. Its data belongs to a member that no longer
    exists."""
    member = await cluster.new()
    await cluster.join(member)
    previous = joining.stored_member_id(member.config)
    assert previous and joining.is_initialized(member.config) is True
    await cluster.role("m2", "worker")
    assert member.supervision is not None
    with pytest.raises(MemberRemoved):
        await within(member.supervision)
    joining.record_removal(member.config)  # the manager's process does this when it is removed
    assert not joining.is_initialized(member.config)
    await member.stop()
    with pytest.raises(PermissionDenied, match="m2 does not have the manager role"):
        await cluster.join(member)
    await cluster.role("m2", "manager")
    await cluster.join(member)
    assert await voters(cluster.store) == ["m1", "m2"]
    assert joining.stored_member_id(member.config) not in ("", previous)
    assert joining.is_initialized(member.config)
    assert (member.config.directory / "former" / "member").exists(), "the old etcd data is moved aside"


async def test_a_manager_whose_data_are_lost_gets_a_new_member(cluster: Cluster) -> None:
    for _ in range(2):
        await cluster.join(await cluster.new())
    member = cluster.group.members[2]
    previous = joining.stored_member_id(member.config)
    await member.stop()
    shutil.rmtree(member.config.directory)
    await cluster.join(member)
    assert await voters(cluster.store) == ["m1", "m2", "m3"]
    assert joining.stored_member_id(member.config) != previous
    assert len(await Membership(cluster.store.client).members()) == 3


async def test_an_unused_learner_is_replaced_by_the_next_joining_manager(cluster: Cluster) -> None:
    """A manager that dies after it was added, but before it started etcd, leaves a learner without a name."""
    lost = await cluster.new()
    answer = await cluster.ask(lost)(methods.JOIN, JoinRaftRequest(peer_url=lost.config.peer_url))
    cluster.expire_learner(answer.member_id)
    await cluster.join(await cluster.new())
    assert await voters(cluster.store) == ["m1", "m3"]
    assert len(await Membership(cluster.store.client).members()) == 2


async def test_a_sole_manager_does_not_ask_others_whether_it_is_a_member(tmp_path: Path) -> None:
    member = Group(tmp_path, new_root()).new_member()
    member.config.directory.mkdir(parents=True, exist_ok=True)
    (member.config.directory / "member").write_text("1")
    looks, asked = 0, list[int]()

    def others() -> bool:
        nonlocal looks
        looks += 1
        return looks > 20

    async def ask(name: str, request: object) -> JoinRaftResponse:
        asked.append(looks)
        return JoinRaftResponse(member_id="2")

    await within(joining.watch_membership(member.config, lambda: member.tls, ask, others, period=0.001))
    assert asked == [21]


async def test_a_manager_detects_its_removal_without_being_notified(cluster: Cluster) -> None:
    """Its certificate is revoked when it is removed, so the other etcd members refuse to talk to it."""
    for _ in range(2):
        await cluster.join(await cluster.new())
    member = cluster.group.members[1]
    watching = asyncio.create_task(
        joining.watch_membership(member.config, lambda: member.tls, cluster.ask(member), period=0.2)
    )
    await member.stop()
    await Membership(cluster.store.client).remove("m2")
    # When it starts from its old data, it reaches no member, and its etcd waits for them forever.
    cut_off = replace(member.config, peer_port=free_port(), initial_cluster=None)
    process = EtcdProcess(cut_off, manager_tls(new_root(), "m2", "127.0.0.1"))
    starting = asyncio.create_task(process.start())
    try:
        await within(watching)
    finally:
        for each in (watching, starting):
            each.cancel()
        await asyncio.gather(watching, starting, return_exceptions=True)
        await process.stop()


async def eventually(cluster: Cluster, condition: Callable[[Node], bool]) -> None:
    """Wait until the record of m2 meets the condition."""
    async with asyncio.timeout(DEADLINE):
        while not condition(await cluster.node("m2")):  # noqa: ASYNC110
            await asyncio.sleep(0.05)
