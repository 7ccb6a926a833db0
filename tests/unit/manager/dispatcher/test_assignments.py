"""The assignments sent to nodes: tasks, their dependencies, network and ingress tables, and deltas."""

import ipaddress
from dataclasses import replace

import pytest

from manager.dispatcher.assignments import assignments_for
from pyswarm.identity.workloads import DEFAULTS_LABEL
from pyswarm.objects import (
    Assignments,
    Cluster,
    Member,
    NetworkTable,
    Node,
    NodeState,
    Secret,
    Service,
    Task,
    TaskState,
)
from pyswarm.specs import (
    PROJECT_LABEL,
    STACK_LABEL,
    ClusterSpec,
    ContainerSpec,
    Driver,
    FileReference,
    IpamPool,
    Mount,
    NetworkAttachmentSpec,
    PortConfig,
    SecretSpec,
    ServiceMode,
)
from pyswarm.transport import wire
from tests.unit.manager.dispatcher.tracked_cluster import TrackedCluster
from tests.unit.rounds import Rounds, network, node, service, tasks_of

HTTP = PortConfig(target_port=8000, published_port=80)
WITH_DEPENDENCIES = ContainerSpec(
    image="app",
    hostname="apphost",
    secrets=(FileReference(source_id="sec"),),
    configs=(FileReference(source_name="conf"),),
    mounts=(Mount(source="data", target="/data"), Mount(type="bind", source="/etc", target="/x")),
)


@pytest.fixture
def cluster() -> TrackedCluster:
    return TrackedCluster()


def scale(cluster: TrackedCluster, owner: Service, replicas: int) -> None:
    current = cluster.rounds.get(owner)
    cluster.rounds.put(replace(current, spec=replace(current.spec, mode=ServiceMode(replicas=replicas))))


def table(assigned: Assignments, net: str) -> NetworkTable:
    return next(t for t in assigned.networks if t.network.id == net)


def member(assigned: Assignments, net: str, task: Task) -> Member:
    return next(m for m in table(assigned, net).members if m.task_id == task.id)


# ------------------------------------------------------------------------------------------ complete sets


def test_a_node_gets_only_its_own_tasks_and_their_dependencies(cluster: TrackedCluster) -> None:
    [task] = cluster.deploy(service("app", networks=["net"], container=WITH_DEPENDENCIES), 1, "a")
    assigned = cluster.assignments_of("a")
    assert [t.id for t in assigned.tasks] == [task.id]
    assert [s.id for s in assigned.secrets] == ["sec"]
    assert assigned.secrets[0].spec.data == b"s3cret"
    assert [c.id for c in assigned.configs] == ["conf-id"]
    assert [v.id for v in assigned.volumes] == ["vol-id"]
    assert [t.network.id for t in assigned.networks] == ["net"]
    assert cluster.assignments_of("b") == Assignments(complete=True, ingress=())


@pytest.mark.parametrize("state", [TaskState.NEW, TaskState.PENDING])
def test_tasks_are_not_sent_before_they_are_assigned(state: TaskState) -> None:
    rounds = Rounds()
    owner = service("app")
    rounds.put(node("a"), owner, *tasks_of(owner, 1, state=state, node_id="a"))
    assert assignments_for(rounds.view, "a").tasks == ()


def test_a_finished_task_stays_assigned_but_its_dependencies_are_removed(cluster: TrackedCluster) -> None:
    [task] = cluster.deploy(service("app", networks=["net"], container=WITH_DEPENDENCIES), 1, "a")
    cluster.rounds.set_state(task, state=TaskState.FAILED, desired=TaskState.SHUTDOWN)
    assigned = cluster.assignments_of("a")
    assert [t.id for t in assigned.tasks] == [task.id]
    assert (assigned.secrets, assigned.configs, assigned.volumes, assigned.networks) == ((), (), (), ())


