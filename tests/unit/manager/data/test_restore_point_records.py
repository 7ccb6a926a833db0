"""Which volumes are backed up together, and how long a stack's restore points and definitions stay."""

import time
from dataclasses import replace

import pytest

from manager.data.backups.runs import merge_freezes, plan_runs
from manager.data.restore_points.definitions import find_definition_at, find_definition_of, list_files
from manager.data.restore_points.derived import derive_restore_points
from manager.data.restore_points.recording import describe_volume, record_restore_point
from manager.data.restore_points.retention import forget_pruned, select_spared
from manager.images.plan import needed_images
from pyswarm.objects import DatabaseFiles, DefinitionFile, MountContent, TaskState, Volume, VolumeBackups
from pyswarm.specs import BackupSpec
from tests.unit.service_data import DATA, POSTGRES_16, postgres, report_content
from tests.unit.stack_releases import pinned, service, write

DATABASE, FILES = "shop_rows", "shop_attachments"
HOUR, DAY = 3600.0, 86_400.0


def deploy(swarm, project, version: int) -> None:
    (project / "key.txt").write_text(f"key {version}")
    web = service(version, volumes=["attachments:/files"], secrets=["key"])
    top = {"volumes": {"rows": {}, "attachments": {}}, "secrets": {"key": {"file": "key.txt"}}}
    write(project, {"db": postgres(16, f"rows:{DATA}"), "web": web}, name="shop", **top)
    swarm("deploy")


@pytest.fixture
def shop(swarm, project):
    deploy(swarm, project, 1)
    report_content(swarm, "shop_db", DATA, POSTGRES_16)
    return swarm


def volume(shop, name: str) -> Volume:
    return shop.objects(lambda view: view.by_name(Volume, name))


def configure(shop, name: str, *, age: float = 0.0, freeze: float = 0.1, **settings) -> None:
    """Give the volume backups, of which the last one is `age` seconds old."""
    old, at = volume(shop, name), time.time() - age
    backup = BackupSpec(**{"to": "/b", "secret": "b", "every": DAY, "keep": {"last": "1"}, **settings})
    status = VolumeBackups(at=at, tried=at, series=old.id, destination=backup.to, freeze=freeze)
    shop.note(old, spec=replace(old.spec, backup=backup), backups=status)


def record(shop, label: str, *names: str, **more):
    """Record a backup whose snapshots are named such as `a:shop_rows`."""

    def write(tx):
        saved = [describe_volume(tx.view.by_name(Volume, n), tx.now, snapshot=f"{label}:{n}") for n in names]
        return record_restore_point(tx.view, tx.put, "shop", "backup", saved, now=tx.now, **more)

    return shop._call(write)


def names_in(groups) -> list[list[str]]:
    return [[member.spec.name for member in group] for group in groups]


@pytest.mark.parametrize(
    ("database", "files", "expected"),
    [
        ({}, {"age": DAY}, [[DATABASE], [FILES]]),
        ({"age": DAY}, {"every": HOUR, "to": "/other"}, [[DATABASE], [FILES]]),
        ({"every": HOUR}, {"age": DAY}, [[DATABASE], [FILES]]),
        ({"every": HOUR, "age": HOUR}, {}, [[DATABASE]]),
        ({"age": DAY}, {"every": 0.0}, [[DATABASE]]),
    ],
)
def test_a_due_volume_takes_along_those_whose_schedule_is_not_rarer(shop, database, files, expected):
    configure(shop, DATABASE, **database)
    configure(shop, FILES, **files)
    (run,), _ = shop.objects(lambda view: plan_runs(view, time.time()))
    assert names_in(run.groups) == expected


def test_an_object_store_has_files_and_follows_the_database(shop):
    report_content(shop, "shop_web", "/files", DatabaseFiles(engine="minio"))
    configure(shop, DATABASE, age=DAY)
    configure(shop, FILES)
    (run,), _ = shop.objects(lambda view: plan_runs(view, time.time()))
    assert names_in(run.groups) == [[DATABASE], [FILES]]
    assert not describe_volume(volume(shop, FILES), 0.0).has_database


@pytest.mark.parametrize(("age", "expected"), [(0.0, [[DATABASE], [FILES]]), (None, [[DATABASE]])])
def test_files_of_a_starting_service_join_unless_they_are_new(shop, age, expected):
    configure(shop, DATABASE, age=DAY)
    configure(shop, FILES)
    if age is None:
        shop.note(volume(shop, FILES), backups=VolumeBackups())

    def plan_while_starting(tx):
        for task in list(tx.view.tasks_of_service(tx.view.service_named("shop_web").id)):
            tx.put(replace(task, status=replace(task.status, state=TaskState.STARTING)))
        return plan_runs(tx.view, time.time())

    (run,), _ = shop._call(plan_while_starting)
    assert names_in(run.groups) == expected


@pytest.mark.parametrize(
    ("files", "is_shared"),
    [({}, True), ({"freeze": 3.0}, False), ({"freeze": 0.0}, False), ({"to": "/c"}, False)],
)
def test_neighbours_share_a_freeze_that_is_known_to_be_short(shop, files, is_shared):
    configure(shop, DATABASE)
    configure(shop, FILES, **files)
    groups = [[replace(volume(shop, name), node_id="n1")] for name in (DATABASE, FILES)]
    merged = names_in(shop.objects(lambda view: merge_freezes(view, groups)))
    assert merged == ([[DATABASE, FILES]] if is_shared else [[DATABASE], [FILES]])


