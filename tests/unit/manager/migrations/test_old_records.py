"""The migrations of single records. Those that need a running stack are tested beside their subjects."""

from dataclasses import replace

import pytest

from manager.auth.readers import Reader
from manager.core.state import State
from manager.migrations import status_texts
from manager.notifications.alarms.alarm import incident_id
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import (
    Cluster,
    DatabaseFiles,
    GitSource,
    Incident,
    Meta,
    MountContent,
    Service,
    StackRevision,
    Task,
    TaskState,
    TaskStatus,
    UpdateStatus,
    User,
    Volume,
    VolumeBackups,
    VolumeUse,
)
from pyswarm.plumbing.clock import RandomIds
from pyswarm.rules.data.contents import database_in, server_contents
from pyswarm.rules.tasks.states import held_up
from pyswarm.specs import BackupSpec, Driver, Mount, VolumeSpec
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason, same
from tests.unit.manager.auth.rbac_cluster import service
from tests.unit.manager.domains.routed_specs import routed
from tests.unit.manager.migrations.stores import migrated


def codes(cause):
    return [part.code for part in cause.walk()]


async def test_status_texts_get_their_reasons_and_replace_stale_ones():
    message = (
        "update paused due to no progress for 600 s: waiting for a place: no suitable node (3 nodes: 2 insufficient "
        "memory, 1 drained) (stop-first: the volume data serves one task at a time)"
    )
    error = "waiting for node w1, which holds the volume data: down; copy on w2"
    stored = await migrated(
        Service(id="s", update_status=UpdateStatus(state="paused", message=message)),
        Task(id="t", status=TaskStatus(err=error, reason=reason(Code.NO_SUITABLE_NODE))),
        Volume(id="v", copy_trouble="2 of its copies are missing: no other node can take its services"),
    )
    update = stored["s"].update_status
    assert codes(update.reason) == [
        Code.UPDATE_PAUSED,
        Code.NO_PROGRESS,
        Code.NO_CAPACITY,
        Code.NO_SUITABLE_NODE,
        Code.INSUFFICIENT_MEMORY,
        Code.NODE_DRAINED,
    ]
    assert update.stop_first.code == Code.STOP_FIRST and held_up(stored["s"])
    waiting = reason(
        Code.WAITING_FOR_VOLUME_NODE, reason(Code.NODE_DOWN), node="w1", volume="data", copy="w2"
    )
    assert same(stored["t"].status.reason, waiting)
    assert same(stored["v"].copy_reason, reason(Code.COPIES_MISSING, count=2))


def test_a_containers_output_is_not_taken_for_a_status():
    output = "task: unhealthy container (probe exited 1): no progress for 5 s: Access denied"
    update = status_texts.update(f"update paused due to failure or early termination of task t: {output}")
    assert codes(update) == [Code.UPDATE_PAUSED, Code.TASK_FAILED, Code.UNHEALTHY]


async def test_a_backup_gets_its_series_and_destination():
    spec = VolumeSpec(name="data", backup=BackupSpec(to="/backups", secret="key"))
    stored = await migrated(Volume(id="v", spec=spec, backups=VolumeBackups(snapshot="abc")))
    assert stored["v"].backups == VolumeBackups(snapshot="abc", series="v", destination="/backups")


async def test_listed_databases_become_contents_without_displacing_identified_ones():
    spec = service(mounts=(Mount(source="data", target="/db"),))
    known = MountContent(target="/a", subpath="/a", database=DatabaseFiles(engine="redis"))
    stored = await migrated(
        Task(id="t", spec=spec.task, status=TaskStatus(database_paths=("/db/",))),
        Volume(id="v", contents=(known,), database_subpaths=("/a", "/b")),
    )
    assert [(c.target, c.source) for c in server_contents(stored["t"].status.contents)] == [("/db", "data")]
    found = [database_in(stored["v"], subpath) for subpath in ("/a", "/b", "/c")]
    assert found == [known.database, DatabaseFiles(), None]


