"""What a volume needs is not taken from it: the secret of its backups, and a node where its service can run."""

from dataclasses import replace

import pytest

from manager.control.volumes import move_volume
from manager.orchestrator.copies import backup_secret
from manager.state import State
from pyswarm.client import Client
from pyswarm.clock import SeededIds
from pyswarm.errors import Conflict
from pyswarm.nodeconfig import NodeConfig
from pyswarm.objects import Meta, Secret, Volume
from pyswarm.specs import STACK_LABEL, VERSION_OF_LABEL, BackupSpec, SecretSpec, VolumeSpec
from tests.golden.stage import Stage
from tests.unit.cli_manager import CliManager


@pytest.mark.parametrize("said", ["bk", "s_bk"])
def test_backups_have_the_newest_version_of_their_own_stack_s_secret(said):
    spec = VolumeSpec(name="data", labels={STACK_LABEL: "s"}, backup=BackupSpec(to="/b", secret=said))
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


async def test_neither_its_secret_goes_nor_does_it_move_where_its_service_cannot(tmp_path):
    stage = Stage()
    for line in (
        "node n1 n2",
        "label n1 disk=ssd",
        "create db image=a:1 volume=data constraint=node.labels.disk==ssd",
    ):
        stage.do(line)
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
            with pytest.raises(Conflict, match="db could not follow"):
                await client.move(await client.get(Volume, "data"), "n2")


def test_it_goes_to_no_node_without_room_for_its_service():
    stage = Stage()
    for line in ("node n1 memory=4", "node n2 memory=1", "create db image=a:1 volume=data memory=3"):
        stage.do(line)
    (volume,) = stage.view.volumes()
    with pytest.raises(Conflict, match="insufficient memory"):
        stage._change(lambda tx: move_volume(tx, volume, "n2"))
    with pytest.raises(Conflict, match="insufficient memory"):
        stage.do("restore data n2")