def test_redis_shares_no_freeze_so_that_its_backup_has_the_time_of_its_save(shop):
    configure(shop, DATABASE)
    configure(shop, FILES)
    redis = MountContent(target="/data", database=DatabaseFiles(engine="redis"))
    groups = [[replace(volume(shop, name), node_id="n1")] for name in (DATABASE, FILES)]
    groups[0][0] = replace(groups[0][0], contents=(redis,))
    assert shop.objects(lambda view: merge_freezes(view, groups)) == groups


@pytest.mark.parametrize(
    ("wanted", "files", "labels"),
    [
        ({DATABASE: "c", FILES: "b"}, {}, "bc"),
        ({DATABASE: "ac", FILES: "b"}, {}, "abc"),
        ({DATABASE: "c"}, {}, "abc"),
        ({DATABASE: "c"}, {"keep": {}}, "c"),
        ({DATABASE: "c"}, {"to": "/elsewhere"}, "c"),
    ],
    ids=["both are pruned", "a base copy", "the files are not pruned now", "nor ever", "nor there"],
)
def test_a_backup_stays_whole_while_one_volume_keeps_it(shop, wanted, files, labels):
    configure(shop, DATABASE)
    configure(shop, FILES)
    points = {label: record(shop, label, DATABASE, FILES) for label in "ab"} | {
        "c": record(shop, "c", DATABASE)
    }
    configure(shop, FILES, **files)
    ids = {name: [f"{label}:{name}-in-full" for label in own] for name, own in wanted.items()}
    spared = shop.objects(lambda view: select_spared(view, "shop", ids))
    assert spared == {entry.snapshot for label in labels for entry in points[label].volumes}


def test_a_backup_stays_whole_while_a_checkpoint_has_part_of_it(shop):
    configure(shop, DATABASE)
    configure(shop, FILES)
    backup = record(shop, "a", DATABASE, FILES)

    def take(tx):
        point = record_restore_point(tx.view, tx.put, "shop", "checkpoint", backup.volumes[:1], now=tx.now)
        tx.put(replace(point, expires_at=tx.now + DAY))
        return point

    def list_spared(view):
        return select_spared(view, "shop", {DATABASE: [], FILES: []})

    checkpoint = shop._call(take)
    assert shop.objects(list_spared) == {entry.snapshot for entry in backup.volumes}
    shop.note(checkpoint, expires_at=1.0)
    shop.wait_for(lambda view: not list_spared(view) or None)


def test_a_moment_keeps_its_images_and_secrets_until_it_is_pruned(shop, project):
    configure(shop, DATABASE)
    point = record(shop, "a", DATABASE)
    shop("stack", "rm", "shop")
    backup, removal = shop.objects(lambda view: view.stack("shop").restore_points)
    assert backup.removed_at
    shop._call(lambda tx: tx.delete(removal))
    (secret,) = shop.objects(lambda view: list_files(view, find_definition_of(view, point)))
    assert secret.spec.data == b"key 1" and pinned(1) in shop.objects(needed_images)

    shop._call(lambda tx: forget_pruned(tx, tx.view.by_name(Volume, DATABASE), ()))
    shop.wait_for(lambda view: not view.stack("shop").definitions or None)
    assert shop.objects(lambda view: (list(view.all(DefinitionFile)), needed_images(view))) == ([], set())


def test_a_new_stack_of_the_name_records_nothing_of_the_removed_one(shop, project):
    configure(shop, DATABASE)
    record(shop, "a", DATABASE)
    shop("stack", "rm", "shop")
    left = record(shop, "b", DATABASE)
    assert left.removed_at and left.revision == 1, "the volumes that are left go with the last code"
    deploy(shop, project, 2)
    new = record(shop, "c", DATABASE)
    (secret,) = shop.objects(lambda view: list_files(view, find_definition_of(view, new)))
    assert (new.removed_at, secret.spec.data) == (0.0, b"key 2")


def test_each_definition_within_a_log_is_found_and_no_other_stands_in(shop):
    configure(shop, DATABASE, point_in_time=7 * DAY)
    times = []
    for count in 1, 2, 3:
        shop.wait_for(lambda view, count=count: len(view.stack("shop").definitions) == count or None)
        times.append(time.time())
        if count == 1:
            record(shop, "a", DATABASE)
        if count < 3:
            shop("stack", "env", "set", "shop", f"COLOUR={count}")

    def find():
        return shop.objects(lambda view: [find_definition_at(view, "shop", at) for at in times])

    assert find() == shop.objects(lambda view: view.stack("shop").definitions)
    configure(shop, DATABASE)
    shop.wait_for(lambda view: len(view.stack("shop").definitions) == 1 or None)
    assert [definition is not None for definition in find()] == [True, False, False]


def listed(shop, name: str, *times: float):
    series = volume(shop, name).id
    return [{"id": f"{at}:{name}", "time": at, "series": series, "provisional": False} for at in times]


def test_an_unrecorded_database_gets_the_first_files_that_are_not_older(shop):
    now = time.time()
    backups = {DATABASE: listed(shop, DATABASE, 100.0, now), FILES: listed(shop, FILES, 99.0, 150.0, now + 9)}
    old, new = shop.objects(lambda view: derive_restore_points(view, "shop", backups))
    assert ([entry.at for entry in old.volumes], old.revision) == ([150.0, 100.0], 0)
    assert ([entry.at for entry in new.volumes], new.revision) == ([now + 9, now], 1)


def test_a_running_backup_is_not_listed(shop):
    pending = record(shop, "a", is_pending=True)
    backups = {DATABASE: listed(shop, DATABASE, 100.0, pending.at + 1)}
    assert [
        point.at for point in shop.objects(lambda view: derive_restore_points(view, "shop", backups))
    ] == [100.0]


def test_kept_data_is_among_no_backups(shop):
    kept = describe_volume(volume(shop, FILES), 0.0, kept="kept")
    assert not kept.is_among(["a provisional backup's id"])
