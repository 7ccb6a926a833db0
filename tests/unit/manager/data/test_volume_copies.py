"""Which volume replicas are due and on which nodes, and a deploy's warnings about volumes."""

from dataclasses import replace

import pytest

from manager.data.replicas.replication import (
    backups_due,
    due,
    replica_shortfall,
    retry_delay,
)
from manager.data.risks.notes import notes_on_spread_volumes, volume_warnings
from pyswarm.objects import Service, Volume
from pyswarm.specs import BackupSpec, VolumeSpec
from tests.golden.stage import Stage
from tests.unit.manager.data.staged_volumes import on_three_nodes


def _due(stage: Stage) -> tuple[list[str], float]:
    agenda = due(stage.view, stage.now)
    return [each.node_id for each in agenda.copies], agenda.next_check


def test_replicas_are_placed_where_their_services_can_run() -> None:
    stage = on_three_nodes("volume data copies=2", "create db image=a:1 volume=data constraint=node.id!=n2")
    assert _due(stage) == (["n3"], float("inf"))
    stage.do("copied data n3")
    assert _due(stage) == ([], stage.now + 300)
    stage.do("tick 5m")
    assert _due(stage)[0] == ["n3"]
    stage.do("availability n3 drain")
    assert _due(stage) == ([], stage.now + 60)  # any task that exits may free resources
    volume = stage.view.by_name(Volume, "data")
    assert volume is not None
    assert (
        str(replica_shortfall(stage.view, volume))
        == "1 of its copies is missing: no other node can take its services"
    )


def test_a_volume_is_not_copied_while_its_service_is_starting() -> None:
    """A database that is still creating its first files could not start from a copy of them."""
    stage = on_three_nodes("volume data copies=2", "create db image=hang:1 volume=data")
    assert _due(stage) == ([], stage.now + 3)
    stage.do("update db image=a:1")
    stage.do("tick 1m")
    assert _due(stage)[0]


def test_a_failed_copy_is_retried_before_the_last_one_is_too_old() -> None:
    assert [
        retry_delay(Volume(id="v", spec=VolumeSpec(name="data", every=every))) for every in (10.0, 0.0)
    ] == [
        10,
        60,
    ]


def test_a_node_whose_tasks_have_their_own_volume_gets_no_replica() -> None:
    stage = on_three_nodes("volume data copies=3", "create db image=a:1 volume=data")
    stage.do("create each image=b:1 mode=global volume=data constraint=node.id==n3")
    assert _due(stage)[0] == ["n2"]


def test_a_per_slot_volume_is_replicated_with_its_parents_settings() -> None:
    stage = on_three_nodes(
        "volume data copies=2", "create db image=a:1 volume=data replicas=2 volumes_per_slot=true"
    )
    found = due(stage.view, stage.now).copies
    assert sorted(volume.spec.name for each in found for volume in each.volumes) == ["data.1", "data.2"]


def test_backups_are_due_on_request_and_on_schedule() -> None:
    stage = on_three_nodes("volume data", "create db image=a:1 volume=data")
    volume = stage.view.by_name(Volume, "data")
    assert volume is not None
    spec = replace(volume.spec, backup=BackupSpec(to="/b", secret="s", every=3600.0))

    def names(at: float, **backups: object) -> tuple[int, float]:
        done = replace(volume.backups, **backups)  # type: ignore[arg-type]
        stage._put(replace(volume, spec=spec, backups=done))
        found, soonest = backups_due(stage.view, at)
        return len(found), soonest

    assert names(5000.0) == (1, float("inf"))
    assert names(5000.0, tried=4000.0) == (0, 7600.0)
    assert names(5000.0, tried=4000.0, asked=4500.0)[0] == 1
    assert names(4500.0, tried=4000.0, trouble="no room") == (0, 4900.0), "a failed backup is retried sooner"


@pytest.mark.parametrize(
    ("words", "first", "then"),
    [
        ("volume=own", "", ""),
        ("volume=own replicas=2", "", ""),
        ("volume=own replicas=2 max_replicas=1", "each node has its own", "each node has its own"),
        ("volume=nas replicas=2 max_replicas=1", "", ""),
        ("volume=cache replicas=2", "", ""),
    ],
)
def test_a_deploy_warns_if_each_node_gets_its_own_volume(words: str, first: str, then: str) -> None:
    """The warning is the same before and after the tasks are placed."""
    stage = on_three_nodes("volume nas type=nfs", "volume cache per_node=true", "nobody-leads")
    stage.do(f"create web image=a:1 {words}")
    for warnings in (first, then):
        service = stage.view.by_name(Service, "web")
        assert service is not None
        notes = "".join(map(str, notes_on_spread_volumes(stage.view, [service])))
        notes += "".join(volume_warnings(stage.view, [service]))
        assert warnings in notes and bool(warnings) == bool(notes), notes
        stage.do("new-leader")
