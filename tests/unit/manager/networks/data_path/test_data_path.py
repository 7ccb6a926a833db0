"""Registration decides which nodes encrypt, agents learn their peers, and a cluster switches in safe steps."""

import asyncio
from dataclasses import replace
from functools import partial
from itertools import product
from unittest import mock

import pytest

from cli.machine import tunnels
from cli.output.results import Unhealthy
from cli.ssh import provisioning
from manager.dispatcher import clones, peer_feed
from manager.networks.data_path import encryption_switch, steps
from manager.networks.data_path.addressing import probe_address
from manager.raft.role_manager import RoleManager
from manager.scheduler.filters import request_of, static_reason
from manager.store.schema import check_joining_manager
from node_agent.network.plan.data_path import plan_data_path
from pyswarm import protocol
from pyswarm.api import (
    Empty,
    JoinRaftRequest,
    PathsRequest,
)
from pyswarm.client import Client
from pyswarm.errors import Conflict, Contested, Invalid
from pyswarm.objects import (
    AllocatedPool,
    Cluster,
    EncryptionPolicy,
    EncryptionState,
    Network,
    NetworkAttachment,
    Node,
    NodeDescription,
    NodeState,
    NodeStatus,
    PeerPath,
)
from pyswarm.plumbing.clock import SystemClock
from pyswarm.rules.networks.data_path import needs_tunnel
from pyswarm.rules.networks.encryption import plain_text_reminder
from pyswarm.specs import ENCRYPTION_MODES, ClusterSpec, NetworkSpec
from pyswarm.status.codes import Code
from pyswarm.transport.rpc import Peer, source_address
from tests.unit.cli_manager import CliManager
from tests.unit.leader import leading, peer, task
from tests.unit.manager.networks.data_path.peer_agents import (
    HOME,
    KEY,
    NODES,
    OTHER_SERVER,
    ROUTER,
    SERVER,
    Agent,
    set_mode,
    settled,
)
from tests.unit.node_agent.network.sample_tables import NODE

NETWORK = Network(
    id="net", spec=NetworkSpec(name="net"), vni=4097, pools=(AllocatedPool(subnet="10.9.0.0/24", gateway=""),)
)


def attached(node_id, host):
    attachment = NetworkAttachment(network_id="net", addresses=(f"10.9.0.{host}/24",))
    return replace(task(f"t{host}", node_id), networks=(attachment,))


@pytest.mark.parametrize(
    ("name", "address"),
    [("ipv4:10.0.0.1:5", "10.0.0.1"), ("ipv6:%5Bfe80::1%25eth0%5D:5", "fe80::1"), ("unix:/run/a:b", "")],
)
def test_the_source_address_is_read_from_grpc(name, address):
    assert source_address(name) == address


@pytest.mark.parametrize(
    ("registration", "encrypted", "translated"),
    [
        (("10.0.0.2",), False, False),
        (("10.0.0.2", "127.0.0.1"), False, False),
        (("10.0.0.2", SERVER, SERVER, (SERVER,)), False, False),  # --data-path-addr on a private network
        ((SERVER,), True, False),
        (("100.64.0.2",), True, False),
        (("10.0.0.2", "", SERVER), True, True),
        ((HOME, ROUTER), True, True),
        ((HOME, "192.168.1.1"), True, True),
        ((HOME, "2001:db8::2", "", ("2001:db8::2",)), True, True),
    ],
)
async def test_only_private_untranslated_nodes_stay_plain(registration, encrypted, translated):
    async with leading(objects=NODES) as leader:
        stored = (await Agent(leader, "a").register(*registration)).node
        assert needs_tunnel("auto", stored) == encrypted
        assert stored.node_addr == ("240.0.0.1" if translated else registration[0])
        assert bool(probe_address(stored)) != translated


@pytest.mark.parametrize(("local", "other"), [("240.0.0.2", HOME), (HOME, "fe80::1%\n[Peer]"), (HOME, "")])
async def test_unusable_addresses_are_refused(local, other):
    async with leading(objects=NODES) as leader:
        with pytest.raises(Invalid):
            await Agent(leader, "a").register(local, more=(other,))


