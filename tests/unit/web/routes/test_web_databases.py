"""The web UI's description of a database, and the download of its dump."""

import asyncio
from dataclasses import replace

import aiohttp
import pytest

from pyswarm.errors import Invalid
from pyswarm.objects import DatabaseFiles, MountContent, Task, TaskState, TaskStatus
from tests.unit import rounds
from tests.unit.web_client import web_client_over
from web.routes import databases
from web.views.databases import describe_database

POSTGRES = DatabaseFiles(engine="postgresql", version="16")
REDIS = DatabaseFiles(engine="redis", version="7")
FAILURE = Invalid("cannot dump db: no space left")


def service_with(*found):
    contents = (
        MountContent(target=f"/{n}", has_content=True, database=files) for n, files in enumerate(found)
    )
    return replace(rounds.service("db"), contents=tuple(contents))


def serving(tmp_path, monkeypatch, *chunks):
    """A web UI whose service `db` dumps these chunks. An error among them is raised."""

    async def stream_dump(client, database):
        for chunk in chunks:
            if isinstance(chunk, Exception):
                raise chunk
            yield chunk
            await asyncio.sleep(0)

    monkeypatch.setattr(databases, "stream_dump", stream_dump)
    service = service_with(POSTGRES)
    task = Task(id="t", service_id=service.id, slot=1, status=TaskStatus(state=TaskState.RUNNING))
    return web_client_over(tmp_path, service, task)


@pytest.mark.parametrize(
    ("found", "expected"),
    [
        ([None], None),
        ([DatabaseFiles()], None),
        ([REDIS], {"engine": "Redis", "version": "7", "dumpable": False}),
        ([REDIS, POSTGRES], {"engine": "PostgreSQL", "version": "16", "dumpable": True}),
    ],
)
def test_a_service_is_described_by_its_database(found, expected):
    assert describe_database(service_with(*found)) == expected


async def test_a_whole_dump_is_a_file(tmp_path, monkeypatch):
    async with (
        serving(tmp_path, monkeypatch, b"a", b"b") as ui,
        ui.http.get("/api/services/db/dump") as response,
    ):
        assert await response.read() == b"ab"
        assert response.content_disposition.filename.startswith("db-20")


async def test_a_dump_that_cannot_begin_is_an_error_and_no_file(tmp_path, monkeypatch):
    async with serving(tmp_path, monkeypatch, FAILURE) as ui:
        assert await ui("GET", "/api/services/db/dump", status=400) == {"error": str(FAILURE)}


@pytest.mark.parametrize("error", [FAILURE, RuntimeError("a bug")])
async def test_a_dump_that_fails_later_fails_the_download(tmp_path, monkeypatch, error):
    async with (
        serving(tmp_path, monkeypatch, b"a", error) as ui,
        ui.http.get("/api/services/db/dump") as response,
    ):
        with pytest.raises(aiohttp.ClientPayloadError):
            await response.read()


async def test_a_protocol_that_cannot_tell_a_cut_from_the_end_is_refused(tmp_path, monkeypatch):
    async with serving(tmp_path, monkeypatch, b"a") as ui:
        session = aiohttp.ClientSession(version=aiohttp.HttpVersion10, cookie_jar=ui.http.session.cookie_jar)
        async with session, session.get(f"{ui.origin}/api/services/db/dump") as response:
            assert (response.status, "HTTP/1.0" in await response.text()) == (400, True)
