"""A restore prefers a surviving machine's data to a backup, and names everything that it could not bring back."""

import asyncio
import socket
import ssl
import threading
import time
from contextlib import suppress
from dataclasses import replace

import pytest

from cli.backups import restore_output
from cli.machine import rejoining
from manager.data.replicas.replication import backups_due
from manager.data.transfers.transfer import list_request
from manager.keys.sealer import Sealer
from manager.mounts.backup_series import withholds_state
from manager.startup.bootstrap import disconnected
from manager.store.backup import Backup
from node_admin.backups import journal, new_machine, recovery, services, survivors
from node_admin.backups.images import RestoredImages
from node_admin.backups.survivors import Declared, Survey
from pyswarm.client import Client
from pyswarm.diagnosis import explanations
from pyswarm.errors import Conflict, Invalid, PermissionDenied
from pyswarm.host import nodeconfig
from pyswarm.host.nodeconfig import NodeConfig
from pyswarm.objects import (
    Cluster,
    ManagerStatus,
    Node,
    NodeAddresses,
    NodeDescription,
    NodeState,
    NodeStatus,
    RootCA,
    Secret,
    Service,
    Volume,
    VolumeCopy,
)
from pyswarm.restic.repository import Repository
from pyswarm.rules.tasks.up_to_date import Known
from pyswarm.specs import (
    BackupSpec,
    ClusterSpec,
    DataBackupSpec,
    Mount,
    SecretSpec,
    ServiceSpec,
    VolumeSpec,
    with_container,
)
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason
from pyswarm.status.wording import advice
from pyswarm.transport import pki
from tests.golden.stage import Stage
from tests.unit.cli_manager import NODE, CliManager


def _node(name, addr="", **fields):
    return Node(id=name, description=NodeDescription(hostname=name), status=NodeStatus(addr=addr), **fields)


def _volume(name, home, **copies):
    replicas = tuple(VolumeCopy(node_id=node, at=at) for node, at in copies.items())
    return Volume(id=name, spec=VolumeSpec(name=name), node_id=home, copies=replicas)


@pytest.fixture
def manager(tmp_path):
    """A TLS server on loopback. Yields its address and its root CA."""
    root, key = pki.create_root(time.time()), pki.new_key()
    cert = pki.sign(root, pki.create_request(key), pki.Subject("m1", "manager", "c", ()), time.time())
    (tmp_path / "server.pem").write_bytes(cert + key)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "server.pem")

    def serve():
        with suppress(OSError):
            while True:
                with listener.accept()[0] as connection, suppress(OSError):
                    context.wrap_socket(connection, server_side=True).close()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        thread = threading.Thread(target=serve)
        thread.start()
        yield f"127.0.0.1:{listener.getsockname()[1]}", root.cert.decode()
        listener.shutdown(socket.SHUT_RDWR)
        thread.join()


@pytest.mark.parametrize(
    ("lost", "alive", "expected"),
    [
        ((), (), {"up", "nat"}),
        (("all",), (), set()),
        (("nat",), ("off",), {"up", "off"}),
        (("all",), ("off",), {"off"}),
        (("up",), ("all",), {"off", "nat", "here"}),
    ],
)
async def test_a_node_survives_if_it_answers_or_cannot_be_probed(monkeypatch, lost, alive, expected):
    async def responding(hosts, port):
        return {"192.0.2.1", "127.0.0.1"} & set(hosts) if port == survivors.SSH_PORT else set()

    monkeypatch.setattr(survivors, "responding_hosts", responding)
    monkeypatch.setattr(survivors.addresses, "is_local", lambda address: address == "127.0.0.1")
    nodes = [_node("up", "192.0.2.1"), _node("off", "192.0.2.2"), _node("here", "127.0.0.1")]
    nodes.append(_node("nat", "192.0.2.3", addresses=NodeAddresses(translated=True)))
    survey = await survivors.survey([Cluster(id="c"), *nodes], lost, alive)
    assert {node.id for node in survey.survivors} == expected


@pytest.mark.parametrize(("lost", "alive"), [(["w9"], []), (["w1"], ["w1"]), (["all"], ["all"])])
def test_unknown_and_contradicting_nodes_are_refused(lost, alive):
    with pytest.raises(Invalid):
        survivors.declare([_node("w1")], lost, alive)


