"""Kept data expires, unless it may be the only copy of anything."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from manager.data.restore_points.expiry import delete_expired
from manager.migrations.kept_volumes import LIFETIME, add_expiries, make_restore_points
from manager.mounts.volume_generations import is_superseded, kept_volume
from pyswarm.docker.labels import KEPT_OF
from pyswarm.objects import (
    Generation,
    Meta,
    Node,
    NodeState,
    NodeStatus,
    OtherData,
    Service,
    Volume,
    VolumeCopy,
    VolumeMove,
    VolumeUse,
)
from pyswarm.rules.volumes.kept_data import cause_in, find_expiries
from pyswarm.specs import Mount, ServiceSpec, VolumeSpec, with_container
from tests.golden.stage import Stage

NODES = [Node(id="n1", status=NodeStatus(state=NodeState.READY)), Node(id="n2")]
DATA = Volume(id="data", meta=Meta(created_at=1), spec=VolumeSpec(name="data"), node_id="n1", stored_on="n1")
KEPT = replace(
    kept_volume("k", DATA, "data.kept", "n1", "replaced"), meta=Meta(created_at=10), kept_at=9, expires_at=99
)
LOST = replace(DATA, spec=VolumeSpec(name="lost"), stored_on="")
USE = VolumeUse(stack="", service="db", slot=1, path="/data", subpath="/", since=20)


@pytest.mark.parametrize(
    "volumes",
    [
        [DATA, replace(KEPT, expires_at=0)],
        [DATA, replace(KEPT, uses=(USE,))],
        [replace(DATA, node_id="n2", stored_on="n2"), KEPT],
        [replace(DATA, stored_on=""), KEPT],
        [replace(DATA, generation=Generation(id="g", origin="empty"), replaced_at=(20,)), KEPT],
        [replace(DATA, other_data=OtherData(node_id="n2")), KEPT],
        [
            DATA,
            KEPT,
            LOST,
            replace(KEPT, spec=kept_volume("", LOST, "x", "", "replaced").spec),
        ],
    ],
    ids=["undated", "written", "down", "missing", "emptied", "diverged", "partner"],
)
def test_the_only_copy_stays(volumes):
    assert find_expiries([DATA, KEPT], [], NODES) == {"data.kept": 99}
    assert find_expiries(volumes, [], NODES) == {}


def test_a_mounted_one_stays():
    spec = with_container(ServiceSpec(), mounts=(Mount(source="data.kept", target="/old", read_only=True),))
    assert find_expiries([DATA, KEPT], [Service(id="s", spec=spec)], NODES) == {}


@pytest.mark.parametrize("others", [[], [replace(DATA, meta=Meta(created_at=11), stored_on="")]])
def test_that_of_a_removed_volume_expires_even_beside_a_namesake_without_data(others):
    assert find_expiries([*others, KEPT], [], NODES) == {"data.kept": 99}


def test_one_that_a_service_has_written_becomes_an_ordinary_volume():
    stage = Stage("node n1")
    stage._put(replace(KEPT, meta=Meta(), uses=(USE,)))
    stage._change(delete_expired)
    volume = stage.view.by_name(Volume, "data.kept")
    assert (dict(volume.spec.labels), volume.expires_at) == ({}, 0)


@pytest.mark.parametrize(
    ("fields", "cause", "expires_at"),
    [
        ({}, "replaced", 99),
        ({"is_checkpoint": True}, "checkpoint", 99),
        ({"expires_at": 0}, "failover", LIFETIME),
    ],
)
def test_an_earlier_releases_kept_volume_becomes_a_restore_point(fields, cause, expires_at):
    def migrate(volume):
        return list(
            make_restore_points(SimpleNamespace(view=SimpleNamespace(volumes=lambda: [volume]), now=0))
        )

    (point,) = migrate(replace(KEPT, spec=VolumeSpec(name="data.kept", labels={KEPT_OF: "data"}), **fields))
    assert (cause_in(point.spec.labels), point.kept_at, point.expires_at) == (cause, 9, expires_at)
    assert migrate(point) == []


REPLICA, FORMER_HOME = VolumeCopy(node_id="n2", at=5), VolumeCopy(node_id="n3", at=6, was_home=True)
RESTORED = replace(DATA, generation=Generation(id="g", origin="restore", parent="data"))


@pytest.mark.parametrize(
    ("volume", "node", "expires"),
    [
        (replace(DATA, move=VolumeMove(to="n1", group="data", snapshot="latest")), "n1", True),
        (replace(DATA, move=VolumeMove(to="n1", group="data", source="other")), "n1", True),
        (replace(DATA, move=VolumeMove(to="n2", group="data")), "n2", False),
        (replace(RESTORED, replaced_copies=(REPLICA,)), "n2", True),
        (replace(RESTORED, replaced_copies=(replace(REPLICA, generation="older"),)), "n2", False),
        (replace(RESTORED, replaced_copies=(REPLICA, FORMER_HOME)), "n2", False),
        (replace(RESTORED, replaced_copies=(FORMER_HOME,)), "n3", False),
        (
            replace(DATA, generation=Generation(id="g", origin="failover"), replaced_copies=(REPLICA,)),
            "n2",
            False,
        ),
    ],
)
def test_only_what_a_user_has_replaced_is_superseded(volume, node, expires):
    assert is_superseded(volume, node) == expires


@pytest.mark.parametrize(
    ("original", "kept", "expires"),
    [
        ({"replaced_at": (11,)}, {}, True),
        ({"replaced_at": (9,)}, {}, False),
        ({"replaced_at": (9, 11)}, {}, False),
        ({"replaced_at": (11,)}, {"kept_at": 0}, False),
        ({"replaced_at": (11,)}, {"node_id": "n2"}, False),
        ({"replaced_at": (11,), "replaced_copies": (FORMER_HOME,)}, {}, False),
    ],
)
def test_an_earlier_releases_kept_volume_gets_its_full_time_from_the_upgrade(original, kept, expires):
    volumes = {"data": replace(DATA, **original), "data.kept": replace(KEPT, expires_at=0, **kept)}
    view = SimpleNamespace(volumes=volumes.values, by_name=lambda kind, name: volumes.get(name))
    changed = list(add_expiries(SimpleNamespace(view=view, now=1e9)))
    assert [volume.expires_at for volume in changed] == [1e9 + LIFETIME] * expires
