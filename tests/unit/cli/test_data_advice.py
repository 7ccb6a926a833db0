"""Advice about data works as printed: each test runs a step from a command's JSON, in the situation that gave it."""

import shlex
import time
from dataclasses import replace

import pytest

from cli.backups import restore_output
from manager.startup.bootstrap import disconnected
from node_admin.backups import recovery, services
from pyswarm.errors import Unconfirmed
from pyswarm.next_steps import steps_of
from pyswarm.objects import (
    Cluster,
    DatabaseFiles,
    Node,
    NodeDescription,
    NodeState,
    NodeStatus,
    Volume,
    VolumeBackups,
    VolumeCopy,
)
from pyswarm.objects.volume_operations import Copy, Restore
from pyswarm.rules.volumes.kept_data import kept_labels
from pyswarm.specs import BackupSpec, VolumeSpec
from tests.unit import restore_points
from tests.unit.answers import ask
from tests.unit.cli_manager import NODE, CliManager
from tests.unit.restore_points import list_restored, read_image, release, restore, run, write_shop
from tests.unit.service_data import image, report_content
from tests.unit.stack_releases import pinned, service, specs, write

HOME, OTHER = (
    Node(id=id, description=NodeDescription(hostname=name), status=NodeStatus(state=NodeState.READY))
    for id, name in (("h" * 25, "home"), (NODE, "other"))
)
ROWS = Volume(id="v" * 25, spec=VolumeSpec(name="rows"), node_id=HOME.id, stored_on=HOME.id)


@pytest.fixture
def nodes(tmp_path):
    with CliManager(tmp_path, objects=[Cluster(id="c"), HOME, OTHER, ROWS]) as manager:
        manager.played.answers["volume.copies"] = []
        run(manager, "service create -d --no-resolve-image --name db --mount src=rows,dst=/rows db:1")
        yield manager


def find_step(answer, start):
    """Return the words after `pyswarm` of the first step that begins so, and whether it needs a person."""
    steps = [step for step in answer["next"] if " ".join(step["command"][1:]).startswith(start)]
    assert steps, answer
    return steps[0]["command"][1:], steps[0]["needs_person"]


def follow(swarm, answer, start):
    return swarm(*find_step(answer, start)[0])


def read_volume(swarm, name="rows"):
    return swarm.objects(lambda view: view.by_name(Volume, name))


def lose_home(swarm):
    swarm.note(HOME, status=disconnected(HOME, time.time()).status)


def test_a_volume_that_a_cluster_restore_lacks_starts_empty(nodes):
    lose_home(nodes)
    cluster = restore_points.ask(nodes, lambda client: services.snapshot(client, time.time()))
    lines = restore_output.lost_lines(recovery.VolumeRecovery(lost={"rows": "no backup"}), OTHER, cluster)
    (command,) = steps_of(*lines)
    nodes(*shlex.split(command)[1:])
    assert read_volume(nodes).node_id == OTHER.id


@pytest.mark.parametrize("is_outdated", [False, True])
def test_a_volume_on_a_lost_node_starts_from_the_replica_that_why_names(nodes, is_outdated):
    replicas = (VolumeCopy(node_id=OTHER.id, at=time.time() - 9000, is_stale=True),)
    place = {"replaced_copies" if is_outdated else "copies": replicas}
    nodes.note(ROWS, spec=replace(ROWS.spec, copies=2, failover=30.0), **place)
    lose_home(nodes)
    words, needs_person = find_step(ask(nodes, "why rows"), "volume update")
    assert needs_person
    nodes(*words)
    assert read_volume(nodes).node_id == OTHER.id


def test_a_refused_empty_start_leads_to_the_backup(nodes, tmp_path):
    (tmp_path / "key").write_text("RESTIC_PASSWORD=1")
    nodes("secret", "create", "key", str(tmp_path / "key"))
    spec = replace(ROWS.spec, backup=BackupSpec(to="/b", secret="key"))
    nodes.note(ROWS, spec=spec, backups=VolumeBackups(series="s", at=10.0, snapshot="a" * 64))
    nodes.played.answers["volume.backups"] = [
        {"id": "a" * 64, "time": 10, "series": "s", "checksum": "", "provisional": False}
    ]
    lose_home(nodes)
    with pytest.raises(Unconfirmed) as refusal:  # `volume update` is Docker's, and has no JSON
        restore_points.ask(nodes, lambda client: client.bind(read_volume(nodes), "other"))
    (command,) = steps_of(refusal.value)
    nodes(*shlex.split(command)[1:], "--detach")
    assert isinstance(read_volume(nodes).operation, Restore)