def test_a_network_table_lists_the_members_on_all_nodes(cluster: TrackedCluster) -> None:
    [task] = cluster.deploy(service("app", networks=["net"], container=WITH_DEPENDENCIES), 1, "a")
    [remote] = cluster.deploy(service("db", networks=["net", "other"], created=2), 1, "b")
    assigned = cluster.assignments_of("a")
    assert [m.task_id for m in table(assigned, "net").members] == [task.id, remote.id]
    assert member(assigned, "net", remote) == Member(
        task_id=remote.id,
        service_id="db",
        node_id="b",
        node_addr="192.0.2.2",
        address="10.1.0.5",
        mac_address="02:42:0a:01:00:05",
        healthy=False,
        starting=True,
        names=(f"db.1.{remote.id}", "db.1", remote.id[:12]),
    )
    assert "apphost" in member(assigned, "net", task).names


@pytest.mark.parametrize(
    ("hostname", "extra"),
    [
        ("", ()),
        ("box", ("box",)),
        ("app", ()),
        ("api", ()),
        ("{{.Service.Name}}-{{.Task.Slot}}-{{.Node.Hostname}}", ("app-1-host-a",)),
        ("{{.Nonsense}}", ()),
    ],
)
def test_the_dns_names_of_a_member(cluster: TrackedCluster, hostname: str, extra: tuple[str, ...]) -> None:
    requested = NetworkAttachmentSpec(target="net", aliases=("api",))
    container = ContainerSpec(image="app", hostname=hostname)
    [task] = cluster.deploy(service("app", networks=[requested], container=container), 1, "a")
    expected = (f"app.1.{task.id}", "app.1", *extra, task.id[:12])
    assert member(cluster.assignments_of("a"), "net", task).names == expected


def test_a_task_without_a_service_carries_its_own_aliases(cluster: TrackedCluster) -> None:
    requested = NetworkAttachmentSpec(target="net", aliases=("api",))
    [task] = tasks_of(service("x", networks=[requested]), 1, state=TaskState.NEW)
    lone = replace(task, service_id="", service_name="", slot=0)
    cluster.rounds.put(lone)
    assigned = cluster.assignments_of(cluster.rounds.get(lone).node_id)
    assert member(assigned, "net", lone).names == (lone.id[:12], "api")


def test_dns_names_carry_their_stack(cluster: TrackedCluster) -> None:
    owner = service("zoo_app", networks=["net"])
    owner = replace(owner, spec=replace(owner.spec, labels={STACK_LABEL: "zoo"}))
    [task] = cluster.deploy(owner, 1, "a")
    alone = replace(task, id="alone", service_id="", service_name="")
    project = replace(alone.spec.container, labels={PROJECT_LABEL: "pet"})
    cluster.rounds.put(replace(alone, spec=replace(alone.spec, container=project)))
    assigned = cluster.assignments_of("a")
    assert [entry.stack for entry in table(assigned, "net").services] == ["zoo"]
    assert {m.task_id: m.stack for m in table(assigned, "net").members} == {task.id: "", "alone": "pet"}


def test_services_with_their_virtual_ips_and_names(cluster: TrackedCluster) -> None:
    requested = NetworkAttachmentSpec(target="net", aliases=("api", "backend"))
    cluster.deploy(service("app", networks=[requested, "other"]), 1, "a")
    cluster.deploy(service("rr", networks=["net"], mode="dnsrr", created=2), 1, "b")
    app, rr = table(cluster.assignments_of("a"), "net").services
    assert (app.name, app.mode, app.vip, app.names) == ("app", "vip", "10.1.0.2", ("app", "api", "backend"))
    assert (rr.name, rr.mode, rr.vip, rr.names) == ("rr", "dnsrr", "", ("rr",))
    [elsewhere] = table(cluster.assignments_of("a"), "other").services
    assert elsewhere.names == ("app",)
    assert not app.resolves_to_self and not app.replica_addresses, "a Swarm service keeps Swarm's rules"


