"""Change and remove nodes, and show the commands to join the cluster."""

from dataclasses import replace
from typing import Any, cast

from aiohttp import web

from pyswarm.api import JoinTokensResponse, RotateRequest
from pyswarm.api.node_commands import DescribeProgram, DiskUse
from pyswarm.errors import Invalid
from pyswarm.objects import Node
from pyswarm.operations.draining import drain_node
from pyswarm.operations.rebooting import request_reboots
from pyswarm.remote.node_client import ask
from pyswarm.remote.peer_paths import fetch_paths
from pyswarm.rules.networks.encryption import plain_text_reminder
from pyswarm.rules.networks.peer_paths import PathMap
from pyswarm.rules.nodes.joining import join_command
from pyswarm.status.wording import advice
from web.request import Call, Route, json_response

MAX_PATHS = 200


async def _change(call: Call, **changes: Any) -> web.Response:
    """Update the node's spec. The values are `Any` because each field has its own type."""
    found = await call.get_object(Node)
    return json_response({"id": (await call.client.update(found, replace(found.spec, **changes))).id})


async def set_availability(call: Call) -> web.StreamResponse:
    """Set the availability to active, pause or drain."""
    wanted = (await call.body()).get("availability")
    if wanted not in ("active", "pause", "drain"):
        raise Invalid("availability must be active, pause or drain")
    if wanted != "drain":
        return await _change(call, availability=wanted)
    node = await call.get_object(Node)
    await drain_node(call.client, node)
    return json_response({"id": node.id})


async def reboot(call: Call) -> web.StreamResponse:
    await request_reboots(call.client, [await call.get_object(Node)])
    return json_response({})


async def set_role(call: Call) -> web.StreamResponse:
    wanted = (await call.body()).get("role")
    if wanted not in ("worker", "manager"):
        raise Invalid("role must be worker or manager")
    return await _change(call, role=wanted)


async def set_labels(call: Call) -> web.StreamResponse:
    """Replace all labels of the node."""
    wanted = (await call.body()).get("labels")
    if not isinstance(wanted, dict):
        raise Invalid("labels must be an object of strings")
    labels = cast("dict[str, object]", wanted)
    if not all(key.strip() and isinstance(value, str) for key, value in labels.items()):
        raise Invalid("each label needs a name and a string value")
    return await _change(call, labels=labels)


async def remove(call: Call) -> web.StreamResponse:
    await call.client.remove("node", (await call.get_object(Node)).id, force=call.text("force") == "1")
    return json_response({})


async def join_commands(call: Call) -> web.StreamResponse:
    """Return the join commands. Only administrators may see them, because the tokens grant access."""
    return _join_commands_response(await call.client.join_tokens())


async def rotate_tokens(call: Call) -> web.StreamResponse:
    """Create new join tokens, which invalidates the previous ones."""
    return _join_commands_response(
        await call.client.join_tokens(RotateRequest(worker_token=True, manager_token=True))
    )


async def disk(call: Call) -> web.StreamResponse:
    """Return the total and reclaimable bytes of the node's images, containers, volumes and build cache."""
    found = await ask(call.client, DiskUse(), node=(await call.get_object(Node)).id)
    kinds = ("images", "containers", "volumes", "build_cache")
    return json_response(
        {kind: [found[kind]["size"], found[kind]["reclaimable"]] for kind in kinds if kind in found}
    )


async def upgrade(call: Call) -> web.StreamResponse:
    """Return the phase of the node's current or last upgrade, its error, and when that phase began."""
    return json_response(
        (await ask(call.client, DescribeProgram(), node=(await call.get_object(Node)).id))["upgrade"]
    )


async def list_paths(call: Call) -> web.StreamResponse:
    """Return all paths of one node, or the cluster's paths that are not simply direct."""
    nodes, node_id = await call.client.nodes(), call.text("node")
    paths = await fetch_paths(call.client, nodes)
    if node_id:
        pairs = [[node_id, peer_id] for peer_id in paths.peers(node_id)]
    else:
        notable = (pair for pair, path in paths.reported.items() if path.state != "direct" or path.reason)
        pairs = [sorted(pair, key=lambda end: paths.names[end]) for pair in notable]
    pairs.sort(key=lambda pair: paths.between(*pair).state != "down")
    notes = [*paths.speed_notes(node_id)]
    if len(pairs) > MAX_PATHS:
        notes.append(f"{len(pairs) - MAX_PATHS} more paths are not shown")
    if sum(path.encrypted for path in paths.reported.values()) < paths.total:
        notes.append(
            "Unencrypted paths are monitored only while tasks use them: test all with `pyswarm doctor --all`"
        )
    if not node_id and (plain := plain_text_reminder((await call.client.cluster()).spec, nodes)):
        notes.insert(0, f"{plain.text} {plain.remedy}".removesuffix("."))
    rows = [_path_row(paths, *pair) for pair in pairs[:MAX_PATHS]]
    return json_response(
        {"title": "Paths" if node_id or not paths.total else paths.summary(), "paths": rows, "notes": notes}
    )


def _path_row(paths: PathMap, node_id: str, peer_id: str) -> dict[str, object]:
    path = paths.between(node_id, peer_id)
    return {
        "ends": [node_id, peer_id],
        "state": path.state,
        "route": ("" if path.encrypted or path.plain or path.state == "direct" else "tunnel ")
        + paths.route(path),
        "encrypted": path.encrypted,
        "cause": str(path.reason or ""),
        "advice": advice(path.reason) if path.state == "down" else "",
    }


def _join_commands_response(tokens: JoinTokensResponse) -> web.Response:
    address = tokens.addresses[0] if tokens.addresses else "MANAGER:2377"
    roles = {"worker": tokens.worker, "manager": tokens.manager}
    return json_response({role: join_command(token, address) for role, token in roles.items()})


ROUTES = (
    Route("POST", "/api/nodes/{id}/availability", set_availability, needs="admin"),
    Route("POST", "/api/nodes/{id}/reboot", reboot, needs="admin"),
    Route("POST", "/api/nodes/{id}/role", set_role, needs="admin"),
    Route("POST", "/api/nodes/{id}/labels", set_labels, needs="admin"),
    Route("DELETE", "/api/nodes/{id}", remove, needs="admin"),
    Route("GET", "/api/nodes/{id}/disk", disk),
    Route("GET", "/api/nodes/{id}/upgrade", upgrade, needs="admin"),
    Route("GET", "/api/paths", list_paths),
    Route("GET", "/api/join", join_commands, needs="admin"),
    Route("POST", "/api/join/rotate", rotate_tokens, needs="admin"),
)