async def test_a_leader_in_the_same_home_does_not_undo_the_classification():
    async with leading(objects=NODES) as leader:
        before = (await Agent(leader, "a").register(HOME, ROUTER)).node
    async with leading(store=leader.store) as leader:
        after = (await Agent(leader, "a").register(HOME)).node
        assert (after.number, after.addresses) == (before.number, before.addresses)
        assert (await Agent(leader, "a").register("10.0.0.2")).node.node_addr == "10.0.0.2"


async def test_a_serving_node_keeps_its_address_until_another_needs_it():
    async with leading(objects=NODES) as leader:
        await Agent(leader, "a").register(HOME)
        assert (await Agent(leader, "a").register(HOME, ROUTER)).node.node_addr == HOME
        await Agent(leader, "b").register(HOME, SERVER)
        await Agent(leader, "m").register(HOME)
        assert [(await leader.node(id)).node_addr for id in "abm"] == ["240.0.0.1", "240.0.0.2", HOME]


async def test_a_machine_that_joins_again_replaces_its_old_entry():
    async with leading(objects=NODES) as leader:
        await Agent(leader, "b").register(SERVER)
        await leader.dispatcher.leave(Empty(), peer("b"))
        table = (await (await Agent(leader, "a").register(SERVER)).receive()).peers
        assert [(entry.node_id, entry.node_addr) for entry in table.peers] == [("a", SERVER)]


async def test_a_copy_in_another_home_is_not_taken_for_a_reboot(monkeypatch):
    monkeypatch.setattr(clones, "MAX_WAIT", 0)
    monkeypatch.setattr(clones.CloneGuard, "_is_silent", lambda self, session: True)
    async with leading(objects=NODES) as leader:
        await Agent(leader, "a").register(HOME, ROUTER, boot_id="original")
        with pytest.raises(Contested, match=f"{HOME} behind {ROUTER}"):
            await Agent(leader, "a").register(HOME, SERVER, boot_id="copy")
        await Agent(leader, "a").register(HOME, ROUTER, boot_id="rebooted")


@pytest.mark.parametrize("immediate", [0, 50])
async def test_a_private_cluster_gets_only_small_changes(immediate, monkeypatch):
    monkeypatch.setattr(peer_feed, "MAX_IMMEDIATE", immediate)
    async with leading(objects=NODES) as leader:
        await set_mode(leader, "auto")
        manager = await Agent(leader, "m").register("10.0.0.1")
        table = (await manager.receive()).peers
        worker = await Agent(leader, "a").register("10.0.0.2")
        joined = (await manager.receive()).peers
        assert [(entry.node_id, entry.key, entry.addresses) for entry in joined.peers] == [("a", "", ())]
        await leader.controller.submit(lambda tx: tx.delete(worker.node))
        assert table.updated(joined).updated((await manager.receive()).peers) == table


async def test_only_valid_endpoints_from_relays_are_passed_on():
    async with leading(objects=NODES) as leader:
        manager = await Agent(leader, "m").register(SERVER)
        await Agent(leader, "a").register(HOME, ROUTER)
        worker = await Agent(leader, "b").register(OTHER_SERVER)
        await worker.receive()
        await worker.report(PeerPath(peer_id="a", state="direct", endpoint=f"{ROUTER}:1"))
        await manager.report(PeerPath(peer_id="a", state="direct", endpoint="x\n[Peer]"))
        assert not leader.dispatcher.peers.reaches("a")
        await manager.report(PeerPath(peer_id="a", state="direct", endpoint=f"{ROUTER}:2"))
        (entry,) = (await worker.receive()).peers.peers
        assert (entry.addresses, entry.endpoints) == ((ROUTER, HOME), (f"{ROUTER}:2",))
        assert leader.dispatcher.peers.reaches("a")


