"""The nodes' directories get records, which are backed up and restored with their services' volumes and never move."""

from dataclasses import replace

import pytest

from manager.auth import command_permissions
from manager.auth.rbac import Access, operator_of
from manager.core.state import Changed
from manager.data.replacements.requests import Subject, stage_replacement
from manager.data.volumes.groups import consistency_group, groups
from manager.data.volumes.users import move_group
from manager.query import find
from manager.services.desired import create_service, update_service
from pyswarm.api import ReplacementRequest
from pyswarm.api.node_commands import ExtractBackup, ListBackups, SeedVolume
from pyswarm.errors import Invalid, PermissionDenied
from pyswarm.objects import DatabaseFiles, MountContent, Node, Service, Task, VolumeMove
from pyswarm.objects.volume_operations import Copy
from pyswarm.rules.containers.templating import expand_container
from pyswarm.rules.tasks.states import running
from pyswarm.rules.volumes.kept_data import list_ordinary
from pyswarm.specs import STACK_LABEL, ContainerSpec, Driver, Mount, ServiceSpec, TaskSpec
from tests.golden.stage import Stage
from tests.unit.manager.data.staged_volumes import record

POSTGRES = DatabaseFiles(engine="postgresql", version="16")


def bind(path, **options):
    return Mount(type="bind", source=path, target=f"/mnt{path}".rstrip("/"), **options)


def service_spec(name, *mounts, labels=None):
    container = ContainerSpec(image="app:1", mounts=mounts)
    labels = {STACK_LABEL: name.partition("_")[0], **(labels or {})}
    return ServiceSpec(name=name, labels=labels, task=TaskSpec(container=container))


def start(stage, name, *mounts, labels=None, **found):
    """Start a service, whose node reports the same of all its mounts."""
    stage._change(lambda tx: create_service(tx, service_spec(name, *mounts, labels=labels)))
    stage.tick(10)
    found = {"is_on_own_disk": True, **found}
    contents = tuple(MountContent(target=mount.target, source=mount.source, **found) for mount in mounts)
    for task in stage.view.tasks_of_service(stage.view.service_named(name).id):
        stage._put(replace(task, status=replace(task.status, contents=contents)))
    stage.tick(0)


def paths(stage):
    return sorted(volume.node_path for volume in stage.view.directories() if not volume.is_unused)


def list_running(stage):
    return sorted(task.service_name for task in stage.view.tasks() if running(task))


def replace_directory(stage, action):
    volumes = (stage.view.directories()[0].spec.name,)
    request = ReplacementRequest(action=action, id="first000", stack="shop", volumes=volumes)
    stage._change(lambda tx: stage_replacement(tx, Subject("shop"), request))
    stage.tick(10)


@pytest.fixture
def stage():
    return Stage("node n1")


DEVICE = Driver(name="local", options={"type": "none", "o": "bind", "device": "/srv/files"})


@pytest.mark.parametrize(
    ("mounts", "options", "recorded"),
    [
        ([bind("/srv/db/")], {}, ["/srv/db"]),
        ([bind("/srv"), bind("/srv/db"), bind("/srv2")], {}, ["/srv", "/srv2"]),
        ([Mount(source="files", target="/files", volume_driver=DEVICE)], {}, ["/srv/files"]),
        ([bind("/srv/db", read_only=True)], {}, []),
        ([bind("/srv/{{.Task.Slot}}")], {}, []),
        ([bind("/srv/nfs")], {"is_on_own_disk": False}, []),
        ([bind(path) for path in ("/", "/var/lib", "/var/log/app", "/usr/bin/docker", "/etc/app")], {}, []),
        ([bind("/etc/app"), bind("/etc")], {"database": POSTGRES}, ["/etc/app"]),
        ([bind("/srv/db")], {"labels": {"pyswarm.backup": "false"}}, []),
        (
            [bind("/srv"), bind("/srv/db")],
            {"labels": {"pyswarm.bind.no-backup": '["/mnt/srv"]'}},
            ["/srv/db"],
        ),
    ],
)
def test_only_written_data_on_the_nodes_own_disk_is_recorded(stage, mounts, options, recorded):
    start(stage, "shop_db", *mounts, **options)
    assert paths(stage) == recorded
    assert not any(volume.node_path for volume in list_ordinary(stage.view.volumes()))


def test_a_services_label_does_not_opt_out_for_another_writer(stage):
    start(stage, "shop_browser", bind("/srv/db"), bind("/srv/media"), labels={"pyswarm.backup": "false"})
    start(stage, "shop_db", bind("/srv/db"))
    assert paths(stage) == ["/srv/db"]