@pytest.mark.parametrize(
    ("mode", "static", "addresses"),
    [("vip", (), ("10.1.0.2",)), ("vip", ("10.1.0.9",), ("10.1.0.9",)), ("dnsrr", (), ())],
)
def test_the_name_of_a_compose_style_service_stands_for_its_single_replica(
    cluster, mode, static, addresses
) -> None:
    app = service("app", networks=[NetworkAttachmentSpec(target="net", addresses=static)], mode=mode)
    template = replace(app.spec.task, container=replace(app.spec.task.container, hostname="box"))
    cluster.deploy(
        replace(app, spec=replace(app.spec, labels={DEFAULTS_LABEL: "compose"}, task=template)), 1, "a"
    )
    cluster.open("a")
    for replicas, expected in ((3, ()), (1, addresses)):
        scale(cluster, app, replicas)
        cluster.deltas()
        [entry] = cluster.tables["a"].networks["net"].services
        assert (entry.resolves_to_self, entry.replica_addresses) == (replicas == 1, expected)
        assert entry.replica_hostname == ("box" if expected else "")


def test_the_first_compose_name_belongs_to_one_of_several_replicas(cluster: TrackedCluster) -> None:
    app = service("app", networks=[NetworkAttachmentSpec(target="net", aliases=("shop-app-1",))])
    labels = {DEFAULTS_LABEL: "compose", STACK_LABEL: "shop"}
    cluster.deploy(replace(app, spec=replace(app.spec, labels=labels)), 2, "a")
    cluster.open("a")
    for replicas, services, members in ((2, 0, 1), (1, 1, 0)):
        scale(cluster, app, replicas)
        cluster.deltas()
        network = cluster.tables["a"].networks["net"]
        assert sum("shop-app-1" in entry.names for entry in network.services) == services
        assert sum("shop-app-1" in member.names for member in network.members) == members


@pytest.mark.parametrize(
    ("state", "desired", "healthy"),
    [
        (TaskState.ASSIGNED, TaskState.RUNNING, False),
        (TaskState.STARTING, TaskState.RUNNING, False),
        (TaskState.RUNNING, TaskState.RUNNING, True),
        (TaskState.RUNNING, TaskState.COMPLETE, True),
        (TaskState.RUNNING, TaskState.SHUTDOWN, False),
        (TaskState.RUNNING, TaskState.REMOVE, False),
    ],
)
def test_only_healthy_tasks_are_ingress_targets(
    cluster: TrackedCluster, state: TaskState, desired: TaskState, healthy: bool
) -> None:
    [task] = cluster.deploy(service("app", networks=["net"], ports=[HTTP]), 1, "a")
    cluster.rounds.set_state(task, state=state, desired=desired)
    assigned = cluster.assignments_of("a")
    assert member(assigned, "net", task).healthy is healthy
    assert assigned.ingress is not None
    assert bool(assigned.ingress[0].targets) is healthy


def test_an_unhealthy_container_gets_no_connections(cluster: TrackedCluster) -> None:
    [task] = cluster.deploy(service("app", networks=["net"]), 1, "a")
    cluster.rounds.set_state(task, state=TaskState.RUNNING)
    cluster.rounds.update(task, lambda t: replace(t, status=replace(t.status, health="unhealthy")))
    assert not member(cluster.assignments_of("a"), "net", task).healthy


def test_the_ingress_table_goes_to_every_node(cluster: TrackedCluster) -> None:
    tasks = cluster.deploy(service("app", networks=["net"], ports=[HTTP]), 2, "b")
    cluster.rounds.set_state(*tasks, state=TaskState.RUNNING)
    assigned = cluster.assignments_of("c")
    assert assigned.tasks == ()
    [entry] = assigned.ingress or []
    assert entry.port.published_port == 80
    assert [(t.address, t.node_addr, t.node_id) for t in entry.targets] == [
        ("10.0.0.3", "192.0.2.2", "b"),
        ("10.0.0.4", "192.0.2.2", "b"),
    ]
    ingress = table(assigned, "ingress")
    assert ingress.node_addrs == ("192.0.2.1", "192.0.2.2", "192.0.2.3")
    assert all(m.names == () for m in ingress.members)
    assert [(s.vip, s.names) for s in ingress.services] == [("10.0.0.2", ())]


