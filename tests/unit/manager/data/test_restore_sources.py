"""A restore can choose a point in time, and read the backups of another volume if the user has rights on both."""

from dataclasses import replace

import pytest

from manager.data.state_backups import destination
from manager.mounts.backup_series import after_restore
from pyswarm.api import UpdateRequest
from pyswarm.errors import Conflict, Invalid, NotFound, PermissionDenied, Unconfirmed
from pyswarm.objects import (
    Grant,
    NodeState,
    NodeStatus,
    Service,
    User,
    Volume,
    VolumeBackups,
)
from pyswarm.plumbing.clock import rfc3339
from pyswarm.rules.volumes.backup_rules import choose_backup, choose_group
from pyswarm.specs import STACK_LABEL, BackupSpec, ContainerSpec, Mount, ServiceSpec, TaskSpec, VolumeSpec
from pyswarm.transport.rpc import Peer
from tests.unit.leader import leading, node

BACKUPS = [
    {"id": id, "time": time, "series": series, "provisional": False}
    for id, time, series in (
        ("unrelated", 5, "B"),
        ("rehearsal", 8, "A/r"),
        ("first", 10.4, "A"),
        ("second", 20, "A"),
        ("copied", 30, "A/x"),
        ("returned", 35, "A"),
        ("recovered", 40, "A+x"),
    )
]


@pytest.mark.parametrize(
    ("series", "at", "expected"),
    [
        ("A", 10, "first"),
        ("A", 19, "first"),
        ("A", 32, "second"),
        ("A", 99, "returned"),
        ("A+x", 25, "second"),
        ("A+x", 36, "copied"),
        ("A+x", 40, "recovered"),
        ("A/new", 25, "second"),
    ],
)
def test_a_point_in_time_follows_the_history_of_the_volume(series, at, expected) -> None:
    assert choose_backup(BACKUPS, f"latest@{at}", series)["id"] == expected


def test_another_series_never_stands_in_for_a_time_without_backups() -> None:
    with pytest.raises(NotFound, match="no backup from 1970-01-01T00:00:09Z or earlier"):
        choose_backup(BACKUPS, "latest@9", "A")


def test_the_state_is_chosen_by_time_in_the_same_way() -> None:
    snapshots = [{"id": b["id"], "tags": [b["series"]], "time": rfc3339(b["time"])} for b in BACKUPS[1:]]
    chosen = [destination._newest(snapshots, "/share", at) for at in (10, 29, 36, None)]
    assert chosen == ["first", "second", "copied", "recovered"]
    with pytest.raises(NotFound, match="or earlier"):
        destination._newest(snapshots, "/share", 9)


def test_a_group_gets_the_newest_time_that_all_its_volumes_have() -> None:
    chosen = choose_group({"db": BACKUPS, "wal": [BACKUPS[2], BACKUPS[5]]}, "db", "db:latest@25", "A")
    assert [backup["id"] for backup in chosen.values()] == ["first", "first"]


def _stack(name: str, backup: BackupSpec | None):
    labels, names = {STACK_LABEL: name}, (f"{name}_db", f"{name}_wal")
    mounts = tuple(Mount(type="volume", source=each, target=f"/{each}") for each in names)
    task = TaskSpec(container=ContainerSpec(image="db", mounts=mounts))
    yield Service(id=name, spec=ServiceSpec(name=f"{name}_postgres", labels=labels, task=task))
    for each in names:
        yield Volume(id=each, spec=VolumeSpec(name=each, labels=labels, backup=backup), node_id="n1")


@pytest.fixture
async def restore():
    """Return a function that restores `target` as an operator of `stacks`, and returns the started restores."""
    home = replace(node("n1"), status=NodeStatus(state=NodeState.READY))
    stacks = (*_stack("shop", BackupSpec(to="/backups", secret="key")), *_stack("staging", None))
    async with leading(objects=[home, *stacks]) as leader:

        async def run(snapshot, *stacks, target="staging_db", only=False, group=(), accept=()):
            view = leader.controller.state.view
            user = User(id="u", name="ann", grants=tuple(Grant(role="operator", stack=s) for s in stacks))
            await leader.put(
                replace(view.cluster, users=(user,)),
            )
            request = UpdateRequest(
                kind="volume",
                id=target,
                snapshot=snapshot,
                only=only,
                backup_group=group,
                accepted_risks=accept,
            )
            await leader.control.update(request, Peer("user", "u") if stacks else Peer("admin"))
            return {volume.id: volume for volume in leader.controller.state.view.volumes() if volume.move}

        yield run


