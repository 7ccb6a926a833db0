"""A stack's backups as restore points, with a manager in this process and agents that run the real restic."""

import json
import math
import time
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest

from pyswarm.objects import Volume
from pyswarm.operations.backups import on_request
from pyswarm.rules.backups.times import parse_time
from tests.integration.backup_agent import Agent, backing_up
from tests.unit.service_data import DATA, POSTGRES_16, postgres, report_content
from tests.unit.stack_releases import NODES, service, write

pytestmark = [pytest.mark.root, pytest.mark.needs("restic"), pytest.mark.timeout(900)]

DATABASE, FILES = "shop_rows", "shop_attachments"


class Shop:
    """A deployed stack with backups. By name, its files come before its database."""

    def __init__(self, swarm, agent: Agent) -> None:
        self.swarm, self.agent, self.freezes, self.unsaved = swarm, agent, [], []
        agent.commands._moves.hold = self._hold
        agent.commands._copies = self._copies

    async def _copies(self, request, exchange):
        return [{"Name": name} for name in request.names if (self.agent.root / name).exists()]

    def _hold(self, hooks, pause):
        @asynccontextmanager
        async def freeze():
            self.freezes.append(list(hooks))
            yield
            pause.seconds, pause.unsaved = 0.01, self.unsaved

        return freeze

    def volume(self, name: str) -> Volume:
        return self.swarm.objects(lambda view: view.by_name(Volume, name))

    def restore_points(self):
        return [
            m for m in self.swarm.objects(lambda view: view.stack("shop").restore_points) if not m.is_pending
        ]

    def wait_for_backup(self, name: str, after: float) -> None:
        deadline = time.monotonic() + 300
        while self.volume(name).backups.tried <= after:
            assert time.monotonic() < deadline
            time.sleep(0.05)

    def become_due(self, name: str) -> None:
        volume = self.volume(name)
        self.swarm.note(volume, backups=replace(volume.backups, at=0.5, tried=1.0))
        self.wait_for_backup(name, 1.0)

    def listing(self) -> list[dict[str, str]]:
        result = self.swarm("stack", "backups", "shop", "--format", "json")
        assert "cannot be listed" not in result.stderr
        return json.loads(result.stdout)["items"]


@pytest.fixture
def shop(swarm, project, tmp_path):
    web = service(volumes=["attachments:/files", "/srv/exports:/exports"])
    services = {"db": postgres(16, f"rows:{DATA}"), "web": web}
    write(project, services, name="shop", volumes={"rows": {}, "attachments": {}})
    swarm("deploy")
    report_content(swarm, "shop_db", DATA, POSTGRES_16)
    shop = Shop(swarm, Agent(tmp_path / "volumes"))
    for name in DATABASE, FILES:
        (shop.agent.root / name).mkdir(parents=True)
    secret = tmp_path / "restic.env"
    secret.write_text("RESTIC_PASSWORD=12345\n")
    with backing_up(swarm, shop.agent, *(node.id for node in NODES)):
        swarm("backup", "--to", str(tmp_path / "share"), "--secret-file", str(secret), "--keep", "last=1")
        shop.wait_for_backup(DATABASE, 0.0)
        yield shop


def test_a_stack_is_one_moment_whose_database_is_frozen_first(shop):
    assert shop.freezes == [[DATABASE], [FILES]]
    (point,) = shop.restore_points()
    files, database = point.volumes
    assert point.at == database.at <= files.at
    result = shop.swarm(
        "stack", "backups", "shop", "--format", "{{.ID}}|{{.Time}}|{{.Revision}}|{{.Volumes}}"
    )
    id, at, revision, volumes = result.stdout.strip().split("|")
    assert parse_time(at, time.time()) == math.floor(point.at)
    assert (id, revision, volumes) == (point.id, "1", f"{FILES}, {DATABASE}")
    assert "no backup covers /srv/exports" in result.stderr


@pytest.mark.extended
def test_a_backup_without_the_latest_writes_of_redis_is_made_and_fails_by_name(shop):
    before, shop.unsaved = shop.volume(DATABASE).backups.snapshot, ["Redis in shop_db did not save"]
    assert "Redis in shop_db did not save" in shop.swarm("volume", "backup", DATABASE, code=1).stderr
    assert shop.volume(DATABASE).backups.snapshot != before


@pytest.mark.extended
def test_the_last_whole_moment_outlasts_a_failing_member_and_then_expires_whole(shop):
    (first,) = shop.restore_points()
    away = (shop.agent.root / FILES).rename(shop.agent.root / "away")
    shop.swarm.note(shop.volume(FILES), backups=replace(shop.volume(FILES).backups, freeze=5.0))
    for _ in range(2):
        shop.become_due(DATABASE)
    partial, whole = shop.listing()
    assert whole["ID"] == first.id and partial["Notes"] == f"without {FILES} (failed)"

    newest = shop.volume(DATABASE).backups
    shop.become_due(FILES)
    assert shop.volume(DATABASE).backups == newest, "a failed retry displaces no backup"

    away.rename(shop.agent.root / FILES)
    shop.become_due(FILES)
    (last,) = shop.restore_points()
    assert [(row["ID"], row["Notes"]) for row in shop.listing()] == [(last.id, "")]


@pytest.mark.extended
def test_a_requested_backup_chooses_no_volume(shop, monkeypatch):
    monkeypatch.setattr(on_request, "pending_images", lambda *_: ())  # these agents have no images
    shop.swarm("volume", "backup", DATABASE)
    assert len(shop.restore_points()[-1].volumes) == 2
    shop.swarm("backup", "--now")
    assert shop.volume(DATABASE).backups.is_unchosen and len(shop.restore_points()) == 3


@pytest.mark.extended
def test_backups_are_listed_without_a_record_and_without_the_stack(shop):
    (first,) = shop.restore_points()
    shop.swarm._call(lambda tx: tx.delete(first))
    (derived,) = shop.listing()
    assert (derived["Revision"], derived["Volumes"]) == ("1", f"{FILES}, {DATABASE}")

    shop.swarm("volume", "backup", DATABASE)
    shop.swarm("stack", "rm", "shop")
    assert [row["Notes"] for row in shop.listing()] == [
        "stack rm",
        "requested; of a removed stack",
        "its code is unknown",
    ]
    for name in DATABASE, FILES:
        shop.swarm._call(lambda tx, name=name: tx.delete(tx.view.by_name(Volume, name)))
    assert [row["Revision"] for row in shop.listing()] == ["1", "1"]