def test_a_port_range_lists_its_targets_once(cluster: TrackedCluster) -> None:
    ports = [PortConfig(target_port=n, published_port=n, protocol="udp") for n in range(7000, 7200)]
    tasks = cluster.deploy(service("media", ports=ports), 2, "b")
    cluster.rounds.set_state(tasks[0], state=TaskState.RUNNING)
    cluster.open("c")
    cluster.rounds.set_state(tasks[1], state=TaskState.RUNNING)
    delta = cluster.deltas()["c"]
    assert wire.from_bytes(Assignments, wire.to_bytes(delta)) == delta
    (entry,) = cluster.tables["c"].ingress
    assert [entry.port, *entry.more_ports] == ports and len(entry.targets) == 2


def test_only_chosen_nodes_serve_ingress() -> None:
    cluster = TrackedCluster(spec=ClusterSpec(ingress_node_selector=("node.labels.edge==c",)))
    cluster.deploy(service("app", ports=[HTTP]), 1, "a")
    assert cluster.assignments_of("b").ingress == ()
    assert cluster.assignments_of("b").networks == ()
    assert len(cluster.assignments_of("c").ingress or ()) == 1
    assert [t.network.id for t in cluster.assignments_of("a").networks] == ["ingress"]


# ------------------------------------------------------------------------------------------------- deltas


def test_only_affected_nodes_get_a_delta(cluster: TrackedCluster) -> None:
    cluster.deploy(service("far", networks=["other"]), 1, "c")
    cluster.open("a", "b", "c")
    [task] = cluster.deploy(service("app", networks=["net"], container=WITH_DEPENDENCIES), 1, "a")
    deltas = cluster.deltas()
    assert list(deltas) == ["a"]
    assert not deltas["a"].complete
    assert [t.id for t in deltas["a"].tasks] == [task.id]
    assert [s.id for s in deltas["a"].secrets] == ["sec"]
    assert deltas["a"].ingress is None


def test_a_status_report_is_not_echoed_to_its_node(cluster: TrackedCluster) -> None:
    [task] = cluster.deploy(service("app", container=WITH_DEPENDENCIES), 1, "a")
    cluster.open("a", "b", "c")
    cluster.rounds.set_state(task, state=TaskState.STARTING)
    cluster.rounds.set_state(task, state=TaskState.RUNNING)
    assert cluster.deltas() == {}


def test_a_changed_desired_state_is_sent_to_the_node(cluster: TrackedCluster) -> None:
    [task] = cluster.deploy(service("app"), 1, "a")
    cluster.open("a", "b")
    cluster.rounds.update(task, lambda t: replace(t, desired_state=TaskState.SHUTDOWN))
    deltas = cluster.deltas()
    assert [t.desired_state for t in deltas["a"].tasks] == [TaskState.SHUTDOWN]
    assert list(deltas) == ["a"]


def test_the_dependencies_of_a_finished_task_are_removed_once(cluster: TrackedCluster) -> None:
    [task] = cluster.deploy(service("app", networks=["net"], container=WITH_DEPENDENCIES), 1, "a")
    cluster.open("a")
    cluster.rounds.set_state(task, state=TaskState.FAILED)
    [delta] = cluster.deltas().values()
    assert delta == Assignments(
        complete=False,
        removed_secrets=("sec",),
        removed_configs=("conf-id",),
        removed_volumes=("vol-id",),
        removed_networks=("net",),
    )
    cluster.rounds.delete(cluster.rounds.get(task))
    [delta] = cluster.deltas().values()
    assert delta == Assignments(complete=False, removed_tasks=(task.id,))