async def test_the_volumes_of_a_service_are_restored_from_their_counterparts(restore) -> None:
    started = await restore("shop_db:latest@7", "shop", "staging")
    assert {id: volume.move.snapshot for id, volume in started.items()} == {
        "staging_db": "shop_db:latest@7",
        "staging_wal": "shop_wal:latest@7",
    }
    target = started["staging_db"]
    assert not target.move.any_stack
    assert after_restore(target, replace(target.operation, series="A"), "x") == VolumeBackups(
        series=target.id
    )


@pytest.mark.parametrize(("snapshot", "only"), [("shop_db:latest", True), ("shop_wal:latest", False)])
async def test_a_volume_is_restored_alone_on_request_or_under_another_key(restore, snapshot, only) -> None:
    assert list(await restore(snapshot, only=only)) == ["staging_db"]


@pytest.mark.parametrize(
    ("snapshot", "stacks", "any_stack"),
    [("ab12", (), True), ("latest@7", (), False), ("ab12", ("shop",), False)],
)
async def test_only_an_id_from_an_administrator_leaves_the_stack(
    restore, snapshot, stacks, any_stack
) -> None:
    assert (await restore(snapshot, *stacks, target="shop_db"))["shop_db"].move.any_stack == any_stack


async def test_only_an_administrator_reads_the_backups_of_a_volume_that_is_not_in_the_cluster(
    restore,
) -> None:
    with pytest.raises(PermissionDenied, match="admin role"):
        await restore("old_db:latest", "shop", target="shop_db")
    move = (await restore("old_db:latest", target="shop_db"))["shop_wal"].move
    assert (move.snapshot, move.any_stack) == ("old_wal:latest", True)


async def test_a_recorded_group_limits_the_counterparts(restore) -> None:
    with pytest.raises(Unconfirmed, match="staging_wal stays as it is"):
        await restore("shop_db:latest", group=("shop_db",))
    started = await restore("shop_db:latest", group=("shop_db",), accept=("member-not-restored",))
    assert list(started) == ["staging_db"]


def test_the_advice_to_restore_one_volume_keeps_the_choices() -> None:
    for wanted, flag in (("db:latest@25", "--at 1970-01-01T00:00:25Z"), ("db:first", "--snapshot first")):
        with pytest.raises(NotFound, match=f"restore --node w2 --from-volume db {flag} --only staging`"):
            choose_group({"db": BACKUPS, "wal": []}, "db", wanted, "A", target="staging", node="w2")


async def test_a_volume_from_a_backup_file_continues_its_series() -> None:
    volume = Volume(id="db", spec=VolumeSpec(name="db"), node_id="lost", backups=VolumeBackups(series="A+x"))
    async with leading(objects=[node("n1"), volume]) as leader:
        request = UpdateRequest(kind="volume", id="db", node="n1", loaded=True)
        await leader.control.update(request, Peer("admin"))
        loaded = leader.controller.state.view.get(Volume, "db")
    assert (loaded.node_id, loaded.generation.origin, loaded.backups) == ("n1", "restore", volume.backups)


async def test_refused_restores(restore) -> None:
    with pytest.raises(PermissionDenied, match="backups of volume shop_db"):
        await restore("shop_db:latest", "staging")
    with pytest.raises(NotFound, match="staging_db"):
        await restore("shop_db:latest", "shop")
    with pytest.raises(Conflict, match="staging_db has no backups"):
        await restore("staging_db:latest", target="shop_db")
    with pytest.raises(Invalid, match="not the name of a volume"):
        await restore("a,b:latest", target="shop_db")