async def test_a_node_that_cannot_encrypt_gets_no_overlay_tasks():
    async with leading(objects=[*NODES, NETWORK]) as leader:
        await set_mode(leader, "auto")
        public = (await Agent(leader, "a").register(SERVER, key="")).node
        private = (await Agent(leader, "b").register("10.0.0.3", key="")).node
        view = leader.controller.state.view
        overlay = request_of(attached("", 2), view).static
        assert static_reason(overlay, public).code == Code.MISSING_WIREGUARD
        assert static_reason(overlay, private) is None
        assert static_reason(request_of(task("t", ""), view).static, public) is None
        listed = await leader.control.paths(PathsRequest(), Peer("admin"))
        assert [path.state for report in listed.reports for path in report.paths] == ["down", "down"]


def test_nodes_one_step_apart_understand_each_other_even_if_the_mode_changes_midway():
    rank = ENCRYPTION_MODES.index
    for require, send, prepare, mode in product(ENCRYPTION_MODES, repeat=4):
        if not rank(require) <= rank(send) <= rank(prepare):
            continue
        policy = EncryptionPolicy(prepare=prepare, send=send, require=require)
        while following := steps.next_policy(policy, mode):
            for sender, receiver in product((policy, following), repeat=2):
                assert rank(receiver.require) <= rank(sender.send) <= rank(receiver.prepare)
            policy = following
            assert policy.serial <= 3
        assert replace(policy, serial=0) == settled(mode)


async def two_servers(leader):
    return await Agent(leader, "m").register(SERVER), await Agent(leader, "a").register(OTHER_SERVER)


async def step(leader):
    view = leader.controller.state.view
    await leader.put(steps.advance(view, view.cluster, leader.dispatcher.peers.reports, overdue=False))
    return view.encryption


async def test_a_switch_needs_both_directions_skips_down_nodes_and_outlives_the_leader(monkeypatch):
    monkeypatch.setattr(encryption_switch, "STEP_PAUSE", 0)
    async with leading(objects=NODES) as leader:
        manager, worker = await two_servers(leader)
        await Agent(leader, "b").register(ROUTER)
        await leader.dispatcher.leave(Empty(), peer("b"))
        await set_mode(leader, "auto", at_once=False)
        assert (await step(leader)).prepare == "auto"
        await manager.report(PeerPath(peer_id="a", state="direct"))
        await worker.report(PeerPath(peer_id="m", state="down"))
        assert (await step(leader)).send == "off"
    async with leading(store=leader.store) as leader:
        manager, worker = await two_servers(leader)
        view, switch = leader.controller.state.view, asyncio.create_task(leader.parts.data_path.run())

        async def follow():
            while (await leader.control.paths(PathsRequest(), Peer("admin"))).switching:
                await manager.report(PeerPath(peer_id="a", state="direct"))
                await worker.report(PeerPath(peer_id="m", state="direct"))
                await asyncio.sleep(0)
            return replace(view.encryption, serial=0)

        assert await follow() == settled("auto")
        await set_mode(leader, "off", at_once=False)
        assert await follow() == settled("off")
        switch.cancel()


async def test_a_manager_that_cannot_read_the_state_gets_no_raft_membership():
    cluster = Cluster(id="c", schema_version=2)
    roles = RoleManager(None, None, None, tuple, SystemClock(), admit=partial(check_joining_manager, cluster))
    joiner = replace(peer("m"), protocol=protocol.PROTOCOL)
    with pytest.raises(Conflict, match="reads only schemas up to 1"):
        await roles.join(JoinRaftRequest(peer_url="https://127.0.0.1:2380", schema_version=1), joiner)
    check_joining_manager(cluster, 2)


def upgraded_cluster(tmp_path, mode=None, **second):
    description = NodeDescription(hostname="one", wireguard_key=KEY)
    one = Node(
        id="n1", description=description, status=NodeStatus(state=NodeState.READY), data_path_addr=SERVER
    )
    two = replace(
        one, id="n2", description=replace(description, hostname="two", **second), data_path_addr=ROUTER
    )
    state = EncryptionState(policy=settled(mode or "off"))
    cluster = Cluster(id="c", spec=ClusterSpec(data_path_encryption=mode), encryption=state)
    return CliManager(tmp_path, live=True, objects=[cluster, one, two])