def test_a_changed_member_is_sent_as_a_delta_to_the_nodes_of_its_network(cluster: TrackedCluster) -> None:
    web = service("web", networks=["net", "other"])
    tasks = cluster.deploy(web, 3)
    assert {task.node_id for task in tasks} == {"a", "b", "c"}
    lone = cluster.deploy(service("lone", networks=["other"], created=2), 1, "a")
    cluster.open("a", "b", "c")
    cluster.rounds.set_state(lone[0], state=TaskState.RUNNING)
    deltas = cluster.deltas()
    assert sorted(deltas) == ["a", "b", "c"]
    changes = [delta.network_changes for delta in deltas.values()]
    assert all(len(found) == 1 and found[0].network_id == "other" for found in changes)
    assert [m.task_id for m in changes[0][0].members] == [lone[0].id]
    assert len({id(found[0]) for found in changes}) == 1, "the same object, to be encoded once"
    assert all((delta.tasks, delta.networks) == ((), ()) for delta in deltas.values())


def test_an_added_or_removed_service_is_sent_as_a_delta(cluster: TrackedCluster) -> None:
    cluster.deploy(service("web", networks=["net"]), 1, "a")
    cluster.open("a", "b")
    late = service("late", networks=["net"], created=2)
    cluster.rounds.put(late)
    [delta] = cluster.deltas().values()
    [change] = delta.network_changes
    assert [entry.name for entry in change.services] == ["late"]
    assert (change.members, change.node_addrs) == ((), None)
    cluster.rounds.delete(cluster.rounds.get(late))
    [delta] = cluster.deltas().values()
    assert delta.network_changes[0].removed_services == ("late",)
    assert [entry.name for entry in cluster.tables["a"].networks["net"].services] == ["web"]


def test_a_network_whose_settings_changed_is_sent_in_full(cluster: TrackedCluster) -> None:
    cluster.deploy(service("web", networks=["net"]), 1, "a")
    cluster.open("a")
    known = next(n for n in cluster.rounds.view.networks() if n.id == "net")
    cluster.rounds.put(replace(known, vni=known.vni + 100))
    [delta] = cluster.deltas().values()
    assert delta.network_changes == ()
    assert table(delta, "net").network.vni == known.vni + 100


def test_a_node_that_reconnects_gets_a_pending_change_only_once(cluster: TrackedCluster) -> None:
    [task] = cluster.deploy(service("web", networks=["net"]), 1, "a")
    cluster.open("a")
    cluster.rounds.set_state(task, state=TaskState.RUNNING)
    cluster.tables["a"].update(cluster.tracker.open(cluster.rounds.view, "a"))
    assert len(cluster.deltas()["a"].network_changes) == 1
    assert cluster.tables["a"].networks["net"].members[0].healthy
    assert cluster.deltas() == {}


def test_a_task_leaves_dns_and_ingress_before_it_is_stopped(cluster: TrackedCluster) -> None:
    """The message that tells the task to shut down already marks it as unhealthy."""
    web = service("web", networks=["net"], ports=[HTTP])
    first, second = cluster.deploy(web, 2)
    cluster.rounds.set_state(first, second, state=TaskState.RUNNING)
    cluster.open("a", "b", "c")
    cluster.rounds.update(first, lambda t: replace(t, desired_state=TaskState.SHUTDOWN))
    deltas = cluster.deltas()
    assert sorted(deltas) == ["a", "b", "c"]
    for delta in deltas.values():
        assert delta.ingress is None
        [change] = delta.ingress_changes
        assert len(change.ports[0].targets) == 1
    stopping = deltas[first.node_id]
    assert [t.id for t in stopping.tasks] == [first.id]
    members = {m.task_id: m.healthy for m in cluster.tables[first.node_id].networks["net"].members}
    assert members == {first.id: False, second.id: True}


def test_commits_between_two_collections_are_one_delta(cluster: TrackedCluster) -> None:
    cluster.open("a")
    [task] = cluster.deploy(service("app", networks=["net"]), 1, "a")
    cluster.rounds.set_state(task, state=TaskState.RUNNING)
    cluster.rounds.update(task, lambda t: replace(t, desired_state=TaskState.SHUTDOWN))
    [delta] = cluster.deltas().values()
    assert [t.desired_state for t in delta.tasks] == [TaskState.SHUTDOWN]
    cluster.rounds.delete(cluster.rounds.get(task))
    [task] = cluster.deploy(service("brief", networks=["net"], created=2), 1, "a")
    cluster.rounds.delete(cluster.rounds.get(task))
    [delta] = cluster.deltas().values()
    assert (delta.tasks, delta.removed_networks) == ((), ("net",))


