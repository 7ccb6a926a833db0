"""Whichever command replaces a stack's data, the old data becomes a restore point, and `pre_deploy` becomes due."""

import asyncio
import time
from dataclasses import replace

import pytest

from manager.mounts.volume_generations import kept_volume
from pyswarm.client import Client
from pyswarm.errors import Conflict
from pyswarm.identity.one_off import ONE_OFF_LABEL
from pyswarm.objects import Service, Volume, VolumeMove
from pyswarm.objects.volume_operations import Copy
from pyswarm.operations.backups.serving import wait_until_serving
from pyswarm.operations.volumes.events import Notice
from pyswarm.operations.volumes.replacing import ReplacementPlan, replace_data
from pyswarm.operations.volumes.starting import start_on_new_data
from pyswarm.plumbing.clock import SystemClock
from pyswarm.remote.wait import NotConverged
from tests.unit import stack_releases
from tests.unit.stack_releases import hooked, specs, write


@pytest.fixture
def shop(swarm, project):
    swarm.played.answers["volume.checkpoint"] = {}
    write(project, {"web": hooked(1, volumes=["data:/data"])}, volumes={"data": {}})
    swarm("stack", "deploy", "shop")
    return swarm


def swap(tx):
    """Play the node that swaps the data and keeps the old. Returns whether it was its turn."""
    volume = tx.view.by_name(Volume, "shop_data")
    if isinstance(volume.operation, Copy) and not volume.move.is_filled:
        tx.put(replace(volume, move=replace(volume.move, is_filled=True)))
    if volume.move is None or volume.move.phase != "finishing":
        return False
    kept = kept_volume("kept", volume, "shop_data.kept-1", volume.node_id, "replaced")
    tx.put(replace(kept, kept_at=volume.move.since))
    tx.put(replace(volume, move=replace(volume.move, phase="finished")))
    return True


async def play_swap(shop):
    while not await asyncio.to_thread(shop._call, swap):  # noqa: ASYNC110 - the manager runs in another thread
        await asyncio.sleep(0.02)


def copy(shop):
    home = shop.objects(lambda view: view.by_name(Volume, "shop_data").node_id)
    shop("volume", "create", "other")
    shop("volume", "update", "--node", home, "other")
    shop("volume", "copy", "-d", "other", "shop_data")
    asyncio.run(asyncio.wait_for(play_swap(shop), 30))


def replacement(shop, **fields):
    async def run():
        async with Client.local(shop.run_dir / "pyswarm.sock") as client:
            replacement = ReplacementPlan(
                subject=await client.get(Service, "shop_web"),
                volumes=["shop_data"],
                paused=[],
                cause="database load",
                **fields,
            )
            await asyncio.gather(
                replace_data(client, replacement, lambda _: asyncio.sleep(0)), play_swap(shop)
            )

    asyncio.run(asyncio.wait_for(run(), 60))


def count_migrations(shop):
    return sum(ONE_OFF_LABEL in task.service_labels for task in shop.started)


def is_due(shop):
    return shop.objects(lambda view: view.service_named("shop_web").is_pre_deploy_due)


@pytest.mark.parametrize(("command", "cause"), [(copy, "volume copy"), (replacement, "database load")])
def test_the_old_data_becomes_a_moment_with_the_old_code(shop, command, cause):
    command(shop)
    [point] = shop.objects(
        lambda view: [m for m in view.stack("shop").restore_points if m.kind == "replaced"]
    )
    assert (point.cause, point.revision, point.is_pending) == (cause, 1, False)
    assert [(volume.name, volume.kept) for volume in point.volumes] == [("shop_data", "shop_data.kept-1")]


def test_a_replacement_waits_for_the_migration(shop):
    replacement(shop)
    assert (count_migrations(shop), is_due(shop)) == (2, False)
    assert "up to date" in shop("stack", "deploy", "shop").stdout


