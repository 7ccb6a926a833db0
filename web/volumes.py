"""Where volumes are, how large they are, and what people do to them."""

from __future__ import annotations

from aiohttp import web

from pyswarm.errors import Invalid
from pyswarm.objects import Volume
from pyswarm.remote.volume_deletion import remove_volume
from pyswarm.remote.volumes import Copy, all_copies
from web.request import Call, Route, answer


async def copies(call: Call) -> web.StreamResponse:
    """What the nodes have of the volumes that the query names, of all without."""
    names = call.texts("name")
    volumes = {v.spec.name: v for v in await call.client.volumes() if not names or v.spec.name in names}
    found = await all_copies(call.client, list(volumes.values()))
    return answer({"copies": [_copy(each, volumes[each.volume]) for each in found]})


def _copy(copy: Copy, volume: Volume) -> dict[str, object]:
    return {
        "volume": copy.volume,
        "node": copy.node.id,
        "size": copy.size,
        "writer": copy.writer,
        "written_at": copy.written_at,
        "open": copy.open,
        "use": copy.use(volume),
        "copied_at": copy.copied_at,
    }


async def move(call: Call) -> web.StreamResponse:
    """With its data; the volume tells by itself how far it is."""
    node = (await call.body()).get("node")
    if not isinstance(node, str) or not node:
        raise Invalid("node: name one")
    moved = await call.client.move(await call.named(Volume), node)
    return answer({"id": moved.id})


async def remove(call: Call) -> web.StreamResponse:
    await remove_volume(call.client, await call.named(Volume), force=False)
    return answer({})


ROUTES = (
    Route("GET", "/api/volumes/copies", copies),
    Route("POST", "/api/volumes/{id}/move", move, needs="operator"),
    Route("DELETE", "/api/volumes/{id}", remove, needs="operator"),
)
