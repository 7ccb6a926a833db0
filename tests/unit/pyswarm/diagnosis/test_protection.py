"""The status of the backups, and how `backup --status`, `doctor`, `why` and notifications show it."""

import time
from dataclasses import replace

import pytest

from manager.notifications import problems
from pyswarm.api import StateBackup
from pyswarm.diagnosis.backup_protection import describe_left_out, protection
from pyswarm.objects import (
    Cluster,
    DatabaseFiles,
    ImageBackup,
    Meta,
    MountContent,
    Service,
    Verification,
    Volume,
    VolumeBackups,
)
from pyswarm.rules.volumes.changed_files import UNTIL_CHANGED_LABEL
from pyswarm.specs import (
    BackupSpec,
    ClusterSpec,
    ContainerSpec,
    DataBackupSpec,
    Driver,
    Mount,
    ServiceMode,
    ServiceSpec,
    TaskSpec,
    VolumeSpec,
)
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason, with_backup_failure
from tests.unit.answers import ask
from tests.unit.cli_manager import CliManager

NOW, DAY = time.time(), 86_400.0
OLD = Meta(updated_at=NOW - 9 * DAY)
STATE_ONLY = Cluster(id="c", meta=OLD, spec=ClusterSpec(backup=BackupSpec(to="/b", secret="s")))
ALL = replace(STATE_ONLY, spec=replace(STATE_ONLY.spec, data_backup=DataBackupSpec(every=DAY)))
DONE = VolumeBackups(at=NOW - 7300, snapshot="1", destination="/b/volumes")
DATA = Volume(id="v", meta=OLD, spec=VolumeSpec(name="data"), node_id="n1", backups=DONE)
NEVER = replace(DATA, backups=VolumeBackups())
LATE = replace(DATA, backups=replace(DONE, at=NOW - 2 * DAY))
FAILED = replace(DATA, backups=replace(DONE, trouble="full"))
UNREADABLE = replace(DATA, verification=Verification(reason=reason(Code.BACKUP_UNREADABLE, detail="bad")))
BOUND_FILE = VolumeSpec(per_node=True, labels={UNTIL_CHANGED_LABEL: "true"})
UNSCHEDULED = VolumeSpec(name="data", backup=BackupSpec(to="/b/volumes", secret="s"))


@pytest.mark.parametrize(
    ("cluster", "volume", "status"),
    [
        (ALL, DATA, "protected"),
        (STATE_ONLY, DATA, "not protected"),
        (STATE_ONLY, UNREADABLE, "not protected"),
        (ALL, replace(DATA, spec=VolumeSpec(labels={"pyswarm.backup": "false"})), "opted out"),
        (ALL, replace(DATA, spec=VolumeSpec(per_node=True)), "not protected"),
        (ALL, replace(NEVER, node_id=""), "pending"),
        (replace(ALL, meta=Meta(updated_at=NOW)), NEVER, "pending"),
        (ALL, replace(DATA, backups=replace(DONE, destination="/former/volumes")), "pending"),
        (ALL, replace(NEVER, spec=BOUND_FILE, node_id=""), "in the project"),
        (STATE_ONLY, replace(NEVER, spec=BOUND_FILE), "not protected"),
        (ALL, NEVER, "late"),
        (ALL, LATE, "late"),
        (ALL, FAILED, "failed"),
        (
            ALL,
            replace(DATA, backups=with_backup_failure(DONE, reason(Code.PRUNE_FAILED, detail="no"))),
            "protected",
        ),
        (ALL, UNREADABLE, "unreadable"),
        (ALL, replace(DATA, verification=Verification(reason=reason(Code.BACKUP_UNVERIFIED))), "unverified"),
        (ALL, replace(LATE, spec=UNSCHEDULED), "on request"),
        (ALL, replace(NEVER, spec=UNSCHEDULED), "not protected"),
    ],
)
def test_the_status_of_a_volume(cluster, volume, status):
    assert protection(cluster, None, [volume], (), NOW)[1].status == status


@pytest.mark.parametrize(
    ("report", "status"),
    [
        ({"late_at": NOW + 1}, "pending"),
        ({"late_at": NOW + 1, "sent_at": NOW}, "protected"),
        ({"late_at": NOW - 1, "sent_at": 1.0}, "late"),
        ({"late_at": NOW + 1, "sent_at": NOW, "error": "refused"}, "failed"),
    ],
)
def test_the_status_of_the_state(report, status):
    assert protection(ALL, StateBackup(destination="/b", **report), (), (), NOW)[0].status == status