async def test_an_outdated_task_gets_routes_to_the_port_that_it_has_opened():
    web = Service(id="s", spec=routed(service(), "a.test", port=80), spec_version=2)
    stored = await migrated(web, Task(id="t", service_id="s", spec_version=1, route_ports=(3000,)))
    assert [(route.host, route.port) for route in stored["t"].routes] == [("a.test", 3000)]


async def test_the_incidents_of_one_outage_become_one():
    causes = {"held": ("chat",), "unplaced": ("chat", "mail")}
    incidents = (Incident(id=incident_id(f"service/s/{c}"), channels=told) for c, told in causes.items())
    stored = await migrated(Service(id="s"), *incidents)
    (outage,) = (obj for obj in stored.values() if isinstance(obj, Incident))
    assert (outage.id, outage.subject_id, outage.channels) == (
        incident_id("service/s"),
        "s",
        ("chat", "mail"),
    )


@pytest.mark.parametrize(
    ("status", "signal", "killed_after"),
    [
        ({}, "", 10.0),
        ({"oom_killed": True}, "", None),
        ({}, "SIGKILL", None),
        ({"killed_after": 0.0}, "", 0.0),
    ],
)
async def test_an_exit_code_tells_that_a_stopping_task_was_killed(status, signal, killed_after):
    ended = TaskStatus(state=TaskState.SHUTDOWN, exit_code=137, **status)
    stored = await migrated(Task(id="t", spec=service(stop_signal=signal).task, status=ended))
    assert stored["t"].status.killed_after == killed_after


async def test_an_author_is_named_by_her_first_id():
    cluster = Cluster(id="c", users=(User(id="second", first_id="first", name="ann"),))
    stored = await migrated(cluster, GitSource(id="shop", author_id="second"))
    assert stored["shop"].author_id == "first"


async def test_a_damaged_revision_stops_no_leader():
    revision = StackRevision(id="r", stack="shop", number=1, content=b"damaged")
    assert (await migrated(revision))["r"] == revision


UPLOADS = Mount(source="shop_uploads", target="/up")
RECORDED = Volume(
    id="v1", meta=Meta(created_at=100), spec=VolumeSpec(name="shop_uploads", driver=Driver(name="local"))
)
BLOG_USE = VolumeUse(stack="blog", service="blog_web", slot=1, path="/up", subpath="/", since=1)


@pytest.mark.parametrize(
    ("volume", "mount", "others", "stack"),
    [
        (RECORDED, UPLOADS, (), "shop"),
        (replace(RECORDED, meta=Meta(created_at=99)), UPLOADS, (), ""),
        (replace(RECORDED, meta=Meta(created_at=200)), UPLOADS, (), ""),
        (replace(RECORDED, predates_record=True), UPLOADS, (), ""),
        (replace(RECORDED, uses=(BLOG_USE,)), UPLOADS, (), ""),
        (RECORDED, replace(UPLOADS, read_only=True), (), ""),
        (RECORDED, replace(UPLOADS, volume_subpath="part"), (), ""),
        (RECORDED, UPLOADS, (Service(id="s2", spec=service("blog", mounts=(UPLOADS,))),), ""),
    ],
    ids=[
        "own",
        "created-before",
        "found-later",
        "had-data",
        "used-by-blog",
        "read-only",
        "subpath",
        "shared",
    ],
)
async def test_only_a_stacks_own_volume_joins_it(volume, mount, others, stack):
    web = Service(id="s1", spec=service(mounts=(mount,)))
    first = Task(
        id="t",
        service_id="s1",
        meta=Meta(created_at=100),
        spec=web.spec.task,
        status=TaskStatus(started_at=101),
    )
    assert stack_of((await migrated(web, first, volume, *others))["v1"]) == stack


async def test_the_error_that_ended_a_revision_is_only_for_roles_in_the_whole_cluster():
    error = reason(Code.ERROR, detail="port 80 is already published by service backup")
    revision = (await migrated(StackRevision(id="r", stack="shop", number=1, rollback_refusal=error)))["r"]
    assert revision.rollback_refusal.text == error.text
    reader = Reader.of_stacks(State(RandomIds()).view, ["shop"])
    assert reader.render(revision).rollback_refusal.text == "(hidden)"
