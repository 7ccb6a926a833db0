"""What a restore's connection accepts, and what happens when it ends."""

import asyncio
from contextlib import asynccontextmanager
from itertools import count
from unittest.mock import Mock

import pytest
from aiohttp.test_utils import TestClient, TestServer

from pyswarm.client import Client
from pyswarm.operations.backups.stack_restore import Filling
from pyswarm.plumbing.clock import SystemClock
from tests.unit.restore_points import list_restored, read_image, release, run, swap
from tests.unit.stack_releases import history, pinned
from tests.unit.web_client import WebClient
from web import main
from web.app import application, serving
from web.auth.authenticator import TokenAuth
from web.routes.restore_points import RESTORES


@pytest.fixture
def released(restorable_shop, project):
    release(restorable_shop, project)
    return restorable_shop


@asynccontextmanager
async def signed_in(swarm):
    async with Client.local(swarm.run_dir / "pyswarm.sock") as client:
        auth = TokenAuth(client, "ann")
        async with TestClient(TestServer(application(auth, SystemClock()))) as http:
            ui = WebClient(swarm, http, auth)
            await ui("POST", "/api/session", {"token": auth.token()})
            yield ui


async def open_plan(ui):
    (point,) = (await ui("GET", "/api/stacks/shop/restore-points"))["points"]
    socket = await ui.http.ws_connect(
        "/api/stacks/shop/restore", params={"at": point["time"]}, origin=ui.origin
    )
    assert not (await socket.receive_json())["plan"]["risks"]
    return socket


async def read_error(socket) -> str:
    return [message.json() async for message in socket][-1]["error"]


async def test_only_the_shown_risks_can_be_accepted(released):
    async with signed_in(released) as ui:
        socket = await open_plan(ui)
        writer = f"service create --yes --name resizer --mount src=shop_uploads,dst=/u {pinned(1)}"
        await asyncio.to_thread(run, released, writer)
        await socket.send_json({"accepted": ["other-data-restored"]})
        assert "other-data-restored: " in await read_error(socket)
    assert (read_image(released), list_restored(released)) == (pinned(2), [])


async def test_a_restore_runs_once_and_outlasts_its_connection(released, monkeypatch):
    has_left, fill = asyncio.Event(), Filling.run

    async def fill_later(*arguments):
        await has_left.wait()
        await fill(*arguments)

    monkeypatch.setattr(Filling, "run", fill_later)
    async with signed_in(released) as ui, asyncio.timeout(60):
        socket = await open_plan(ui)
        for _ in range(2):
            await socket.send_json({"accepted": []})
        assert "progress" in await socket.receive_json()
        await socket.close()
        has_left.set()
        while len(list_restored(released)) < 2:
            await asyncio.to_thread(released._call, swap)
    assert read_image(released) == pinned(1)
    assert [revision.restores for revision in history(released)] == [0, 0, 1]


async def test_a_managers_web_ui_is_not_idle_during_a_restore(monkeypatch):
    monkeypatch.setattr(main, "IDLE", 0.002)
    monkeypatch.setattr(main, "CHECK_PERIOD", 0.001)
    app, checks, has_ended = application(TokenAuth(Mock(), "ann"), SystemClock()), count(), asyncio.Event()
    idle, runner = main.IdleConnections(app), await serving(app)
    app[RESTORES].start(has_ended.wait())
    certificate = Mock(renew=lambda: next(checks) == 20 and has_ended.set())
    await main._run_until_idle(runner, certificate, idle)
    await runner.cleanup()
    assert has_ended.is_set()


async def test_an_unknown_zone_is_replaced_by_its_offset(released):
    async with signed_in(released) as ui:
        (point,) = (await ui("GET", "/api/stacks/shop/restore-points?zone=../Nowhere&offset=330"))["points"]
        assert point["time"].endswith(" +05:30")
        await ui("GET", "/api/stacks/shop/restore-points?offset=9999", status=400)