def test_a_destination_that_is_hidden_for_its_password_still_protects():
    hidden = replace(ALL, spec=replace(ALL.spec, backup=None))
    volume = replace(DATA, backups=replace(DONE, destination="rest:https://u:pw@h/volumes"))
    report = StateBackup(destination="rest:https://u:***@h", sent_at=NOW, late_at=NOW)
    entries = protection(hidden, report, [volume], (), NOW)
    assert [entry.status for entry in entries] == ["protected"] * 2 and ":pw@" not in str(entries)


def mounting(name, *mounts, **spec):
    task = TaskSpec(container=ContainerSpec(image="app", mounts=mounts))
    return Service(id=name, spec=ServiceSpec(name=name, task=task, **spec))


@pytest.mark.parametrize(
    ("spec", "statuses"),
    [
        ({}, ["pending"]),
        ({"mode": ServiceMode(kind="global")}, ["not protected"]),
        ({"volumes_per_slot": True}, []),
    ],
)
def test_a_volume_is_pending_only_if_it_will_get_a_home_node(spec, statuses):
    service = mounting("app", Mount(source="data", target="/data"), **spec)
    entries = protection(ALL, None, [replace(NEVER, node_id="")], [service], NOW)
    assert [entry.status for entry in entries if entry.kind == "volume"] == statuses


def driven(**options):
    return {"driver": Driver(name="local", options=options)}


@pytest.mark.parametrize(
    ("spec", "read_only", "is_lacking"),
    [
        ({}, False, False),  # never written
        ({"per_node": True}, False, True),
        ({"per_node": True}, True, False),
        ({"per_node": True, "labels": {"pyswarm.backup": "false"}}, False, False),
        (driven(type="nfs", device=":/data"), False, True),
        (driven(type="nfs", device=":/data"), True, False),
        (driven(type="tmpfs", device="tmpfs"), False, False),
        (driven(type="none", o="bind", device="/var/log"), False, False),
    ],
)
def test_a_backup_lacks_only_written_data(spec, read_only, is_lacking):
    service = mounting("app", Mount(source="data", target="/data", read_only=read_only))
    entries = protection(ALL, None, [Volume(id="v", spec=VolumeSpec(name="data", **spec))], [service], NOW)
    assert any(entry.is_lacking for entry in entries) == bool(describe_left_out(entries, ())) == is_lacking


@pytest.mark.parametrize(
    ("labels", "status"), [({}, "not protected"), ({"pyswarm.backup": "false"}, "opted out")]
)
def test_a_volume_with_a_template_in_its_name_is_listed(labels, status):
    mount = Mount(source="data-{{.Node.ID}}", target="/data", volume_labels=labels)
    content = MountContent(source=mount.source, target="/data", has_content=True)
    entry = protection(ALL, None, [], [replace(mounting("app", mount), contents=(content,))], NOW)[1]
    assert (entry.name, entry.status, entry.is_lacking) == ("app:/data", status, not labels)


def test_writable_bind_mounts_are_listed_as_not_protected(tmp_path):
    def bind(source, **options):
        return Mount(type="bind", source=source, target=source, **options)

    web = mounting(
        "web", bind("/srv/media/"), bind("/srv/site", read_only=True), bind("/var/run/docker.sock")
    )
    with CliManager(tmp_path, objects=[Cluster(id="c"), web, mounting("job", bind("/srv/media"))]) as pyswarm:
        rows = ask(pyswarm, "backup --status")["items"]
        assert [(row["Name"], row["Status"], row["Detail"]) for row in rows if row["Kind"] == "bind"] == [
            ("/srv/media", "not protected", "no task of job, web has found it on a node's own disk")
        ]
        assert "these bind mounts: /srv/media." in " ".join(
            pyswarm("doctor", "--all", code=None).stdout.split()
        )