def test_a_disconnected_node_gets_no_deltas_and_a_full_set_when_it_reconnects(
    cluster: TrackedCluster,
) -> None:
    [first] = cluster.deploy(service("first", networks=["net"]), 1, "a")
    cluster.open("a")
    cluster.tracker.close("a")
    [task] = cluster.deploy(service("app", networks=["net"], created=2), 1, "a")
    assert cluster.deltas() == {}
    assigned = cluster.tracker.open(cluster.rounds.view, "a")
    assert assigned.complete
    assert [t.id for t in assigned.tasks] == [task.id, first.id]


def test_a_changed_vxlan_endpoint_is_sent_to_the_nodes_peers(cluster: TrackedCluster) -> None:
    cluster.deploy(service("web", networks=["net"]), 2)
    cluster.open("a", "b", "c")
    cluster.rounds.put(node("b", data_path_addr="198.51.100.7", labels={"edge": "b"}))
    deltas = cluster.deltas()
    assert sorted(deltas) == ["a", "b"]
    assert "198.51.100.7" in {m.node_addr for m in cluster.tables["a"].networks["net"].members}


def test_the_tasks_of_a_down_node_get_no_traffic_until_it_returns(cluster: TrackedCluster) -> None:
    owner = service("web", networks=["net"], ports=[HTTP])
    here, there = cluster.deploy(owner, 2)
    cluster.rounds.set_state(here, there, state=TaskState.RUNNING)
    cluster.open(here.node_id)
    remote = cluster.rounds.view.get(Node, there.node_id)
    assert remote is not None and here.node_id != there.node_id
    up, silent, gone = (True, False), (False, False), (False, True)
    for state, answers, expected in (
        (NodeState.DOWN, True, silent),  # only the agent is down: existing connections stay open
        (NodeState.DOWN, False, gone),
        (NodeState.READY, False, up),
    ):
        reached = expected == up
        cluster.rounds.put(replace(remote, status=replace(remote.status, state=state, answers=answers)))
        cluster.deltas()
        held = cluster.tables[here.node_id]
        found = {m.task_id: m for m in held.networks["net"].members}
        assert (found[there.id].healthy, found[there.id].lost) == expected
        assert found[here.id].healthy
        assert len(held.ingress[0].targets) == 1 + reached


def test_a_node_that_joins_is_known_on_the_ingress_network(cluster: TrackedCluster) -> None:
    cluster.deploy(service("web", ports=[HTTP]), 1, "a")
    cluster.open("a", "b")
    cluster.rounds.put(node("d", data_path_addr="192.0.2.9"))
    assert list(cluster.deltas()) == ["a", "b"]
    assert {id: tables.networks["ingress"].node_addrs[-1] for id, tables in cluster.tables.items()} == {
        "a": "192.0.2.9",
        "b": "192.0.2.9",
    }


def test_changing_the_ingress_nodes_updates_their_tables(cluster: TrackedCluster) -> None:
    cluster.deploy(service("web", ports=[HTTP]), 1, "a")
    cluster.open("a", "b", "c")
    chosen = ClusterSpec(ingress_node_selector=("node.labels.edge==b",))
    cluster.rounds.put(Cluster(id="c", spec=chosen))
    deltas = cluster.deltas()
    assert (deltas["a"].ingress, deltas["a"].removed_networks) == ((), ())
    assert (deltas["c"].ingress, deltas["c"].removed_networks) == ((), ("ingress",))
    assert "b" not in deltas


def test_changed_labels_of_a_secret_are_sent_to_the_nodes_that_have_it(cluster: TrackedCluster) -> None:
    cluster.deploy(service("app", container=WITH_DEPENDENCIES), 1, "a")
    cluster.open("a", "b")
    cluster.rounds.put(Secret(id="sec", spec=SecretSpec(name="sec", data=b"s3cret", labels={"x": "y"})))
    deltas = cluster.deltas()
    assert list(deltas) == ["a"]
    assert [s.id for s in deltas["a"].secrets] == ["sec"]


