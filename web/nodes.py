"""What people do to nodes, and how further machines join."""

from __future__ import annotations

from dataclasses import replace
from typing import cast

from aiohttp import web

from pyswarm.api import RotateRequest
from pyswarm.errors import Invalid
from pyswarm.node_commands import DiskUse
from pyswarm.nodes import ask
from pyswarm.objects import Node
from pyswarm.specs import NodeSpec
from web.call import Call, Route, answer


async def _change(call: Call, change: NodeSpec, found: Node) -> web.Response:
    changed = await call.client.update(found, change)
    return answer({"id": changed.id})


async def _found(call: Call) -> Node:
    return await call.client.get(Node, call.part("id"))


async def set_availability(call: Call) -> web.StreamResponse:
    """active, pause, drain."""
    wanted = (await call.body()).get("availability")
    if wanted not in ("active", "pause", "drain"):
        raise Invalid("availability: active, pause or drain")
    found = await _found(call)
    return await _change(call, replace(found.spec, availability=wanted), found)


async def set_role(call: Call) -> web.StreamResponse:
    wanted = (await call.body()).get("role")
    if wanted not in ("worker", "manager"):
        raise Invalid("role: worker or manager")
    found = await _found(call)
    return await _change(call, replace(found.spec, role=wanted), found)


async def set_labels(call: Call) -> web.StreamResponse:
    """All labels that the node is to have."""
    wanted = (await call.body()).get("labels")
    if not isinstance(wanted, dict):
        raise Invalid("labels: an object of texts")
    labels = cast("dict[str, object]", wanted)
    if not all(key.strip() and isinstance(value, str) for key, value in labels.items()):
        raise Invalid("labels: each has a name, and a text as its value")
    found = await _found(call)
    return await _change(call, replace(found.spec, labels=cast("dict[str, str]", labels)), found)


async def remove(call: Call) -> web.StreamResponse:
    await call.client.remove("node", (await _found(call)).id, force=call.text("force") == "1")
    return answer({})


async def join_commands(call: Call) -> web.StreamResponse:
    """What is to be typed on a further machine; the tokens are as good as a key, so that admins alone see them."""
    found = await call.client.join_tokens()
    return answer(_joining(found.worker, found.manager, found.addresses))


async def rotate_tokens(call: Call) -> web.StreamResponse:
    """New tokens: the ones before let nobody in any more."""
    found = await call.client.join_tokens(RotateRequest(worker_token=True, manager_token=True))
    return answer(_joining(found.worker, found.manager, found.addresses))


async def disk(call: Call) -> web.StreamResponse:
    """What images, containers, volumes and the build cache take on the node, and what of it nothing needs: bytes."""
    found = await ask(call.client, DiskUse(), node=(await _found(call)).id)
    kinds = ("images", "containers", "volumes", "build_cache")
    return answer(
        {kind: [found[kind]["size"], found[kind]["reclaimable"]] for kind in kinds if kind in found}
    )


def _joining(worker: str, manager: str, addresses: tuple[str, ...]) -> dict[str, str]:
    address = addresses[0] if addresses else "MANAGER:2377"
    return {
        "worker": f"pyswarm join --token {worker} {address}",
        "manager": f"pyswarm join --token {manager} {address}",
    }


ROUTES = (
    Route("POST", "/api/nodes/{id}/availability", set_availability, needs="admin"),
    Route("POST", "/api/nodes/{id}/role", set_role, needs="admin"),
    Route("POST", "/api/nodes/{id}/labels", set_labels, needs="admin"),
    Route("DELETE", "/api/nodes/{id}", remove, needs="admin"),
    Route("GET", "/api/nodes/{id}/disk", disk),
    Route("GET", "/api/join", join_commands, needs="admin"),
    Route("POST", "/api/join/rotate", rotate_tokens, needs="admin"),
)
