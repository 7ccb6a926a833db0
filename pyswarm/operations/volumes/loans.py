"""Borrows an empty volume, which the managers delete with its jobs afterwards, even if the client is killed.

It is the scratch volume of a replacement that is never committed, for a volume that exists only as long."""

import asyncio
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from functools import partial

from pyswarm.api import ReplacementRequest
from pyswarm.errors import PyswarmError
from pyswarm.identity.stack_names import member_name
from pyswarm.operations.events import ignore
from pyswarm.operations.volumes.replacing import ABANDON_TIMEOUT, RENEW_PERIOD, Scratch
from pyswarm.plumbing.clock import RandomIds
from pyswarm.plumbing.concurrency import run_concurrently, within
from pyswarm.remote.resuming import outlast_outages
lazy from pyswarm.client import Client


@asynccontextmanager
async def borrow_volume(client: Client, stack: str, key: str, node_id: str) -> AsyncGenerator[Scratch]:
    """Yield a scratch volume of the stack on that node, under `key`. If its lease is lost, the work on it fails."""
    request = ReplacementRequest(id=RandomIds().new_id(), stack=stack)
    name = member_name(stack, f"temporary-{request.id[:8]}")
    begin = replace(request, action="begin", volumes=(name,), fills_first=True, node=node_id)
    renew = partial(outlast_outages, client, partial(client.replacement, request), ignore)

    async def keep_lease() -> None:
        with suppress(PyswarmError):
            while True:
                await asyncio.sleep(RENEW_PERIOD)
                await renew()

    try:
        [volume] = await outlast_outages(client, partial(client.replacement, begin), ignore)
        assert volume.move is not None, "it is being replaced"
        async with run_concurrently(keep_lease()):
            yield Scratch({key: volume.move.scratch}, {key: node_id}, renew)
    finally:
        with suppress(PyswarmError):
            await within(ABANDON_TIMEOUT, client.replacement(replace(request, action="abandon")))
