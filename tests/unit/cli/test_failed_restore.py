"""A restore that fails points to older backups, and puts the newest one in doubt."""

import asyncio
from dataclasses import replace

import pytest

from manager.data.backups.verifier import verification_time
from manager.data.transfers.steps import record_moves
from node_admin.backups import recovery
from pyswarm.api.node_commands import ListBackups
from pyswarm.client import Client
from pyswarm.errors import Conflict
from pyswarm.objects import (
    Cluster,
    Generation,
    Node,
    NodeState,
    NodeStatus,
    Verification,
    Volume,
    VolumeBackups,
    VolumeMove,
)
from pyswarm.operations.backups.volume_restore import restore_volume
from pyswarm.specs import BackupSpec, VolumeSpec
from tests.golden.stage import Stage
from tests.unit.cli_manager import NODE, CliManager

SETTINGS = BackupSpec(to="/backups", secret="key", every=60)
ROWS = Volume(
    id="rows",
    node_id=NODE,
    spec=VolumeSpec(name="rows", backup=SETTINGS),
    backups=VolumeBackups(series="original/own", snapshot="a" * 64, destination=SETTINGS.to),
)


@pytest.mark.parametrize(
    ("snapshot", "due"),
    [("latest", True), ("aaaa", True), ("bbbb", False), ("other:latest", False), ("", False)],
)
def test_the_newest_backup_is_verified_after_it_fails_to_restore(snapshot, due):
    stage = Stage()
    later, move = stage.now + 3600, VolumeMove(to=NODE, group="rows", snapshot=snapshot)
    volume = replace(ROWS, move=move, verification=Verification(at=later, tried=later))

    def fail(tx):
        tx.put(volume)
        record_moves(tx, [volume], [replace(move, error="damaged")])

    stage._change(fail)
    assert (verification_time(stage.view.get(Volume, "rows"), SETTINGS) <= later) == due


@pytest.fixture
def swarm(tmp_path):
    node = Node(id=NODE, status=NodeStatus(state=NodeState.READY))
    with CliManager(tmp_path, objects=[Cluster(id="c"), node, ROWS]) as swarm:
        swarm.played.answers[ListBackups(name="rows").command().verb] = [
            {"id": str(time) * 64, "time": time, "series": series, "checksum": "", "provisional": False}
            for time, series in enumerate(("original", "original/rehearsal"), 1)
        ]
        yield swarm


def end_restore(swarm, trouble, generation=None):
    swarm.wait_for(lambda view: view.get(Volume, "rows").move)
    swarm.note(ROWS, move=None, trouble=trouble, generation=generation)


@pytest.mark.parametrize("trouble", ["damaged", ""], ids=["failed", "given up by a leader of 0.10.0"])
async def test_a_failed_volume_restore_points_to_older_backups(swarm, trouble):
    async with Client.local(swarm.run_dir / "pyswarm.sock") as client:
        with pytest.raises(Conflict, match="`pyswarm volume restore --snapshot ID rows`"):
            await asyncio.gather(restore_volume(client, ROWS), asyncio.to_thread(end_restore, swarm, trouble))


@pytest.mark.parametrize("trouble", ["", "damaged"])
async def test_a_recovery_names_older_backups_after_a_failure_and_newer_ones_otherwise(swarm, trouble):
    plan, events = recovery.VolumeRecovery(needed={"rows": ROWS}), []
    async with Client.local(swarm.run_dir / "pyswarm.sock") as client:
        downloads = recovery.Downloads(client, None, lambda _: None, events.append)
        generation = None if trouble else Generation(id="restored")
        ending = asyncio.to_thread(end_restore, swarm, trouble, generation)
        await asyncio.gather(downloads.fetch(plan, [[ROWS]]), ending)
    assert ("perhaps in a rehearsal" in str(events)) == (not trouble)
    assert (f"--node {NODE} --snapshot ID rows`" in str(plan.lost)) == bool(trouble)
