"""The leader verifies real restic backups on a schedule, and records the outcome of users' verifications."""

import asyncio
import json
import math
from contextlib import nullcontext
from dataclasses import replace

import pytest

from manager.core.broker import LogBroker
from manager.core.controller import Controller
from manager.core.state import State
from manager.data.backups.verifier import (
    BackupVerifier,
    record_manual_verification,
    verification_time,
    with_outcome,
)
from manager.data.transfers.locks import Locks
from node_agent.volumes.backup import BackupJob, VolumeBackups
from pyswarm import objects
from pyswarm.api import NodeReply
from pyswarm.api.node_commands import VerifyBackup
from pyswarm.errors import Invalid, NoSpace, Unavailable, named
from pyswarm.objects import Node, NodeDescription, NodeState, NodeStatus, Secret, Verification, Volume
from pyswarm.plumbing.clock import RandomIds, SystemClock
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.restic.repository import Repository
from pyswarm.specs import BackupSpec, SecretSpec, VolumeSpec
from pyswarm.status.codes import Code
from tests.memory_store import MemoryStore

HOUR, DAY = 3600.0, 86_400.0
SETTINGS = BackupSpec(to="/b", secret="key", every=DAY)
DATA = Volume(
    id="v",
    spec=VolumeSpec(name="data", backup=SETTINGS),
    node_id="home",
    backups=objects.VolumeBackups(snapshot="aaaaaaaa", destination="/b"),
)


def test_verification_is_weekly_and_backs_off_after_failures():
    volume, pauses, now = DATA, [], verification_time(DATA, SETTINGS)
    for error in (None, Unavailable("lost"), *[Invalid("damaged")] * 8, None):
        volume = with_outcome(volume, error, now)
        pauses.append((verification_time(volume, SETTINGS) - now) / HOUR)
        now += pauses[-1] * HOUR
    assert pauses == [168, 1, 1, 1, 2, 4, 8, 16, 24, 24, 168]
    for settings in (None, replace(SETTINGS, every=0), replace(SETTINGS, to="/new")):
        assert verification_time(DATA, settings) == math.inf


def test_only_a_fault_of_the_backup_makes_it_unreadable():
    assert with_outcome(DATA, Unavailable("lost"), 1.0).verification.reason is None
    sent = NodeReply.of_error(NoSpace("full"))
    assert with_outcome(DATA, sent.error(), 1.0).verification.reason.code == Code.BACKUP_UNVERIFIED
    assert type(named(sent.error_class, sent.text)) is Invalid


@pytest.mark.parametrize(
    ("node", "snapshot", "restored", "outcome"),
    [
        ("other", "latest", "aaaaaaaa11", "intact"),
        ("home", "bbbb", "bbbbbbbb11", ""),
        ("home", "latest", "", "unreadable"),
        ("home", "aaaaaaaa11", "", "unreadable"),
        ("home", "mistyped", "", ""),
        ("other", "latest", "", ""),
    ],
)
async def test_a_manual_verification_counts_for_the_newest_backup(node, snapshot, restored, outcome):
    controller = Controller(MemoryStore(), State(RandomIds()), (), SystemClock())
    result = NodeReply(kind="result", text=json.dumps({"backup": {"id": restored}}))
    async with run_concurrently(controller.run()):
        await controller.submit(lambda tx: tx.put(DATA))
        command = VerifyBackup(name="data", snapshot=snapshot).command(node)
        await record_manual_verification(
            controller, command, result if restored else NodeReply.of_error(Invalid("damaged"))
        )
        last = await controller.read(lambda view: view.get(Volume, "v").verification)
    assert ("unreadable" if last.reason else "intact" if last.at else "") == outcome


@pytest.mark.root
@pytest.mark.needs("restic")
async def test_the_schedule_finds_a_damaged_backup(tmp_path, monkeypatch):
    (data := tmp_path / "data").mkdir()
    (data / "rows").write_text("ten")
    backups = VolumeBackups(tmp_path / "volumes")
    repository = Repository(to=f"{tmp_path}/b", secret="RESTIC_PASSWORD=1", volume="data", series="v")
    (snapshot,) = await backups.save(
        [BackupJob(repository=repository, data=data, expects_repository=False)], nullcontext
    )

    async def agent(broker, node, request):
        given = Repository(to=request.to, secret=request.secret, volume=request.name, series=request.series)
        return await backups.verify(given, request.snapshot)

    monkeypatch.setattr("manager.data.backups.verifier.ask_node", agent)
    monkeypatch.setattr("manager.data.backups.verifier.FIRST_DELAY", 0.0)
    ids, clock = RandomIds(), SystemClock()
    controller = Controller(MemoryStore(), State(ids), (), clock)
    verifier = BackupVerifier(controller, LogBroker(ids), clock, ids, Locks(), bytes)
    ready, description = NodeStatus(state=NodeState.READY), NodeDescription(volume_filesystem="ext4")
    records = (
        Node(id="home", status=ready, description=description),
        Secret(id="s", spec=SecretSpec(name="key", data=repository.secret.encode())),
        replace(
            DATA,
            spec=VolumeSpec(name="data", backup=replace(SETTINGS, to=repository.to)),
            backups=objects.VolumeBackups(snapshot=snapshot, destination=repository.to),
        ),
    )

    async def outcome():
        await controller.until(lambda view: view.get(Volume, "v").verification.tried > DAY)
        return await controller.read(lambda view: view.get(Volume, "v").verification)

    async with asyncio.timeout(120), run_concurrently(controller.run(), verifier.run()):
        await controller.submit(lambda tx: [tx.put(record) for record in records])
        intact = await outcome()
        assert intact.at and intact.reason is None
        for pack in (tmp_path / "b").glob("data/*/*"):
            pack.write_bytes(bytes(pack.stat().st_size))
        long_ago = Verification(at=1.0, tried=1.0)
        await controller.submit(lambda tx: tx.put(replace(tx.view.get(Volume, "v"), verification=long_ago)))
        damaged = await outcome()
        assert (damaged.at, damaged.reason.code) == (1.0, Code.BACKUP_UNREADABLE)
