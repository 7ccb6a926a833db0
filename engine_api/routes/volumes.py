"""Volume routes, for the cluster's volume records and the volumes that nodes created for containers."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any, cast

from aiohttp import web

from engine_api import structs
from engine_api.containers.view import Container, containers
from engine_api.http.request import Call, Route, done, json_response
from pyswarm.api.node_commands import ListVolumes, MakeVolume
from pyswarm.client import Client
from pyswarm.docker.filters import by_key, met
from pyswarm.docker.labels import ANONYMOUS, carries
from pyswarm.docker.names import part_of
from pyswarm.docker.pruning import chosen
from pyswarm.errors import Conflict, Invalid, NotFound, PyswarmError
from pyswarm.objects import Volume
from pyswarm.operations.volumes import deletion as volume_deletion
from pyswarm.plumbing.clock import RandomIds
from pyswarm.remote import node_client
from pyswarm.rules.volumes.data_loss import mounted_names
from pyswarm.rules.volumes.kept_data import list_ordinary

Row = Mapping[str, Any]


async def _on_node(client: Client) -> dict[str, Row]:
    """Return the volumes on this manager's node by name."""
    with suppress(PyswarmError):
        return {each["Name"]: _row(each) for each in await node_client.ask(client, ListVolumes())}
    return {}


def _row(found: Mapping[str, Any]) -> Row:
    return {name: value for name, value in found.items() if name not in ("Anonymous", "Tasks")}


async def _records(client: Client, pairs: tuple[tuple[str, str], ...] = ()) -> dict[str, Row]:
    base = f"{(await client.info()).state_dir}/agent/volumes"
    return {
        volume.spec.name: structs.volume(volume, f"{base}/{volume.spec.name}/_data")
        for volume in list_ordinary(await client.volumes(pairs))
    }


async def ls(call: Call) -> web.Response:
    """List the volumes that have a record in the cluster, and the volumes on this node that have none."""
    client, pairs = call.client, call.filters()
    found = await _records(client, pairs)
    known = {volume.spec.name for volume in await client.volumes()} if pairs else set(found)
    used: set[str] = set()
    if any(key == "dangling" for key, _ in pairs):
        in_use, rows = mounted_names(await client.services()), await node_client.ask(client, ListVolumes())
        used = {each["Name"] for each in rows if each.get("Tasks") or in_use(each["Name"])}
    for name, row in (await _on_node(client)).items():
        if name not in known and _passes(row, pairs, used=name in used):
            found[name] = row
    return json_response({"Volumes": [found[name] for name in sorted(found)], "Warnings": None})


def _passes(row: Row, pairs: tuple[tuple[str, str], ...], *, used: bool) -> bool:
    def matches(key: str, value: str) -> bool:
        return {
            "name": part_of(value, row["Name"]),
            "label": carries(row.get("Labels") or {}, value),
            "driver": value == "local",
            "dangling": used != (value.lower() in ("true", "1")),
        }.get(key, False)

    return met(by_key(pairs), matches)


async def inspect(call: Call) -> web.Response:
    return json_response(await _find_volume(call.client, call.part("name")))


async def _find_volume(client: Client, name: str) -> Row:
    """Find a volume in the cluster's records or on this node. Raises NotFound."""
    found = (await _records(client, (("name", name),))).get(name) or (await _on_node(client)).get(name)
    if found is None:
        raise NotFound(f"get {name}: no such volume")
    return found


async def create(call: Call) -> web.Response:
    """Create a volume, and its directory on this node. As in Docker, an existing volume with that name is returned
    instead."""
    spec = structs.volume_spec(await call.body() or {})
    if spec.driver.name not in ("", "local"):
        name = spec.driver.name
        raise NotFound(f'error looking up volume plugin {name}: plugin "{name}" not found: use local')
    if not spec.name:
        name = RandomIds().new_id() + RandomIds().new_id()
        spec = replace(spec, name=name, labels={**spec.labels, ANONYMOUS: ""})
    with suppress(NotFound):
        return json_response(await _find_volume(call.client, spec.name), 201)
    created = cast("Volume", await call.client.create(spec))
    if not spec.driver.options:
        with suppress(PyswarmError):  # otherwise the first container that mounts it creates the directory
            await node_client.ask(call.client, MakeVolume(name=spec.name, labels=spec.labels))
    return json_response(await _find_volume(call.client, created.spec.name), 201)


async def update(call: Call) -> web.Response:
    """Refuse the update. Docker can update only the volumes of cluster storage plugins."""
    await _find_volume(call.client, call.part("name"))
    raise Invalid(
        "volume update is only valid for cluster volumes, which need a storage (CSI) plugin: pyswarm has none"
    )


async def remove(call: Call) -> web.Response:
    """Remove the volume from every node."""
    name = call.part("name")
    try:
        await _find_volume(call.client, name)
    except NotFound:
        if call.flag("force"):
            return done(204)
        raise
    if not call.flag("force"):
        with suppress(NotFound):
            await volume_deletion.refuse_away(call.client, await call.client.get(Volume, name))
    try:
        await call.client.remove("volume", name, force=call.flag("force"))
    except NotFound:
        # A node-local volume. The node does not know about containers that were never started.
        if waiting := [
            container
            for container in await _containers_using(call.client, name)
            if container.service is not None
        ]:
            raise _in_use_error(name, waiting) from None
        await volume_deletion.remove_copies(call.client, name)
    except Conflict as error:
        raise _in_use_error(name, await _containers_using(call.client, name), str(error)) from None
    return done(204)


def _in_use_error(name: str, users: Sequence[Container], fallback: str = "") -> Conflict:
    return Conflict(f"remove {name}: volume is in use - [{', '.join(each.id for each in users) or fallback}]")


async def _containers_using(client: Client, name: str) -> list[Container]:
    """Return the containers that mount the volume."""
    found = containers(await client.services(), await client.tasks())
    return [each for each in found if any(mount.source == name for mount in each.mounts)]


async def prune(call: Call) -> web.Response:
    """Remove this node's unused anonymous volumes or, with the filter `all=true`, all its unused volumes."""
    pairs = call.filters()
    all_volumes = any(key == "all" and value in ("true", "1") for key, value in pairs)
    selection = chosen([pair for pair in pairs if pair[0] != "all"], call.backend.clock.now(), until=False)
    node_id = call.backend.config.node_id
    plan = await volume_deletion.plan_prune(call.client, selection, named=all_volumes, on=node_id)
    deleted = await volume_deletion.carry_out(call.client, plan, lambda: suppress(Conflict, NotFound))
    return json_response({"VolumesDeleted": deleted, "SpaceReclaimed": 0})  # their restore points hold it


ROUTES = (
    Route("GET", "/volumes", ls),
    Route("POST", "/volumes/create", create),
    Route("POST", "/volumes/prune", prune),
    Route("GET", "/volumes/{name}", inspect),
    Route("PUT", "/volumes/{name}", update),
    Route("DELETE", "/volumes/{name}", remove),
)