def test_postgresql_in_a_directory_is_listed_as_having_no_log():
    cluster = replace(ALL, spec=replace(ALL.spec, data_backup=DataBackupSpec(every=DAY, point_in_time=DAY)))
    content = MountContent(target="/data", database=DatabaseFiles(engine="postgresql", version="16"))
    directory = replace(DATA, node_path="/srv/db", contents=(content,))
    _, files, log = protection(cluster, None, [directory], [], NOW)
    assert (files.status, log.kind, log.status) == ("protected", "log", "not protected")
    assert "volume" in log.remedy and not log.is_lacking


def test_the_status_of_images():
    images = (
        ImageBackup(reference="built", snapshot="1", at=NOW),
        ImageBackup(reference="lost", reason=reason(Code.BACKUP_FAILED, detail="gone")),
        ImageBackup(reference="pulled", in_registry=True),
    )
    service = Service(id="s", spec=ServiceSpec(name="s", task=TaskSpec(container=ContainerSpec(image="new"))))
    entries = protection(replace(ALL, image_backups=images), None, (), [service], NOW)[1:]
    assert [entry.status for entry in entries] == ["protected", "failed", "in a registry", "pending"]


def test_a_failed_backup_of_an_image_is_notified(tmp_path):
    lost = ImageBackup(reference="web:1@sha256:ab", reason=reason(Code.BACKUP_FAILED, detail="gone"))
    with CliManager(tmp_path, objects=[replace(ALL, image_backups=(lost,))]) as pyswarm:
        (problem,) = pyswarm.objects(lambda view: problems.find(view, {}, NOW)).values()
    assert (problem.notice.title, problem.notice.body) == ("The backup of image web:1 has failed", "gone")


@pytest.mark.parametrize(
    ("time_left", "code", "titles"),
    [
        (1, None, []),
        (-1, None, ["is late"]),
        (1, Code.BACKUP_UNREADABLE, ["is unreadable"]),
        (1, Code.BACKUP_UNVERIFIED, ["could not be verified"]),
    ],
)
def test_a_problem_of_the_states_backup_is_notified(tmp_path, time_left, code, titles):
    cluster = replace(ALL, state_verification=Verification(reason=code and reason(code, detail="bad")))
    report = StateBackup(destination="/b", sent_at=1.0, late_at=NOW + time_left)
    with CliManager(tmp_path, objects=[cluster]) as pyswarm:
        found = pyswarm.objects(lambda view: problems.find(view, {}, NOW, state_backup=report))
    assert [problem.notice.title for problem in found.values()] == [
        f"The backup of the cluster's state {title}" for title in titles
    ]


def test_a_cluster_without_settings_gets_a_note_and_no_problem(tmp_path):
    with CliManager(tmp_path, objects=[Cluster(id="c"), NEVER]) as pyswarm:
        assert "volume data not protected" in " ".join(pyswarm("backup", "--status", code=1).stdout.split())
        assert "nor are these volumes: data." in " ".join(pyswarm("doctor", "--all").stdout.split())
        assert "needs --status" in pyswarm("backup", "--list", "--format", "yaml", code=None).stderr


@pytest.mark.parametrize(
    ("volume", "status", "title"),
    [
        (LATE, "late", "is late"),
        (FAILED, "failed", "has failed"),
        (UNREADABLE, "unreadable", "is unreadable"),
    ],
)
def test_a_problem_under_the_clusters_settings_is_shown_and_notified(tmp_path, volume, status, title):
    with CliManager(tmp_path, objects=[ALL, volume]) as pyswarm:
        rows = ask(pyswarm, "backup --status")["items"]
        assert [(row["Status"], row["Problem"]) for row in rows if row["Name"] == "data"] == [(status, True)]
        for command in (("doctor", "--all"), ("doctor",)):
            assert "backups: 1 problem\n  - volume data: " in pyswarm(*command, code=1).stdout
        pyswarm("why", "data", code=1)
        notices = [
            each.notice for each in pyswarm.objects(lambda view: problems.find(view, {}, NOW)).values()
        ]
        assert [notice.title for notice in notices] == [f"The backup of volume data {title}"]


def test_a_restore_point_is_not_listed_as_unprotected():
    spec = VolumeSpec(name="data.kept", labels={"pyswarm.kept-of": "data"})
    checkpoint = replace(NEVER, id="k", spec=spec, is_checkpoint=True, expires_at=NOW + 1)
    entries = protection(ALL, None, [DATA, checkpoint], [], NOW)
    assert [entry.name for entry in entries if entry.kind == "volume"] == ["data"]