@pytest.mark.parametrize("can_ask_again", [True, False])
def test_a_commit_whose_answer_is_lost_is_never_called_undone(shop, monkeypatch, can_ask_again):
    send = Client.replacement

    async def lose_answer(client, request):
        if request.action == "abandon" and not can_ask_again:
            raise Conflict("no answer")
        volumes = await send(client, request)
        if request.action == "commit":
            raise Conflict("no answer")
        return volumes

    monkeypatch.setattr(Client, "replacement", lose_answer)
    if can_ask_again:
        replacement(shop)
        assert count_migrations(shop) == 2
    else:
        with pytest.raises(Conflict, match="either its old or its new data"):
            replacement(shop)


def test_a_copy_is_migrated_without_a_client(shop):
    copy(shop)
    deadline = time.monotonic() + 10
    while is_due(shop) and time.monotonic() < deadline:
        time.sleep(0.02)
    assert (count_migrations(shop), is_due(shop)) == (2, False)


def test_the_wait_on_new_data_shows_a_crash_as_an_event(swarm, project):
    async def wait():
        async with Client.local(swarm.run_dir / "pyswarm.sock") as client:
            await start_on_new_data(client, "shop", await client.services(), events.append)

    events = []
    stack_releases.write(project, {"web": stack_releases.service(**stack_releases.CRASH)}, name="shop")
    swarm("deploy", "-d")
    with pytest.raises(NotConverged):
        asyncio.run(wait())
    assert sum("shop_web" in event.text for event in events if isinstance(event, Notice)) == 1


def test_the_wait_after_a_copy_reports_a_failed_migration(shop):
    async def wait(started):
        async with Client.local(shop.run_dir / "pyswarm.sock") as client:
            await wait_until_serving(client, started, [], [], lambda _: None, SystemClock())

    def break_command(tx):
        web = tx.view.service_named("shop_web")
        tx.put(replace(web, spec=replace(web.spec, pre_deploy=("CRASH",))))

    shop._call(break_command)
    copy(shop)
    data = shop.objects(lambda view: view.by_name(Volume, "shop_data"))
    started = replace(data, move=VolumeMove(to=data.node_id, group=data.id, source="other"))
    with pytest.raises(NotConverged, match="pre_deploy command of shop_web failed"):
        asyncio.run(asyncio.wait_for(wait(started), 30))


def test_a_migration_that_fails_on_the_new_data_stays_due_until_a_deploy(shop):
    with pytest.raises(
        NotConverged,
        match=r"(?s)pre_deploy command of shop_web failed.*exit \(3\).*was replaced.*restore shop --undo",
    ):
        replacement(shop, change_spec=lambda spec: replace(spec, pre_deploy=("CRASH",)))
    assert is_due(shop)
    assert "`pyswarm logs shop_web-pre-deploy-" in " ".join(shop("why", "shop_web").stdout.split())

    assert "up to date" not in shop("stack", "deploy", "shop").stdout

    assert not is_due(shop) and list(specs(shop)) == ["shop_web"]


def test_a_deploy_takes_over_from_a_migration_that_cannot_start(shop):
    def make_due(tx):
        web = tx.view.service_named("shop_web")
        tx.put(replace(web, spec=replace(web.spec, pre_deploy=("HANG",)), data_replaced_at=tx.now))

    shop._call(make_due)
    shop.wait_for(lambda view: view.service_named("shop_web").pre_deploy_job or None)
    shop("stack", "deploy", "shop")
    assert not is_due(shop) and list(specs(shop)) == ["shop_web"]


def test_an_unchanged_deploy_runs_a_migration_that_is_still_due(shop):
    def cancel(tx):
        tx.put(replace(tx.view.service_named("shop_web"), data_replaced_at=tx.now, pre_deploy_job="removed"))

    shop._call(cancel)
    assert "runs on the replaced data" in shop("stack", "deploy", "--dry-run", "shop").stdout

    assert "up to date" not in shop("stack", "deploy", "shop").stdout

    assert (count_migrations(shop), is_due(shop)) == (2, False)
    assert "up to date" in shop("stack", "deploy", "shop").stdout
