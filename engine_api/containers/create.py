"""Handles POST /containers/create (`docker create`, `docker run`). The container is stored in the cluster state and
belongs to this manager's node."""

import math
import posixpath
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace

from aiohttp import web

from engine_api.containers import extra_fields, free_ports, host_config, naming, validation, view
from engine_api.containers.lifecycle import remove_if_exited
from engine_api.containers.logs_stats import find, no_image
from engine_api.containers.view import Container
from engine_api.events.local_events import publish
from engine_api.http.request import Call, Route, json_response
from engine_api.structs import platforms
from engine_api.structs.fields import Json, as_object, as_text
from pyswarm.api.node_commands import InspectImage, MakeVolume
from pyswarm.client import Client
from pyswarm.docker.labels import ANONYMOUS
from pyswarm.docker.names import random_name
from pyswarm.errors import Conflict, Invalid, NotFound, PyswarmError
from pyswarm.objects import Cluster, Node, Service, volume_name
from pyswarm.objects.anonymous_volumes import clean_path, generated_name, is_anonymous, uncovered_paths
from pyswarm.plumbing.clock import RandomIds
from pyswarm.remote import node_client
from pyswarm.rules.tasks.node_paths import pinned_node
from pyswarm.specs import Driver, Mount, ServiceSpec, with_container


async def create(call: Call) -> web.Response:
    body = as_object(await call.body(), "body")
    client, risks = call.collecting_warnings()
    id = await create_container(
        client,
        body,
        name=call.text("name"),
        node=call.backend.config.node_id,
        platform=call.texts("platform"),
        on_volume=lambda name: publish(call, "volume", "create", name, {"driver": "local"}),
    )
    warnings = validation.warnings(as_object(body.get("HostConfig"), "HostConfig"))
    return json_response({"Id": id, "Warnings": [*warnings, *risks]}, 201)


async def create_container(
    client: Client,
    body: Json,
    *,
    name: str,
    node: str,
    platform: Sequence[str] = (),
    on_volume: Callable[[str], object] = lambda _: None,
) -> str:
    """Create a stopped container on `node`, the connected manager's, and return its id. `on_volume` receives the name
    of each new volume.

    Raises NotFound only if the node lacks the image."""
    image = as_text(body.get("Image"), "Image")
    if not image:
        raise Invalid("no image specified: set the field Image")
    known = await _image(client, image)
    platforms.check(image, known, platforms.read(platform))
    name = name.removeprefix("/") or random_name(RandomIds())
    naming.check(name)
    host = free_ports.with_free_ports(as_object(body.get("HostConfig"), "HostConfig"))
    validation.check(body, host)
    image_config = known.get("Config") or {}
    spec = host_config.service_spec(name, {**body, "HostConfig": host}, node, image_config)
    if not any(host_config.command_line(spec.task.container, image_config)):
        raise Invalid("no command specified")
    if share := spec.task.resources.limits.nano_cpus:
        node_cpus = (await client.get(Node, "self")).description.resources.nano_cpus
        validation.processors(share, math.ceil(node_cpus / 1e9) or share)
    await _refuse_distant_volumes(client, spec)
    spec = _with_own_volumes(await _with_log_driver(client, spec))
    try:
        spec = await _resolve_references(client, spec)
        shown = view.inspect(Container(task=None, service=Service(id="", spec=spec)), {}, known)
        spec = replace(spec, asked=extra_fields.unrepresented(body, shown))
        async with naming.docker_name_conflict(client, name):
            id = await _create_record(client, spec)
    except NotFound as error:
        raise Invalid(str(error)) from None  # on any 404, the Docker client would try to pull the image
    await _make_volumes(client, spec, on_volume)
    return id


async def _create_record(client: Client, spec: ServiceSpec) -> str:
    """Store a new container in the cluster state, and return its id.

    If an exited `--rm` container still has the same name, that container is removed first. Raises Conflict."""
    try:
        return (await client.create(spec, resolve_image="never")).id
    except Conflict:
        with suppress(NotFound):
            await remove_if_exited(client, await find(client, spec.name))
        return (await client.create(spec, resolve_image="never")).id


async def _make_volumes(client: Client, spec: ServiceSpec, on_volume: Callable[[str], object]) -> None:
    """Create the container's named volumes on this node when the container is created, as Docker does.

    Some volumes are skipped, and are created when the container starts: those that are already defined as cluster
    objects, those with driver options, and those that the node fails to create now."""
    plain = [mount for mount in spec.task.container.mounts if mount.type == "volume" and mount.source]
    plain = [each for each in plain if each.volume_driver is None or not each.volume_driver.options]
    if not plain:
        return
    with suppress(PyswarmError):
        known = {volume.spec.name for volume in await client.volumes()}
        for each in plain:
            wanted = MakeVolume(name=each.source, labels=each.volume_labels)
            if each.source not in known and await node_client.ask(client, wanted):
                on_volume(each.source)


async def _image(client: Client, name: str) -> Json:
    """Inspect the image on this node. Raises NotFound with Docker's message, which makes its clients pull the image."""
    try:
        return await node_client.ask(client, InspectImage(name=name))
    except NotFound:
        raise no_image(name) from None