def test_an_outer_directory_takes_over_the_database_of_an_inner_one(stage):
    start(stage, "shop_db", bind("/srv/db"), database=POSTGRES)
    start(stage, "shop_web", bind("/srv"))
    [directory] = stage.view.directories()
    assert (directory.node_path, [content.subpath for content in directory.contents]) == ("/srv", ["/db"])
    assert find(stage.view, "volume", "/srv/") == directory


def test_a_directory_is_saved_with_its_services_volumes_but_does_not_move_with_them(stage):
    start(stage, "shop_db", bind("/srv/db"), Mount(source="wal", target="/wal"))
    [directory], wal = stage.view.directories(), record(stage, "wal")
    assert list(groups(stage.view, lambda _: True)) == [[directory, wal]]
    assert move_group(stage.view, wal) == consistency_group(stage.view, wal) == [wal]


def test_a_drain_moves_no_directory(stage):
    start(stage, "shop_db", bind("/srv/db"), Mount(source="wal", target="/wal"))
    stage.do("scale shop_db 0", "node n2", "availability n1 drain")
    stage.tick(60)
    assert [volume.node_id for volume in (*stage.view.directories(), record(stage, "wal"))] == ["n1", "n2"]


def test_the_record_ends_with_the_bind(stage):
    start(stage, "shop_db", bind("/srv/db"))
    stage._change(lambda tx: update_service(tx, tx.view.service_named("shop_db"), service_spec("shop_db")))
    stage.tick(0)
    assert stage.view.directories() == []


def test_a_replacement_stops_every_writer_and_no_other_service(stage):
    start(stage, "shop_db", bind("/srv/db"))
    [directory] = stage.view.directories()
    start(stage, "files_browser", bind("/srv"))
    start(stage, "other_app", bind("/srv/dbx"), bind("/"))

    replace_directory(stage, "begin")
    assert list_running(stage) == ["other_app"]
    replace_directory(stage, "commit")
    assert list_running(stage) == ["files_browser", "other_app", "shop_db"]
    assert record(stage, directory.spec.name).replaced_at


def test_a_service_follows_its_lost_nodes_directory(stage):
    start(stage, "shop_db", bind("/srv/db"), database=POSTGRES, has_content=True)
    service = stage.view.service_named("shop_db")
    stage._put(replace(service, contents=stage.view.tasks_of_service(service.id)[0].status.contents))
    stage.do("node n2", "down n1")
    stage.tick(600)
    assert not any(task.node_id == "n2" for task in stage.view.tasks())

    replace_directory(stage, "begin")
    replace_directory(stage, "commit")
    stage.tick(60)
    assert [volume.node_id for volume in stage.view.directories()] == ["n2"]
    assert any(task.node_id == "n2" and running(task) for task in stage.view.tasks())


@pytest.mark.parametrize("stack", ["shop", ""])
def test_no_operator_reads_or_replaces_its_files(stage, stack):
    start(stage, "shop_db", bind("/srv/db"), Mount(source="shop_own", target="/own"))
    view, access = stage.view, Access("ann", "u1", operator_of(stack))
    [directory], own = view.directories(), record(stage, "shop_own")
    name, move = directory.spec.name, VolumeMove(to=own.node_id, group=own.id)
    kept = f"{name}.kept-20270101-000000-abcd"

    access.authorize(
        view, [Changed(directory, replace(directory, backups=replace(directory.backups, asked=1)))]
    )
    command_permissions.authorize(access, view, ListBackups(name=name).command())
    for change in (
        Changed(directory, replace(directory, move=move.with_operation(Copy("shop_own")))),
        Changed(own, replace(own, move=move.with_operation(Copy(kept)))),
        Changed(None, Service(id="s", spec=service_spec("shop_spy", Mount(source=kept, target="/x")))),
    ):
        with pytest.raises(PermissionDenied, match=r"node's directory|may not change|may not name"):
            access.authorize(view, [change])
    for request in (ExtractBackup(name=name, path="rows"), SeedVolume(name="shop_own", source=kept)):
        with pytest.raises(PermissionDenied, match="node's directory"):
            command_permissions.authorize(access, view, request.command())
    with pytest.raises(PermissionDenied, match="node's directory"):
        access.authorize_backups(view, name)


@pytest.mark.parametrize("source", ["{{.Service.Name}}-srv", "{{.Service.Labels.data}}"])
def test_no_template_names_a_directorys_volume(source):
    spec = service_spec("pyswarm-path", Mount(source=source, target="/data")).task
    task = Task(id="t", service_name="pyswarm-path", service_labels={"data": "pyswarm-path-srv"}, spec=spec)
    with pytest.raises(Invalid, match="node's directory"):
        expand_container(task, Node(id="n1"))
