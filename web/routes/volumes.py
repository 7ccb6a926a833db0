"""Create, locate, move, fail over, back up, restore and remove volumes."""

from dataclasses import asdict

from aiohttp import web

from pyswarm.errors import Conflict, Invalid
from pyswarm.objects import Volume
from pyswarm.operations.backups.fetch_protection import fetch_protection
from pyswarm.operations.backups.on_request import back_up_volume
from pyswarm.operations.backups.progress import transfer_of
from pyswarm.operations.backups.volume_history import return_to_point
from pyswarm.operations.events import ignore
from pyswarm.operations.volumes.copies import Copy, all_copies
from pyswarm.operations.volumes.deletion import remove_volume
from pyswarm.remote.node_client import ready
from pyswarm.rules.backups.reference import BackupReference
from pyswarm.specs import VolumeSpec
from web.forms import Form
from web.request import Call, Route, json_response


async def copies(call: Call) -> web.StreamResponse:
    """Return each node's copy of the volumes named in the query; of all volumes if none is named."""
    names = call.texts("name")
    volumes = {v.spec.name: v for v in await call.client.volumes() if not names or v.spec.name in names}
    found = await all_copies(call.client, list(volumes.values()))
    return json_response({"copies": [_copy(each, volumes[each.volume]) for each in found]})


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


async def transfer(call: Call) -> web.StreamResponse:
    """Return the bytes that have arrived in the current pass of the volume's move."""
    progress = await transfer_of(call.client, await call.get_object(Volume))
    return json_response({"done": progress.done if progress else 0, "at": call.clock.monotonic()})


async def protection(call: Call) -> web.StreamResponse:
    """Return the status of the backups, as `pyswarm backup --status` shows it."""
    entries = await fetch_protection(call.client, call.clock.now())
    return json_response(
        {"protection": [{**asdict(entry), "problem": entry.is_problem} for entry in entries]}
    )


async def _target(call: Call) -> str:
    node = (await call.body()).get("node")
    if not isinstance(node, str) or not node:
        raise Invalid("node: specify the target node")
    return node


async def move(call: Call) -> web.StreamResponse:
    """Start moving the volume with its data. The volume's record shows the progress."""
    return json_response(
        {"id": (await call.client.move(await call.get_object(Volume), await _target(call))).id}
    )


async def fail_over(call: Call) -> web.StreamResponse:
    """Make another node the volume's home node without copying any data. Raises Conflict unless the current home node
    is down.
    """
    volume, target = await call.get_object(Volume), await _target(call)
    if any(node.id == volume.node_id for node in await ready(call.client)):
        raise Conflict(
            f"cannot fail over volume {volume.spec.name} while its node is up: move the volume instead, "
            "to keep its data"
        )
    return json_response({"id": (await call.client.bind(volume, target)).id})


async def restore(call: Call) -> web.StreamResponse:
    """Start restoring the latest backup on a node."""
    volume, target = await call.get_object(Volume), await _target(call)
    started, _, _ = await return_to_point(
        call.client, volume.id, BackupReference(), ignore, call.clock, node=target, detach=True
    )
    return json_response({"id": started.id})


async def back_up(call: Call) -> web.StreamResponse:
    """Back up the volume with its group, and wait for the outcome."""
    return json_response({"id": (await back_up_volume(call.client, await call.get_object(Volume))).id})


async def create(call: Call) -> web.StreamResponse:
    name, labels = Form(await call.body()).new_object()
    return json_response({"id": (await call.client.create(VolumeSpec(name=name, labels=labels))).id}, 201)


async def remove(call: Call) -> web.StreamResponse:
    await remove_volume(call.client, await call.get_object(Volume), force=False)
    return json_response({})


ROUTES = (
    Route("POST", "/api/volumes", create, needs="operator"),
    Route("GET", "/api/volumes/copies", copies),
    Route("GET", "/api/volumes/{id}/transfer", transfer, needs="operator"),
    Route("GET", "/api/volumes/protection", protection),
    Route("POST", "/api/volumes/{id}/move", move, needs="operator"),
    Route("POST", "/api/volumes/{id}/fail-over", fail_over, needs="operator"),
    Route("POST", "/api/volumes/{id}/restore", restore, needs="operator"),
    Route("POST", "/api/volumes/{id}/backup", back_up, needs="operator"),
    Route("DELETE", "/api/volumes/{id}", remove, needs="operator"),
)