@pytest.mark.parametrize(
    ("managers", "own_ca", "runs"), [(1, True, True), (1, False, False), (2, True, False)]
)
async def test_the_original_runs_if_most_managers_prove_it(manager, managers, own_ca, runs):
    address, root = manager
    cluster = Cluster(
        id="c", root_ca=RootCA(cert=root if own_ca else pki.create_root(time.time()).cert.decode())
    )
    nodes = [_node(f"m{n}", manager_status=ManagerStatus(addr=address)) for n in range(managers)]
    survey = await survivors.survey([cluster, *nodes], ["all"], ["m0"])
    assert (survey.original_runs, len(survey.survivors)) == (runs, 0 if runs else 1)


def test_a_worker_rejoins_only_its_own_cluster_and_only_if_it_has_no_manager(manager, tmp_path):
    address, root = manager
    config = NodeConfig(node_id="w1", cluster_id="c", state_dir=str(tmp_path), run_dir=str(tmp_path))
    config.certs.mkdir()
    (config.certs / "ca.pem").write_bytes(pki.create_root(time.time()).cert)
    with pytest.raises(PermissionDenied, match="another cluster"):
        rejoining.check(config, address, force=True)
    (config.certs / "ca.pem").write_text(root)
    assert rejoining.check(config, address, force=False) == address
    config.session_file.write_text("old:2378\n")
    with pytest.raises(Conflict, match="still connected to its manager at old:2378"):
        rejoining.check(config, address, force=False)
    assert rejoining.check(config, address, force=True) == address


def test_data_on_a_machine_wins_over_a_backup():
    local = Node(id="new", description=NodeDescription(inherited_volumes={"mine": "old"}))
    groups = [
        [_volume("rows", "w1", w2=9)],
        [_volume("replicated", "m1", w1=1, w2=2, m2=3)],
        [_volume("half", "m1", w1=1), _volume("other", "m1")],
        [_volume("mine", "new")],
    ]
    survey = Survey(survivors=[_node("w1", "192.0.2.1"), _node("w2")])
    plan = recovery.plan(groups, local, survey, {}, ())
    assert {node: [v.id for v in held] for node, held in plan.held.items()} == {
        "w1": ["rows"],
        "w2": ["replicated"],
    }
    assert (list(plan.needed), plan.local) == (["half", "other"], ["mine"])
    manager = _node("new", manager_status=ManagerStatus(api="new:2378"))
    text = "\n".join(restore_output.survivor_lines(plan, survey, manager, {"w2"}))
    assert "Node w2 has reconnected" in text and "run on w2" not in text
    assert "run on w1: pyswarm rejoin new:2378" in text
    assert "pyswarm volume update --node w2 --accept home-may-still-write replicated" in text

    plan = recovery.plan(groups, local, Survey(declared=Declared(lost=frozenset({"old"}))), {}, ())
    assert (len(plan.needed), plan.held, plan.local) == (5, {}, [])


def _restored(stage):
    """Leave the stage as a restore on the node `new` does."""
    for node in list(stage.view.nodes()):
        stage._put(disconnected(node, stage.now))
    stage.do("node new")
    stage.do("tick 10s")
    view = stage.view
    known = Known(nodes={n.id: n for n in view.nodes()}, services={s.id: s for s in view.services()})
    tasks = [task for service in view.services() for task in view.tasks_of_service(service.id)]
    return explanations.Snapshot(known=known, tasks=tasks, now=stage.now, volumes=list(view.volumes()))


def test_a_restored_cluster_asks_no_old_node_for_a_backup():
    stage = Stage("node m1")
    volume = _volume("rows", "m1")
    stage._put(replace(volume, spec=replace(volume.spec, backup=BackupSpec(to="/b", secret="s", every=60))))
    assert backups_due(stage.view, stage.now)[0]
    cluster = _restored(stage)
    assert not backups_due(stage.view, stage.now)[0]
    advice = explanations.node(cluster.known.nodes["m1"], cluster).todo[0]
    assert "If the original cluster is lost, run `pyswarm rejoin MANAGER` on m1" in advice


def test_only_a_lost_volume_that_a_service_needs_is_said_to_delay_it():
    stage = Stage("node m1")
    stage.do("create db image=a:1")
    db = stage._service("db")
    stage._put(replace(db, spec=with_container(db.spec, mounts=(Mount(source="rows", target="/rows"),))))
    for name in ("rows", "spare"):
        stage._put(_volume(name, "m1"))
    cluster = _restored(stage)
    plan = recovery.VolumeRecovery(lost=dict.fromkeys(("rows", "spare"), "it has no backup"))
    rows, spare = restore_output.lost_lines(plan, cluster.known.nodes["new"], cluster)
    assert "Its services wait; `pyswarm volume update --node new --accept volume-starts-empty" in rows
    assert spare == "volume spare: it has no backup. No service uses it"


