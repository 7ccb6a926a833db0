"""A restore, copy or move of a volume ends when its services serve."""

import asyncio
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest

from pyswarm.client import Client
from pyswarm.objects import (
    DatabaseFiles,
    Meta,
    MountContent,
    TaskState,
    TaskStatus,
    UpdateStatus,
    Volume,
    VolumeMove,
)
from pyswarm.operations.backups import serving
from pyswarm.operations.backups.events import Starting
from pyswarm.operations.volumes.copies import ReplacedData
from pyswarm.plumbing.clock import SystemClock
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.remote.wait import NotConverged
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason
from pyswarm.status.risks import RiskCode, new_risk
from pyswarm.transport.consent import Consent
from tests.golden.stage import Stage
from tests.unit.cli_manager import CliManager


@asynccontextmanager
async def after_restore(tmp_path, db="image=a:1 restart.condition=none", risks=(), **service_fields):
    """Provide the manager, the task of `db`, a queue of the events, and the wait. `other` never starts."""
    stage = Stage(
        "node n1",
        f"create db volume=data {db}",
        "create other image=a:1",
    )
    view = stage.view
    (volume,) = view.volumes()
    services = [replace(service, **service_fields) for service in view.services()]
    tasks = [replace(task, status=TaskStatus(state=TaskState.STARTING)) for task in view.tasks()]
    objects = [replace(obj, meta=Meta()) for obj in (*view.nodes(), *services, *tasks, volume)]
    restoring = replace(volume, move=VolumeMove(to="n1", group=volume.id, snapshot="latest"))
    events, replaced = asyncio.Queue(), [ReplacedData(volume, kept_in="data.kept-1", point_id="k1")]
    with CliManager(tmp_path, objects=objects) as manager:
        async with Client.local(tmp_path / "pyswarm.sock") as client:
            client.consent = Consent(warn=print)
            client.consent.last_risks = risks
            wait = serving.wait_until_serving(
                client, restoring, [], replaced, events.put_nowait, SystemClock()
            )
            async with run_concurrently(wait) as (waiting,):
                yield manager, next(task for task in tasks if task.service_name == "db"), events, waiting


async def test_the_wait_ends_when_the_volumes_service_runs(tmp_path):
    async with after_restore(tmp_path) as (manager, task, events, waiting):
        assert await events.get() == Starting(["db"])
        assert not waiting.done()
        manager.report(task, TaskStatus(state=TaskState.RUNNING, timestamp=1.0, running_since=1.0))
        await waiting
        assert events.empty()


async def test_a_service_that_fails_on_the_data_is_an_error_that_names_the_kept_data(tmp_path):
    async with after_restore(tmp_path) as (manager, task, events, waiting):
        await events.get()
        manager.report(task, TaskStatus(state=TaskState.FAILED, err="task: non-zero exit (1)"))
        with pytest.raises(
            NotConverged,
            match=r"(?s)data is in place.*service db.*`pyswarm volume restore --snapshot k1 data`",
        ):
            await waiting


async def test_a_failure_is_reported_while_the_wait_goes_on(tmp_path):
    async with after_restore(tmp_path) as (manager, task, events, waiting):
        await events.get()
        manager.report(task, TaskStatus(state=TaskState.STARTING, err="the health check fails"))
        assert "the health check fails" in (await events.get()).text
        assert not waiting.done()


async def test_a_service_that_waits_for_another_volume_is_named_and_not_awaited(tmp_path, monkeypatch):
    monkeypatch.setattr(serving, "BLOCKED_WAIT", 0.1)
    async with after_restore(tmp_path) as (manager, task, events, waiting):
        await events.get()
        cause = reason(Code.WAITING_FOR_VOLUME_RESTORE, volume="uploads")
        manager.report(task, TaskStatus(state=TaskState.PENDING, err=cause.text, reason=cause))
        await waiting
        assert "db.1: pending: waiting for the volume uploads" in events.get_nowait().text


async def test_an_update_that_was_paused_before_is_no_failure_of_the_restore(tmp_path):
    async with after_restore(tmp_path, update_status=UpdateStatus(state="paused")) as (_, _, events, waiting):
        await waiting
        assert "its update is paused" in events.get_nowait().text


async def test_a_database_that_cannot_open_the_restored_files_is_not_awaited(tmp_path, monkeypatch):
    monkeypatch.setattr(serving, "DIAGNOSIS_PERIOD", 0.05)
    async with after_restore(tmp_path, db="image=mariadb:10.11") as (manager, task, events, waiting):
        await events.get()
        [mount], [volume] = task.spec.container.mounts, manager.objects(lambda view: list(view.all(Volume)))
        files = DatabaseFiles(engine="mariadb", version="11.8")
        content = MountContent(source="data", target=mount.target, has_content=True, database=files)
        manager.note(volume, contents=(content,))
        manager.report(task, TaskStatus(state=TaskState.FAILED, err="exit 1", contents=(content,)))
        with pytest.raises(
            NotConverged, match=r"(?s)data is in place.*service db: .*11\.8.*brings the database back"
        ):
            await waiting


async def test_a_failure_that_the_leader_has_foreseen_is_not_awaited(tmp_path):
    risk = new_risk(
        RiskCode.DATABASE_VERSION_MISMATCH, "db would be down. Upgrade it", service="db", files="15"
    )
    async with after_restore(tmp_path, risks=[risk]) as (_, _, _, waiting):
        with pytest.raises(NotConverged, match=r"(?s)data is in place.*Upgrade it.*volume restore"):
            await asyncio.wait_for(waiting, 10)
