"""The real restic against a loopback server that answers like S3 without the bucket. It also acts as an HTTP proxy."""

import asyncio
import os
import re
from types import SimpleNamespace

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from node_agent.volumes.postgres_log.log_repository import LogRepository
from pyswarm.api.node_commands import ListLog
from pyswarm.errors import Invalid
from pyswarm.restic.repository import STALL_TIMEOUT, Repository, prepare_repository, run_once
from pyswarm.rules.backups.log_windows import LogSource, Window
from pyswarm.transport import node_proxy
from tests.e2e import backup_servers

pytestmark = pytest.mark.needs("restic")
SECRET = "RESTIC_PASSWORD=1\nAWS_ACCESS_KEY_ID=a\nAWS_SECRET_ACCESS_KEY=b\n"
"""Without a region, restic first asks for the bucket's location, and that answer says that it is missing."""


@pytest.fixture
async def s3():
    async def answer(request):
        code, text, status = "NoSuchBucket", "The specified bucket does not exist", 404
        if request.method == "PUT":
            code, text, status = "AccessDenied", "no new buckets", 403
        body = f"<Error><Code>{code}</Code><Message>{text}</Message></Error>"
        return web.Response(status=status, text=body, content_type="application/xml")

    async with RawTestServer(answer, host="127.0.0.1") as server:
        yield f"http://127.0.0.1:{server.port}"


async def prepare(server, secret="", *, expected=True):
    repository = Repository(to=f"s3:{server}/backups", secret=SECRET + secret)
    async with asyncio.timeout(STALL_TIMEOUT / 2):  # without waiting for the stall check
        await prepare_repository(repository, expected=expected, command="new")


async def test_a_missing_bucket_is_reported_or_created(s3):
    with pytest.raises(Invalid, match=r"earlier backups is missing.*bucket does not exist"):
        await prepare(s3)
    with pytest.raises(Invalid, match="no new buckets"):
        await prepare(s3, expected=False)


@pytest.mark.parametrize("variable", ["", "HTTP_PROXY", "http_proxy"])
async def test_restic_uses_the_proxy_of_the_secret_or_else_of_the_node(s3, monkeypatch, variable):
    monkeypatch.setattr(node_proxy, "_current", node_proxy.current())
    node_proxy.configure("http://127.0.0.1:1" if variable else s3, ())
    with pytest.raises(Invalid, match="bucket does not exist"):
        await prepare("http://s3.invalid", variable and f"{variable}={s3}")


@pytest.mark.root
@pytest.mark.extended
@pytest.mark.needs("weed")
async def test_an_upload_of_log_makes_at_most_ten_billable_requests(tmp_path, monkeypatch):
    billed, relay = [], backup_servers._copy

    def count(source, target):
        def receive(size):
            chunk = source.recv(size)
            billed.extend(re.findall(rb"^(?:PUT \S+|POST \S+|GET \S*prefix=\S*) HTTP", chunk))
            return chunk

        relay(SimpleNamespace(recv=receive), target)

    monkeypatch.setattr(backup_servers, "_copy", count)
    (spool := tmp_path / "spool").mkdir()
    names = dict.fromkeys(("history", "series", "generation", "directory", "tail"), "x")
    window = Window(
        **names, source=LogSource(system=1, timeline=1, segment_size=1 << 24), start=0, end=1, at=1
    )
    with backup_servers.s3(tmp_path / "s3") as (to, login):
        secret = f"{login}RESTIC_PASSWORD=1"
        await run_once(Repository(to=to, secret=secret), "init")
        repository = LogRepository(ListLog(name="db", log_to=to, secret=secret), tmp_path / "cache")
        for piece in "first", "second":
            billed.clear()
            (spool / piece).write_bytes(os.urandom(10_000))
            window = await repository.save(window, spool)
    assert len(billed) in (9, 10), billed