@pytest.mark.parametrize(
    ("line", "volumes", "images", "error"),
    [
        ("tick 1s", {}, {}, None),
        ("volume cache per_node=true", {}, {}, None),
        ("tick 1s", {"lost": {"rows": "it has no backup"}}, {}, "incomplete"),
        ("tick 1s", {"held": {"m1": [_volume("rows", "m1")]}}, {}, "yet to reconnect"),
        (
            'create mail image=b:1 mode=job cron="0 3 * * *" restart.condition=none',
            {},
            {"b:1": "it is lost"},
            "incomplete",
        ),
        ("create big image=a:1 constraint=node.id==m1", {}, {}, "incomplete"),
        ("freeze", {}, {}, "these services do not: web"),
    ],
)
def test_a_restore_fails_unless_everything_is_back(line, volumes, images, error):
    stage = Stage("node m1", "create web image=a:1", line)
    status = _restored(stage)
    report = new_machine.Report(
        cluster=stage.view.cluster,
        local=status.known.nodes["new"],
        status=status,
        skipped=(),
        survey=Survey(),
        volumes=recovery.VolumeRecovery(**volumes),
        images=RestoredImages((), images),
        took_over=True,
        file_error=None,
    )
    result = restore_output.conclude(report)
    assert error in str(result.error) if error else result.error is None


def test_a_restored_volume_on_a_node_that_fails_a_constraint_needs_no_other_node():
    unmet = reason(Code.CONSTRAINT_UNMET, constraint="node.labels.db==1")
    waiting = reason(Code.WAITING_FOR_VOLUME_NODE, unmet, node="new", volume="rows")
    assert "change the constraint or the labels of new" in advice(waiting, name="db")


def test_a_volume_that_opted_out_says_how_to_reach_its_earlier_backups(tmp_path):
    volume = Volume(id="rows", spec=VolumeSpec(name="rows", labels={"pyswarm.backup": "false"}), node_id=NODE)
    remedy = "remove that to make backups or to use earlier ones"
    with CliManager(tmp_path, objects=[Cluster(id="c"), volume]) as swarm:
        assert remedy in swarm("volume", "restore", "rows", code=1).stderr
        with pytest.raises(Invalid, match=remedy):
            swarm.objects(lambda view: list_request(view, volume, bytes))


def test_services_that_need_a_lost_node_are_listed_and_not_awaited():
    stage = Stage(
        "node m1 labels=disk:ssd",
        "create web image=a:1",
        "create db image=a:1 constraint=node.labels.disk==ssd",
    )
    web = stage._service("web").spec
    container = replace(
        web.task.container, mounts=(Mount(type="bind", source="/srv/files", target="/files"),)
    )
    stage.do("create files image=a:1")
    files = stage._service("files")
    spec = replace(files.spec, task=replace(web.task, container=container))
    cluster = _restored(stage)
    assert services.patience(cluster, ()) == services.SETTLE
    assert services.status_lines(cluster)[0] == "2 of 3 services are running."

    cluster.known.services[files.id] = replace(files, spec=spec, path_nodes={"/srv/files": "m1"})
    local, old = cluster.known.nodes["new"], cluster.known.nodes["m1"]
    pinned, directory, tied = services.problems(cluster, local, [], {})
    assert pinned.endswith("pyswarm node update --label-add disk=ssd new")
    assert directory.startswith("directory /srv/files of files")
    assert tied.endswith("pyswarm service update --constraint-add node.id==new files")
    assert list(services.problems(cluster, local, [old], {})) == []

    settings = Mount(type="bind", source="/etc/site.conf", target="/site.conf", read_only=True)
    db = stage._service("db")
    task = replace(db.spec.task, container=replace(container, mounts=(settings,)))
    cluster.known.services[db.id] = replace(db, spec=replace(db.spec, task=task))
    assert "/etc/site.conf of db" in next(services.problems(cluster, local, [], {}))


@pytest.mark.parametrize(
    ("to", "given", "changed"),
    [
        ("/old/", "# mine\nRESTIC_PASSWORD=1", False),
        ("/new", "RESTIC_PASSWORD=1\nAWS_ACCESS_KEY_ID=2\n", True),
    ],
)
def test_the_cluster_continues_with_the_destination_that_it_came_from(tmp_path, to, given, changed):
    sealer, settings = Sealer.create(tmp_path / "key"), BackupSpec(to="/old", secret="restic")
    secret = Secret(id="s" * 25, spec=SecretSpec(name="restic", data=sealer.seal(b"RESTIC_PASSWORD=1\n")))
    objects = (Cluster(id="c" * 25, spec=ClusterSpec(backup=settings)), secret, _node(NODE))
    state = Backup(0, 1, objects, sealer.keys)

    async def use():
        async with Client.local(tmp_path / "pyswarm.sock") as client:
            await recovery.use_destination(client, Repository(to=to, secret=given), state, print)

    with CliManager(tmp_path, objects=objects) as swarm:
        asyncio.run(use())
        asyncio.run(use())  # as a repeated restore does
        used = swarm.objects(lambda view: view.settings.backup)
        if changed:
            assert used.to == to
            assert swarm.objects(lambda view: view.by_name(Secret, used.secret)).spec.data == given.encode()
        else:
            assert used == settings


