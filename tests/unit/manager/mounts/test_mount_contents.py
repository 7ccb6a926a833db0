"""What a node reports about a mount is recorded, and protects the data whatever the mount's type."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from manager.core.planner import Transaction
from manager.core.staged import Staged
from manager.core.state import State
from manager.data.risks.writer_risks import find_added_writers
from manager.dispatcher.records import report
from manager.mounts.mount_contents import find_contents, record_contents
from manager.mounts.volume_affinity import exclusive_volume
from manager.releases.digests import read_candidate
from pyswarm.identity.workloads import DEFAULTS_LABEL
from pyswarm.objects import DatabaseFiles, Service, Task, TaskState, TaskStatus, TaskStatusUpdate, Volume
from pyswarm.plumbing.clock import RandomIds
from pyswarm.rules.data.contents import declared_place
from pyswarm.rules.data.mounts import is_machine_path, is_system_path
from pyswarm.rules.secrets.values import without_values
from pyswarm.rules.volumes.volume_writers import shared_database
from pyswarm.specs import (
    STACK_LABEL,
    ContainerSpec,
    Driver,
    Mount,
    ServiceSpec,
    TaskSpec,
    VolumeSpec,
    with_container,
    with_replicas,
)
from pyswarm.status.codes import Code

POSTGRES = DatabaseFiles(engine="postgresql", version="16")
DEVICE = Driver(options={"type": "none", "o": "bind", "device": "/srv/db"})
MOUNTS = {
    "named": (Mount(source="data", target="/db"),),
    "device": (Mount(source="data", target="/db", volume_driver=DEVICE),),
    "bind": (Mount(type="bind", source="/srv/db/", target="/db"),),
    "anonymous": (Mount(target="/db"),),
    "image": (),
}


class Cluster:
    """One service, `db`, whose image declares the volume /db."""

    def __init__(self, mounts):
        container = ContainerSpec(image="postgres:16@sha256:" + "1" * 64, mounts=mounts)
        self.spec = ServiceSpec(name="db", task=TaskSpec(container=container))
        status = TaskStatus(state=TaskState.RUNNING, image_volumes=("/db",))
        self.task = Task(id="t", service_id="s", slot=1, node_id="n", spec=self.spec.task, status=status)
        self.state = State(RandomIds())
        driver = next((mount.volume_driver for mount in mounts), None) or Driver()
        self.begin()
        self.tx.put(Service(id="s", spec=self.spec))
        self.tx.put(Volume(id="v", spec=VolumeSpec(name="data", driver=driver)))

    def begin(self):
        self.tx = Transaction(self.state, 0.0)

    @property
    def service(self):
        return self.tx.view.get(Service, "s")

    def report(self, database=POSTGRES, *, has_content=True, target="/db"):
        place = declared_place(self.spec.task.container.mounts, target)
        contents = (replace(place, has_content=has_content, database=database),)
        self.task = replace(self.task, status=replace(self.task.status, contents=contents))
        record_contents(self.tx, self.task)

    def databases(self, spec=None):
        return [content.database for content in find_contents(self.tx.view, spec or self.spec)]


@pytest.mark.parametrize("kind", MOUNTS)
def test_a_database_is_known_without_its_tasks_until_it_is_emptied(kind):
    cluster = Cluster(MOUNTS[kind])
    assert not read_candidate(cluster.tx.view, cluster.spec).holds_database
    cluster.report()
    assert cluster.databases() == [POSTGRES]
    assert read_candidate(cluster.tx.view, cluster.spec).holds_database
    cluster.report(None, has_content=False)
    assert cluster.databases() == []


def test_sqlite_does_not_hold_an_apps_image_back():
    cluster = Cluster(MOUNTS["named"])
    cluster.report(DatabaseFiles(engine="sqlite"))
    assert not read_candidate(cluster.tx.view, cluster.spec).holds_database


def test_a_volume_keeps_its_record_for_another_service_and_path():
    cluster = Cluster(MOUNTS["named"])
    cluster.report()
    other = Cluster((Mount(source="data", target="/var/lib/postgresql"),)).spec
    assert cluster.databases(replace(other, name="renamed")) == [POSTGRES]


def test_an_anonymous_volume_gets_the_database_that_was_reported_before_its_first_write():
    cluster = Cluster(MOUNTS["image"])
    cluster.report()
    labels = {DEFAULTS_LABEL: "compose", STACK_LABEL: "shop"}
    cluster.tx.put(replace(cluster.service, spec=replace(cluster.spec, labels=labels)))
    cluster.tx.put(replace(cluster.task, service_name="db", service_labels=labels))

    update = TaskStatusUpdate(task_id="t", status=replace(cluster.task.status, written_volumes=("/db",)))
    report(cluster.tx, [update], SimpleNamespace(node_id="n"))

    [volume] = cluster.tx.view.inherited_volumes("db")
    assert [content.database for content in volume.contents] == [POSTGRES]


def test_another_source_at_the_same_path_inherits_nothing():
    cluster = Cluster(MOUNTS["bind"])
    cluster.report()
    assert cluster.databases(Cluster((Mount(type="bind", source="/srv/new", target="/db"),)).spec) == []


def test_a_new_empty_replica_does_not_erase_the_record():
    cluster = Cluster(MOUNTS["image"])
    cluster.report()
    cluster.tx.put(replace(cluster.service, spec=with_replicas(cluster.spec, 2)))
    cluster.report(None, has_content=False)
    assert cluster.databases() == [POSTGRES]


def test_a_path_that_the_task_does_not_mount_is_not_recorded():
    cluster = Cluster(MOUNTS["named"])
    cluster.report(target="/elsewhere")
    assert cluster.service.contents == ()


@pytest.mark.parametrize(("kind", "source"), [("bind", "/srv/db"), ("device", "data")])
def test_a_database_in_a_nodes_directory_has_one_server_at_a_time(kind, source):
    cluster = Cluster(MOUNTS[kind])
    assert exclusive_volume(cluster.tx.view, cluster.service) == ""
    cluster.report()
    assert exclusive_volume(cluster.tx.view, cluster.service) == source


@pytest.mark.parametrize(("database", "codes"), [(POSTGRES, [Code.SECOND_DATABASE_SERVER]), (None, [])])
def test_a_second_replica_on_a_bind_is_a_risk_only_for_a_database(database, codes):
    cluster = Cluster(MOUNTS["bind"])
    cluster.report(database)
    cluster.begin()
    cluster.tx.put(replace(cluster.service, spec=with_replicas(cluster.spec, 2)))
    assert [risk.code for risk in find_added_writers(Staged(cluster.tx, None))] == codes


@pytest.mark.parametrize(("node_id", "is_shared"), [("n", True), ("other", False)])
def test_two_servers_share_a_bind_only_on_one_node(node_id, is_shared):
    cluster = Cluster(MOUNTS["bind"])
    cluster.report()
    twin = Service(id="twin", spec=replace(cluster.spec, name="twin"), path_nodes={"/srv/db": node_id})
    problem = shared_database(cluster.service, [cluster.task], [cluster.service, twin])
    assert (problem is not None and "directory /srv/db" in problem.text) == is_shared


@pytest.mark.parametrize(
    ("own", "other", "is_shared"),
    [(("sh", "-c", "postgres"), ("sh", "-c", "back-up"), False), (("-c", "fsync=off"), None, True)],
)
def test_a_viewer_finds_a_second_server_only_where_an_operator_does(own, other, is_shared):
    cluster = Cluster(MOUNTS["named"])
    cluster.report()
    services = [
        Service(id=name, spec=with_container(replace(cluster.spec, name=name), args=args))
        for name, args in (("db", own), ("twin", other))
    ]
    for shown in (services, [replace(service, spec=without_values(service.spec)) for service in services]):
        assert (shared_database(shown[0], [cluster.task], shown) is not None) == is_shared


@pytest.mark.parametrize(
    ("path", "is_machine", "is_system"),
    [
        ("/", True, True),
        ("/var/run/docker.sock", True, True),
        ("/etc/localtime", True, True),
        ("/usr/share/zoneinfo/Europe/Berlin", True, True),
        ("/var/lib/containerd", True, True),
        ("/var/lib/dbus/machine-id", True, True),
        ("/var/lib/pyswarm/agent/volumes", True, True),
        ("/var/lib/postgresql", False, False),
        ("/var/www", False, False),
        ("/usr/local/app/data", False, False),
        ("/usr/share/nginx/html", False, False),
        ("/etc/letsencrypt/", False, True),
        ("/tmp", False, True),
        ("/run/media/ann/disk", False, False),
        ("/etcd", False, False),
    ],
)
def test_paths_that_are_not_data(path, is_machine, is_system):
    assert (is_machine_path(path), is_system_path(path)) == (is_machine, is_system)
