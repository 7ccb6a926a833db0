"""Follows the cluster state that the web UI receives."""

import asyncio
from contextlib import asynccontextmanager

from tests.unit.timing import DEADLINE


@asynccontextmanager
async def following_state(ui):
    """Follow the state stream as a browser does. The yielded function waits until the received state meets a
    condition."""
    async with ui.http.ws_connect("/api/state", origin=ui.origin) as socket:
        known = {"objects": {}, "status": {}}

        async def wait_for_state(condition):
            async with asyncio.timeout(DEADLINE):
                while not condition(known):
                    message = await socket.receive_json()
                    known["last"] = message
                    for kind, found in message.get("put", {}).items():
                        known["objects"].update({(kind, each["id"]): each for each in found})
                    for kind, ids in message.get("gone", {}).items():
                        for id in ids:
                            known["objects"].pop((kind, id), None)
                    known["status"].update(message.get("status", {}))
            return known

        yield wait_for_state