def test_a_failed_backup_names_each_volume_of_the_group(tmp_path, monkeypatch):
    monkeypatch.setattr(
        "pyswarm.operations.backups.on_request.pending_images", lambda *_: ()
    )  # no image worker runs
    spec = ClusterSpec(backup=BackupSpec(to="/b", secret="s"), data_backup=DataBackupSpec())
    mounts = tuple(Mount(source=name, target=f"/{name}") for name in ("rows", "wal"))
    db = Service(id="db", spec=with_container(ServiceSpec(name="db"), mounts=mounts))
    objects = [Cluster(id="c", spec=spec), db, _volume("rows", "gone"), _volume("wal", "gone")]
    with CliManager(tmp_path, objects=objects) as swarm:
        assert "has its data. The same applies to wal" in swarm("backup", "--now", code=1).stderr


def test_a_repeated_restore_leaves_restored_and_used_volumes_alone():
    local = Node(id="new", description=NodeDescription(inherited_volumes={"used": "old", "unused": "old"}))
    groups = [[_volume(name, "new")] for name in ("arrived", "used", "unused")] + [[_volume("asked", "m1")]]
    requested = dict.fromkeys(("arrived", "used", "unused", "asked"), 7.0)
    survey = Survey(declared=Declared(lost=frozenset({"old"})))
    plan = recovery.plan(groups, local, survey, requested, {"used"})
    assert (plan.restored, list(plan.needed)) == ({"arrived": 7.0, "used": 7.0}, ["unused", "asked"])


def test_a_silent_node_that_has_connected_since_is_a_survivor():
    down = NodeStatus(state=NodeState.DOWN, since=1.0)
    saved = [_node("lost"), _node("back"), _node("flapped"), replace(_node("long lost"), status=down)]
    nodes = [disconnected(node, 5.0) for node in saved]
    nodes[1] = replace(nodes[1], status=NodeStatus(state=NodeState.READY, since=6.0))
    nodes[2] = replace(nodes[2], status=replace(down, since=7.0))
    survey = survivors.with_returned(Survey(silent=saved), saved, nodes)
    assert [node.id for node in survey.survivors] == ["back", "flapped"]


@pytest.mark.parametrize(
    ("recorded", "force", "repeated"),
    [
        ({}, True, True),
        ({"source": "/moved"}, False, True),
        ({"source": "/other"}, True, False),
        ({"node_id": "earlier"}, False, False),
        ({"finished": True}, False, True),
        ({"finished": True}, True, False),
        ({"finished": True, "at_text": "1h"}, False, False),
    ],
)
def test_the_journal_tells_a_repeated_restore_from_one_in_place(tmp_path, recorded, force, repeated):
    config = NodeConfig(node_id="new", cluster_id="c", state_dir=str(tmp_path), run_dir=str(tmp_path))
    nodeconfig.save(config)
    journal.Journal(**{"source": "/b", "node_id": "new", "at": 1, "at_text": "36h", **recorded}).save(
        tmp_path
    )
    request = new_machine.Restore(source=Repository(to="/b/", secret=""), at=2, at_text="36h")
    assert new_machine.is_repeated(config, request, force=force) == repeated


def test_an_unrestored_service_waits_and_says_why():
    stage = Stage("node m1")
    for name in ("web", "db"):
        stage.do(f"create {name} image=a:1")
    stage._put(replace(stage.view.cluster or Cluster(id="c"), unrestored_services=(stage._service("db").id,)))
    running, waiting, _ = services.status_lines(_restored(stage))
    assert running == "1 of 2 services are running." and "waiting for `pyswarm restore`" in waiting


@pytest.mark.parametrize(
    ("series", "restoring", "held", "withheld"),
    [
        ("c/x", True, (), True),
        ("c/x", False, ("db",), True),
        ("c+x", False, ("db",), False),
        ("c/x", False, (), False),
    ],
)
def test_an_incomplete_copy_keeps_its_state_from_the_destination(series, restoring, held, withheld):
    cluster = Cluster(id="c", backup_series=series, restoring=restoring, unrestored_services=held)
    assert withholds_state(cluster) == withheld
