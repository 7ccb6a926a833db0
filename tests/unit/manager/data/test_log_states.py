"""When log is uploaded, when a history gets a base copy, and which one raises an alarm."""

import asyncio
from dataclasses import replace
from itertools import pairwise
from types import SimpleNamespace

import pytest

from manager.core.state import State
from manager.data.backups import log_states, log_worker
from manager.data.backups.attempts import Attempt
from manager.data.backups.log_states import GAP_NOTICE, Server
from manager.data.backups.log_worker import MAX_LOSS, LogWorker
from manager.data.backups.runs import BackupRun
from manager.data.backups.steps import Part
from manager.data.replicas.replication import backups_due, next_backup
from manager.data.transfers.transfer import backup_of
from node_agent.volumes.postgres_log.log_shipper import FLUSH_DELAY
from pyswarm.diagnosis.backup_protection import Status, protection
from pyswarm.errors import Invalid, Unavailable
from pyswarm.objects import (
    Cluster,
    DatabaseFiles,
    Generation,
    MountContent,
    Node,
    NodeState,
    NodeStatus,
    Secret,
    Task,
    Volume,
    VolumeBackups,
)
from pyswarm.plumbing.clock import SeededIds
from pyswarm.plumbing.concurrency import within
from pyswarm.specs import BackupSpec, ClusterSpec, DataBackupSpec, SecretSpec, VolumeSpec
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason
from tests.sim import clock

FILES = DatabaseFiles(engine="postgresql", version="16")
SCHEDULE = DataBackupSpec(every=86_400, keep={"last": "1"}, point_in_time=86_400)
CLUSTER = Cluster(id="c", spec=ClusterSpec(backup=BackupSpec(to="/b", secret="restic"), data_backup=SCHEDULE))
NEW = Volume(
    id="v",
    spec=VolumeSpec(name="db"),
    node_id="n",
    contents=(MountContent(target="/data", database=FILES),),
    backups=VolumeBackups(at=1, tried=1),
)


def view_of(volume):
    state = State(SeededIds(1))
    secret = Secret(id="s", spec=SecretSpec(name="restic", data=b"RESTIC_PASSWORD=x"))
    state.load([CLUSTER, secret, Node(id="n", status=NodeStatus(state=NodeState.READY)), volume], 0)
    return state.view


def request(volume, files=FILES):
    return log_states.ship_request(
        view_of(volume), volume, Server(Task(id="t"), files, True, "/data", "/"), bytes, "x"
    )


def upload(volume, history, now):
    shipped = {"history": history, "position": now, "at": now, "has_more": False}
    return replace(volume, log=log_states.after_upload(volume, request(volume), shipped, None, now))


def backed_up(volume, now):
    return replace(volume, backups=replace(next_backup(volume, now), at=now))


def status(volume):
    return next(entry.status for entry in protection(CLUSTER, None, [volume], (), 0) if entry.kind == "log")


def test_a_history_is_protected_once_it_has_a_base_copy():
    assert (request(NEW).log_to, backup_of(view_of(NEW), NEW, bytes).log_mark) == ("/b/log-db", "")
    volume = upload(NEW, "a", 100)
    assert status(volume) == Status.PENDING and backups_due(view_of(volume), 101)[0]
    assert backup_of(view_of(volume), volume, bytes).log_mark == "a:100"
    volume = backed_up(volume, 101)
    assert status(volume) == Status.PROTECTED and not backups_due(view_of(volume), 102)[0]
    assert upload(volume, "a", 120) == volume, "each write of the record would cause a backup of the state"


def test_a_backup_that_was_planned_before_a_history_is_not_its_base_copy():
    volume = replace(upload(NEW, "a", 100), backups=backed_up(NEW, 101).backups)
    assert status(volume) == Status.PENDING and backups_due(view_of(volume), 102)[0]


def test_a_gap_is_a_problem_until_it_was_notified_and_has_a_base_copy():
    volume = upload(backed_up(upload(NEW, "a", 100), 101), "b", 200)
    assert volume.log.reason.code == Code.LOG_GAP and backups_due(view_of(volume), 201)[0]
    assert status(upload(volume, "b", 201 + GAP_NOTICE)) == Status.FAILED
    assert status(upload(backed_up(volume, 201), "b", 220)) == Status.FAILED
    assert status(upload(backed_up(volume, 201), "b", 201 + GAP_NOTICE)) == Status.PROTECTED


@pytest.mark.parametrize("generation", [Generation(id="v", epoch=1), Generation(id="restored", epoch=1)])
def test_moved_or_replaced_data_begins_a_history_without_an_alarm(generation):
    volume = replace(backed_up(upload(NEW, "a", 100), 101), generation=generation)
    assert not request(volume).history and not backup_of(view_of(volume), volume, bytes).log_mark
    assert upload(volume, "b", 200).log.reason is None


@pytest.mark.parametrize("version", ["9.6", "12"])
def test_a_server_that_cannot_bound_its_slot_is_refused(version):
    with pytest.raises(Invalid, match="upgrade it to 13 or later"):
        request(NEW, replace(FILES, version=version))


def test_only_a_real_error_delays_the_next_base_copy():
    def fail(volume, error):
        stored = []
        attempt = Attempt(BackupRun([[volume]], frozenset("v")), {"v": next_backup(volume, 100)}, {})
        failures = {Part([volume], error=error): reason(Code.BACKUP_FAILED, detail=str(error))}
        attempt.record(SimpleNamespace(view=view_of(volume), put=stored.append), failures)
        return stored[0], backups_due(view_of(stored[0]), 100)[1] - 100

    volume, delays = upload(NEW, "first", 50), []
    for error in Unavailable("lost"), Unavailable("lost"), Invalid("denied"), Unavailable("lost"):
        volume, delay = fail(volume, error)
        delays.append(delay)
    assert delays == [2, 4, 900, 2]


@pytest.mark.parametrize(("duration", "most_uploads"), [(1.5, 69), (10.0, 83)])
def test_an_hour_of_commits_needs_few_uploads_and_none_is_late(monkeypatch, duration, most_uploads):
    time, view, starts = clock.VirtualClock(), view_of(NEW), []

    async def ask_node(broker, node_id, request):
        shipped = {"history": "h", "position": 1, "at": time.now(), "has_more": False}
        if request.may_defer:
            return {**shipped, "is_deferred": True}
        starts.append(time.now())
        await asyncio.sleep(duration)
        return shipped

    async def read(question):
        return question(view)

    monkeypatch.setattr(log_worker, "ask_node", ask_node)
    monkeypatch.setattr(log_states, "find_server", lambda *_: Server(Task(id="t"), FILES, True, "/data", "/"))
    controller = SimpleNamespace(read=read, submit=lambda write: asyncio.sleep(0))
    clock.run(within(3600, LogWorker(controller, None, time, SeededIds(1), bytes).run()))

    assert 60 < len(starts) <= most_uploads
    assert max(later - earlier for earlier, later in pairwise(starts)) + duration + FLUSH_DELAY < MAX_LOSS