def test_after_a_state_reload_nodes_get_only_the_difference(cluster: TrackedCluster) -> None:
    kept, gone = cluster.deploy(service("app", networks=["net"], container=WITH_DEPENDENCIES), 2, "a")
    cluster.open("a", "b")
    objects = [
        cluster.rounds.view.cluster,
        *cluster.rounds.view.nodes(),
        *cluster.rounds.view.services(),
        *(task for task in cluster.rounds.view.tasks() if task.id != gone.id),
        *cluster.rounds.view.networks(),
        *cluster.rounds.view.volumes(),
        *cluster.rounds.view.secrets(),
        *cluster.rounds.view.configs(),
    ]
    cluster.rounds.state.load([obj for obj in objects if obj is not None], 99)
    deltas = cluster.deltas()
    assert list(deltas) == ["a"]
    assert (deltas["a"].complete, deltas["a"].removed_tasks, deltas["a"].tasks) == (False, (gone.id,), ())
    assert [m.task_id for m in cluster.tables["a"].networks["net"].members] == [kept.id]


def test_the_nodes_of_an_encrypted_network_get_each_others_keys(cluster: TrackedCluster) -> None:
    encrypted = Driver(name="overlay", options={"encrypted": "true"})
    known = next(n for n in cluster.rounds.view.networks() if n.id == "net")
    cluster.rounds.put(replace(known, spec=replace(known.spec, driver=encrypted)))

    def new_key(node_id: str, key: str) -> None:
        node = next(n for n in cluster.rounds.view.nodes() if n.id == node_id)
        cluster.rounds.put(replace(node, description=replace(node.description, wireguard_key=key)))

    for id in "abc":
        new_key(id, f"{id}1")
    web = service("web", networks=["net", "other"])
    [first] = cluster.deploy(web, 1, "a")
    cluster.open("a", "b", "c")
    cluster.rounds.put(*tasks_of(web, 1, first=2, state=TaskState.NEW, node_id="b"))
    cluster.deltas()

    def keys(node_id: str, net: str = "net") -> dict[str, str]:
        return {end.node_addr: end.key for end in cluster.tables[node_id].networks[net].tunnel_ends}

    assert keys("a") == keys("b") == {"192.0.2.1": "a1", "192.0.2.2": "b1"}
    assert keys("a", "other") == {} and cluster.tables["c"].networks == {}
    new_key("b", "b2")
    deltas = cluster.deltas()
    assert sorted(deltas) == ["a", "b"] and deltas["a"].networks == ()
    assert keys("a") == keys("b") == {"192.0.2.1": "a1", "192.0.2.2": "b2"}
    cluster.rounds.set_state(first, state=TaskState.FAILED)
    cluster.deltas()
    assert keys("b") == {"192.0.2.2": "b2"}


@pytest.mark.parametrize("ipam", [(), (IpamPool(subnet="fd00:7::/64"),)], ids=["chosen", "asked for"])
def test_members_and_services_have_an_ipv4_and_an_ipv6_address(
    cluster: TrackedCluster, ipam: tuple[IpamPool, ...]
) -> None:
    cluster.rounds.put(network("dual", created=3, enable_ipv6=True, ipam=ipam))
    owner = service("web", networks=["dual", "net"])
    [task] = cluster.deploy(owner, 1, "a")
    assigned = cluster.assignments_of("a")
    [entry], found = table(assigned, "dual").services, member(assigned, "dual", task)
    addresses = [ipaddress.ip_address(a) for a in (entry.vip, found.address, entry.vip6, found.address6)]
    assert [address.version for address in addresses] == [4, 4, 6, 6]
    assert len(set(addresses)) == 4
    subnets = [ipaddress.ip_network(pool.subnet) for pool in table(assigned, "dual").network.pools]
    assert all(any(address in subnet for subnet in subnets) for address in addresses)
    assert (table(assigned, "net").services[0].vip6, member(assigned, "net", task).address6) == ("", "")