@pytest.mark.parametrize(
    ("second", "error"),
    [
        ({"wireguard_key": ""}, "two has no WireGuard"),
        ({}, "one does not reach two"),
    ],
)
def test_a_switch_that_cannot_work_changes_nothing(second, error, tmp_path, monkeypatch):
    monkeypatch.setattr(encryption_switch, "STEP_PAUSE", 0.01)
    monkeypatch.setattr(encryption_switch, "VERIFY_TIMEOUT", 0)
    with upgraded_cluster(tmp_path, **second) as pyswarm:
        assert error in pyswarm("swarm", "update", "--data-path-encryption", "auto", code=1).stderr
        assert pyswarm.objects(
            lambda view: (view.settings.data_path_encryption, view.encryption.prepare)
        ) == (
            None,
            "off",
        )
        assert "Traffic between nodes is not encrypted" in pyswarm("status", code=None).stdout


async def test_node_add_fails_for_a_node_without_a_working_tunnel(tmp_path, monkeypatch):
    monkeypatch.setattr(tunnels, "CONNECT_SECONDS", 0)
    with upgraded_cluster(tmp_path, "always", wireguard_key="") as pyswarm:
        async with Client.local(pyswarm.run_dir / "pyswarm.sock") as client:
            with pytest.raises(Unhealthy, match=r"two joined, but .* --data-path-encryption off"):
                await provisioning._check_paths(client, {"n2"})


@pytest.mark.parametrize(("stored", "choice"), [(None, "off"), ("auto", "auto"), ("auto", "always")])
def test_status_names_the_command_that_encrypts_until_a_mode_is_chosen(stored, choice, tmp_path):
    one = Node(id="n1", description=NodeDescription(wireguard_key=KEY), data_path_addr="10.0.0.1")
    cluster = Cluster(id="c", spec=ClusterSpec(data_path_encryption=stored))
    objects = [cluster, one, replace(one, id="n2", data_path_addr="10.0.0.2")]
    assert plain_text_reminder(cluster.spec, [one]) is None, "a single node sends nothing"
    with CliManager(tmp_path, objects=objects) as pyswarm:

        def reminded():
            return "swarm update --data-path-encryption always" in " ".join(pyswarm("status").stdout.split())

        pyswarm("swarm", "update", "--task-history-limit", "3")
        assert pyswarm.objects(lambda view: view.settings.data_path_encryption) == stored
        assert reminded()
        with mock.patch("cli.commands.swarm.follow_switch"):  # these nodes have no agents
            pyswarm("swarm", "update", "--data-path-encryption", choice)
        assert not reminded()


def test_an_upgraded_cluster_warns_until_a_mode_is_chosen(tmp_path):
    compose = tmp_path / "compose.yml"
    compose.write_text("services: {web: {image: web}}")
    deploy = ("stack", "deploy", "-d", "--resolve-image", "never", "-c", str(compose), "shop")
    with upgraded_cluster(tmp_path) as pyswarm:

        def warned():
            outputs = (
                pyswarm(*command, code=None).output for command in (("why",), ("doctor", "--all"), deploy)
            )
            return ["between nodes is not encrypted" in output for output in outputs]

        assert warned() == [True] * 3
        pyswarm("swarm", "update", "--data-path-encryption", "off")
        assert warned() == [False] * 3


@pytest.mark.parametrize(
    ("mode", "source", "senders"),
    [("off", ROUTER, {HOME, ROUTER}), ("off", "2001:db8::2", {HOME}), ("auto", ROUTER, set())],
)
async def test_a_plain_peer_may_send_through_a_masquerading_router(mode, source, senders):
    async with leading(objects=NODES) as leader:
        await set_mode(leader, mode)
        await Agent(leader, "a").register(HOME)
        await Agent(leader, "a").register(HOME, source)
        table = (await (await Agent(leader, "m").register(NODE.local_addr)).receive()).peers
        assert plan_data_path(table, replace(NODE, id="m")).senders == senders