def test_a_volume_restore_is_undone(nodes):
    nodes.note(ROWS, replaced_copies=(VolumeCopy(node_id=OTHER.id, at=5, was_home=True),))
    (point,) = ask(nodes, "volume backups rows")["items"]
    answer = ask(nodes, f"volume restore --snapshot {point['ID']} rows")
    assert (answer["node_id"], answer["restore_point"][:8]) == (OTHER.id, point["ID"])
    assert answer["previous"][0]["restore_point"][:8] in find_step(answer, "volume restore")[0]
    follow(nodes, answer, "volume restore")
    assert read_volume(nodes).node_id == HOME.id


def test_a_purge_waits_for_a_person_who_deletes_only_what_was_listed(nodes):
    def keep(letter):
        spec = VolumeSpec(name=f"rows.kept-{letter}", labels=kept_labels("rows", "replaced"))
        nodes._call(lambda tx: tx.put(Volume(id=letter * 25, spec=spec, node_id=HOME.id, kept_at=5)))

    keep("a")
    answer = ask(nodes, "volume purge --all")
    assert answer["outcome"] == "needs-person" and read_volume(nodes, "rows.kept-a")
    keep("b")
    words, needs_person = find_step(answer, "volume purge")
    assert needs_person
    assert ask(nodes, " ".join(words))["purged"] == [{"volume": "rows", "restore_point": "a" * 25}]
    assert read_volume(nodes, "rows.kept-b")


@pytest.mark.parametrize("line", ["database dump db", "volume extract rows file -", "backup --encrypt file"])
def test_json_mixes_with_no_data_and_no_question(nodes, line):
    assert ask(nodes, line)["outcome"] == "usage"


def test_a_removed_stack_comes_back(restorable_shop):
    answer = ask(restorable_shop, "stack rm shop")
    assert not specs(restorable_shop)
    follow(restorable_shop, answer, "stack restore")
    assert read_image(restorable_shop) == pinned(1)


def test_a_stack_restore_is_undone(restorable_shop, project, monkeypatch):
    shop = restorable_shop
    release(shop, project)
    with monkeypatch.context() as patch:
        patch.setattr(restore_points, "run", ask)
        answer = restore(shop, "stack restore shop")
    assert (read_image(shop), "shop_data" in list_restored(shop)) == (pinned(1), True)
    restore(shop, " ".join(find_step(answer, "stack restore")[0]))
    assert read_image(shop) == pinned(2)


def test_a_deploy_that_would_leave_a_volume_behind_is_prepared(restorable_shop, project):
    shop = restorable_shop
    report_content(shop, "shop_web", "/uploads")
    write_shop(project, 2, files="media")
    answer = ask(shop, "deploy -d")
    assert [risk["name"] for risk in answer["risks"] if risk["refuses"]] == ["data-left-in-volume"]
    follow(shop, answer, "service rm")
    shop.wait_for(lambda view: view.service_named("shop_web") is None or None)
    follow(shop, answer, "volume create")
    shop(*find_step(answer, "volume copy")[0], "--detach")
    assert read_volume(shop, "shop_media").operation == Copy("shop_uploads")


@pytest.mark.parametrize(
    ("name", "engine", "variable", "statement"),
    [
        ("redis:7", "redis", "REDIS_PASSWORD", None),
        ("mongo:7", "mongodb", "MONGO_INITDB_ROOT_PASSWORD", "db.changeUserPassword()"),
    ],
)
def test_a_new_password_gets_advice_that_fits_the_engine(swarm, project, name, engine, variable, statement):
    def deploy(password):
        db = service(image=image(name), volumes=["data:/data/db"], environment={variable: password})
        write(project, {"db": db}, name="shop", volumes={"data": {}})
        return ask(swarm, "deploy --timeout 10s")

    deploy("first")
    report_content(swarm, "shop_db", "/data/db", DatabaseFiles(engine=engine))
    answer = deploy("second")
    assert "ALTER USER" not in answer["message"]
    assert statement in answer["message"] if statement else answer["outcome"] == "succeeded"
