"""The real restic against a loopback server that answers like S3 without the bucket. It also acts as an HTTP proxy."""

import asyncio

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from pyswarm.errors import Invalid
from pyswarm.restic.repository import STALL_TIMEOUT, Repository, prepare_repository
from pyswarm.transport import node_proxy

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