async def _with_log_driver(client: Client, spec: ServiceSpec) -> ServiceSpec:
    """Return the spec with its log driver completed. If the client gave log options but no driver name, the cluster's
    default driver is used, and its default options are merged with the client's. Raises Invalid if the client named a
    driver that this node lacks."""
    driver = spec.task.log_driver
    if driver is None or driver.name:
        known = (await client.get(Node, "self")).description.plugins if driver is not None else ()
        if driver is not None and known and driver.name != "none" and f"Log/{driver.name}" not in known:
            raise Invalid(f'error looking up logging plugin {driver.name}: plugin "{driver.name}" not found')
        return spec
    default = (await client.get(Cluster, "")).spec.default_log_driver or Driver(name="json-file")
    driver = Driver(name=default.name, options={**default.options, **driver.options})
    return replace(spec, task=replace(spec.task, log_driver=driver))


def _with_own_volumes(spec: ServiceSpec) -> ServiceSpec:
    """Give a container's anonymous volumes generated names, so that they survive when the container is restarted. An
    unnamed volume would last only for one run (one task). That is enough for an auto-remove (`--rm`) container, so its
    volumes stay unnamed."""
    if spec.standalone == "remove":
        return spec
    ids, container = RandomIds(), spec.task.container
    mounts = tuple(
        replace(
            mount, source=ids.new_id() + ids.new_id(), volume_labels={**mount.volume_labels, ANONYMOUS: ""}
        )
        if mount.type == "volume" and not mount.source
        else mount
        for mount in container.mounts
    )
    return with_container(spec, mounts=mounts)


async def _resolve_references(client: Client, spec: ServiceSpec) -> ServiceSpec:
    """Return the spec with its references to other containers resolved: a shared namespace gets the container's
    id, `--link` gets its name, and `--volumes-from` is replaced with its mounts. Raises NotFound if a required
    container does not exist."""
    container = spec.task.container
    container = replace(
        container,
        network_mode=await _resolve_namespace(client, container.network_mode),
        pids_mode=await _resolve_namespace(client, container.pids_mode),
        ipc_mode=await _resolve_namespace(client, container.ipc_mode),
    )
    links = await linked(client, container.links, strict=not spec.task.networks)
    mounts = {each.target: each for each in container.mounts}
    for text in container.volumes_from:
        ref, _, mode = text.partition(":")
        for mount in _shared_mounts(await find(client, ref), pinned_node(spec)):
            existing = mounts.get(mount.target)
            anonymous = (
                existing is not None
                and existing.type == "volume"
                and (not existing.source or ANONYMOUS in existing.volume_labels)
            )
            if mount.type in ("bind", "volume") and mount.source and (existing is None or anonymous):
                mounts[mount.target] = replace(mount, read_only=mount.read_only or mode == "ro")
    container = replace(container, links=links, mounts=tuple(mounts.values()), volumes_from=())
    return replace(spec, task=replace(spec.task, container=container))


async def _resolve_namespace(client: Client, mode: str) -> str:
    """Return `container:NAME` as `container:ID`, which survives a rename, and any other mode unchanged."""
    kind, _, ref = mode.partition(":")
    return f"container:{(await find(client, ref)).id}" if kind == "container" else mode


def _shared_mounts(owner: Container, node: str) -> Sequence[Mount]:
    """Return a container's mounts with the real names of its volumes, for `--volumes-from` on `node`. Raises Conflict
    if it has an anonymous volume on another node."""
    if (task := owner.task) is None:
        return owner.mounts
    declared = (Mount(target=path) for path in uncovered_paths(task.status.image_volumes, owner.mounts))
    mounts: list[Mount] = []
    for mount in (*owner.mounts, *declared):
        name, labels = volume_name(task, mount) or mount.source, mount.volume_labels
        if is_anonymous(mount):
            name, labels = generated_name(task.layer or task.id, clean_path(mount.target)), {ANONYMOUS: ""}
        if ANONYMOUS in labels and task.node_id != node:
            raise Conflict(f"the volumes of {owner.name} are on node {task.node_id}, not on this one")
        mounts.append(replace(mount, source=name, volume_labels=labels))
    return mounts


async def _refuse_distant_volumes(client: Client, spec: ServiceSpec) -> None:
    """Raise Conflict if the spec names an anonymous volume on another node, as Docker Compose does when it recreates a
    container through another manager. The scheduler knows no home node for these volumes."""
    names = {mount.source for mount in spec.task.container.mounts if mount.type == "volume" and mount.source}
    for other in await client.services() if names else ():
        own = {mount.source for mount in other.spec.task.container.mounts if ANONYMOUS in mount.volume_labels}
        if own & names and (home := pinned_node(other.spec)) != pinned_node(spec):
            raise Conflict(f"the volumes of {other.spec.name} are on node {home}: connect to that manager")


async def linked(client: Client, links: Sequence[str], *, strict: bool = False) -> tuple[str, ...]:
    """Return the `--link` entries as `name:alias`, with each container reference replaced by that container's name.

    With `strict`, which is for the default network, a missing container raises NotFound. Otherwise the entry is kept,
    and the link takes effect once such a container exists."""
    found: list[str] = []
    for link in links:
        name, _, alias = link.partition(":")
        try:
            name = (await find(client, name)).name
        except NotFound as error:
            if strict:
                raise NotFound(f"could not get container for {name}: {error}") from None
        found.append(f"{name}:{posixpath.basename(alias) or name}")
    return tuple(found)


ROUTES = (Route("POST", "/containers/create", create),)
