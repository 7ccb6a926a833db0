"""Serve the dump of a service's database as a download."""

from contextlib import aclosing
from datetime import UTC, datetime

from aiohttp import HttpVersion11, web

from pyswarm.errors import Invalid
from pyswarm.operations.databases.dump import stream_dump
from pyswarm.operations.databases.tools import find_database
from web.request import Call, Route


async def download_dump(call: Call) -> web.StreamResponse:
    if call.request.version < HttpVersion11:
        # There, a body ends when the connection does, so a part of a dump would pass for all of it.
        raise Invalid("a dump cannot be downloaded over HTTP/1.0: have the proxy in between use HTTP/1.1")
    database = await find_database(call.client, call.part("id"))
    name = f"{database.name}-{datetime.fromtimestamp(call.clock.now(), UTC):%Y%m%dT%H%M%SZ}.dump"
    async with aclosing(stream_dump(call.client, database)) as chunks:
        return await call.download(name, "application/octet-stream", chunks)


ROUTES = (Route("GET", "/api/services/{id}/dump", download_dump, needs="operator"),)
