"""A volume cannot lose its backup secret, or be moved to a node that cannot run its service."""

from dataclasses import replace

import pytest

from manager.core.state import State
from manager.data.requests.changes import bind_volume, move_volume
from manager.data.transfers.transfer import backup_of
from manager.mounts.volume_generations import kept_volume
from manager.secrets.backup_secrets import backup_secret
from manager.services.desired import create_service
from pyswarm.client import Client
from pyswarm.errors import Conflict, Invalid
from pyswarm.host.nodeconfig import NodeConfig
from pyswarm.objects import Meta, Secret, Volume, VolumeMove
from pyswarm.operations.volumes.copies import arrived
from pyswarm.plumbing.clock import SeededIds
from pyswarm.specs import STACK_LABEL, VERSION_OF_LABEL, BackupSpec, SecretSpec, VolumeSpec
from tests.golden.stage import Stage
from tests.unit.cli_manager import CliManager


@pytest.mark.parametrize("setting", ["bk", "s_bk"])
def test_backups_use_the_newest_version_of_their_own_stacks_secret(setting):
    spec = VolumeSpec(name="data", labels={STACK_LABEL: "s"}, backup=BackupSpec(to="/b", secret=setting))
    state = State(SeededIds(1))
    versions = [
        Secret(
            id=id,
            meta=Meta(created_at=at),
            spec=SecretSpec(name=id, labels={STACK_LABEL: stack, VERSION_OF_LABEL: "s_bk"}),
        )
        for at, (id, stack) in enumerate((("s_bk", "s"), ("s_bk-2", "s"), ("foreign", "other")))
    ]
    state.load(versions, 1)
    assert backup_secret(state.view, Volume(id="v", spec=spec)).id == "s_bk-2"


async def test_the_backup_secret_cannot_be_removed_and_a_move_to_an_unsuitable_node_is_refused(tmp_path):
    stage = Stage(
        "node n1 n2",
        "label n1 disk=ssd",
        "create db image=a:1 volume=data constraint=node.labels.disk==ssd",
    )
    view = stage.view
    (volume,) = view.volumes()
    volume = replace(volume, spec=replace(volume.spec, backup=BackupSpec(to="/b", secret="bk")))
    found = [
        *view.nodes(),
        *view.services(),
        *view.tasks(),
        volume,
        Secret(id="s", spec=SecretSpec(name="bk")),
    ]
    with CliManager(tmp_path, objects=[replace(each, meta=Meta()) for each in found]):
        async with Client.local(
            NodeConfig(node_id="n", cluster_id="c", run_dir=str(tmp_path)).socket
        ) as client:
            with pytest.raises(Conflict, match="in use by the backups"):
                await client.remove("secret", "bk")
            data = await client.get(Volume, "data")
            with pytest.raises(Invalid, match="no backup specified"):
                await client.restore(data, "", "n2")
            with pytest.raises(Conflict, match="another change to the volume interrupted it"):
                await arrived(client, replace(data, move=VolumeMove(to="n2", group="v", snapshot="latest")))
            with pytest.raises(Conflict, match="db could not run on that node"):
                await client.move(await client.get(Volume, "data"), "n2")


def test_a_volume_does_not_move_to_a_node_without_room_for_its_service():
    stage = Stage("node n1 memory=4", "node n2 memory=1", "create db image=a:1 volume=data memory=3")
    (volume,) = stage.view.volumes()
    with pytest.raises(Conflict, match="insufficient memory"):
        stage._change(lambda tx: move_volume(tx, volume, "n2"))
    with pytest.raises(Conflict, match="insufficient memory"):
        stage.do("restore data n2")


def _one_database(*more):
    stage = Stage("node n1", "create db image=a:1 volume=data", "node n2", *more)
    return stage, lambda tx: move_volume(tx, tx.view.by_name(Volume, "data"), "n2")


def test_a_sidecar_that_mounts_the_volume_moves_with_it():
    stage, move = _one_database()
    db = stage.view.service_named("db").spec
    task = replace(db.task, container=replace(db.task.container, network_mode="service:db"))
    stage._change(lambda tx: create_service(tx, replace(db, name="side", task=task)))
    stage.tick(5)
    stage._change(move)
    stage.tick(100)
    assert {t.service_name for t in stage.view.tasks_of_node("n2")} == {"db", "side"}


def test_a_move_cannot_replace_a_restore_in_progress():
    stage, move = _one_database("freeze", "restore data")
    with pytest.raises(Conflict, match="being restored"):
        stage._change(move)
    stage.do("bind data n1")
    assert "cancelled" in stage.view.by_name(Volume, "data").trouble


def test_a_stack_secret_cannot_name_a_program_and_a_cluster_secret_takes_precedence():
    spec = VolumeSpec(name="data", labels={STACK_LABEL: "s"}, backup=BackupSpec(to="/b", secret="s_bk"))
    labels = {STACK_LABEL: "s", VERSION_OF_LABEL: "s_bk"}
    data = b"AWS_SECRET_ACCESS_KEY=a\n# A=b\n RESTIC_PASSWORD_COMMAND=true"
    theirs = Secret(id="a", spec=SecretSpec(name="s_x", labels=labels, data=data))
    ours = Secret(id="b", spec=SecretSpec(name="s_bk", data=b"RESTIC_PASSWORD_FILE=/key"))

    def used(*secrets):
        state = State(SeededIds(1))
        state.load(secrets, 1)
        return backup_of(state.view, Volume(id="v", spec=spec), bytes).secret

    assert used(theirs, ours) == "RESTIC_PASSWORD_FILE=/key"
    with pytest.raises(Invalid, match="RESTIC_PASSWORD_COMMAND is not allowed"):
        used(theirs)


def test_a_restore_ends_although_the_volume_had_no_home():
    stage, _ = _one_database()
    stage._change(lambda tx: bind_volume(tx, tx.view.by_name(Volume, "data"), ""))
    stage.do("restore data n1")
    stage.do("tick 1m")
    assert stage.view.by_name(Volume, "data").move is None


def test_a_lost_volume_is_restored_where_its_service_may_run():
    stage, _ = _one_database("node n3", "update db constraint=node.id!=n2", "down n1")
    with pytest.raises(Conflict, match=r"db could not run on that node .* can run on n3"):
        stage.do("restore data n2")


def test_a_kept_volume_belongs_to_the_same_stack():
    volume = Volume(id="v", spec=VolumeSpec(name="s_data", labels={STACK_LABEL: "s"}))
    assert kept_volume("k", volume, "s_data.kept", "n1", "replaced").spec.labels[STACK_LABEL] == "s"
