"""Disk usage (`docker system df`) of images, containers and volumes on this manager's node."""

from collections import Counter
from collections.abc import Mapping
from typing import Any

from aiohttp import web

from engine_api.containers import view
from engine_api.containers.listing import with_size
from engine_api.containers.logs_stats import images_of
from engine_api.containers.view import containers
from engine_api.http.request import Call, Route, json_response
from engine_api.routes.images import with_virtual_size
from pyswarm.api.node_commands import DiskUse, ListImages, ListVolumes, Sizes
from pyswarm.errors import Invalid
from pyswarm.plumbing.clock import rfc3339
from pyswarm.remote import node_client

KINDS = {"image": "Images", "container": "Containers", "volume": "Volumes", "build-cache": "BuildCache"}


async def df(call: Call) -> web.Response:
    """Report disk usage for all object types, or for those in `type`."""
    wanted = call.texts("type") or list(KINDS)
    unknown = sorted(set(wanted) - set(KINDS))
    if unknown:
        raise Invalid(f"unknown object type: {unknown[0]}: choose one of {', '.join(KINDS)}")
    client = call.client
    used = await node_client.ask(client, DiskUse())
    node_id = call.backend.config.node_id
    found: dict[str, Any] = {"LayersSize": used["images"]["size"]}
    found_here = containers(await client.services(), await client.tasks([("node", node_id)]))
    local_containers = [each for each in found_here if each.node == node_id]
    images = await images_of(client, local_containers)
    if "image" in wanted:
        users = Counter(
            view.image_id(container, images.get(view.image_name(container), {}))
            for container in local_containers
        )
        found["Images"] = [
            with_virtual_size(call, {"ParentId": "", **image, "Containers": users[image["Id"]]})
            for image in await node_client.ask(client, ListImages(users=False))
        ]
    if "container" in wanted:
        sizes = await node_client.ask(client, Sizes())
        networks = {network.id: network for network in await client.networks()}
        now = call.backend.clock.now()
        found["Containers"] = [
            with_size(
                view.summary(container, container.described(now), networks, images),
                sizes.get(container.layer_owner, 0),
                images,
            )
            for container in local_containers
        ]
    if "volume" in wanted:
        listed = await node_client.ask(client, ListVolumes())
        found["Volumes"] = [_volume(each, used["volumes"]["sizes"]) for each in listed]
    if "build-cache" in wanted:
        size = used["build_cache"]["size"] if "build_cache" in used else 0
        found["BuildCache"] = [_build_cache(size, call.backend.clock.now())] if size else []
    return json_response(found)


def _build_cache(size: int, now: float) -> Mapping[str, Any]:
    """Describe the node's whole build cache as one record."""
    return {
        "ID": "pyswarm",
        "Type": "regular",
        "Description": "build steps, cache mounts, contexts and sandboxes",
        "InUse": False,
        "Shared": False,
        "Size": size,
        "CreatedAt": rfc3339(now),
        "LastUsedAt": None,
        "UsageCount": 0,
    }


def _volume(volume: Mapping[str, Any], sizes: Mapping[str, int]) -> Mapping[str, Any]:
    shown = {name: value for name, value in volume.items() if name not in ("Anonymous", "Tasks")}
    users = len(volume.get("Tasks") or ())
    return {**shown, "UsageData": {"Size": sizes.get(volume["Name"], 0), "RefCount": users}}


ROUTES = (Route("GET", "/system/df", df),)
