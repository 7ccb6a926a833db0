"""Starts, stops, updates and removes standalone containers (`docker run`). Each is stored as a hidden single-task
service that runs on this manager's node.

A container of a regular Swarm service can be stopped or restarted as in Docker, and its service then decides whether to
replace it. Any other change to such a container is refused, with an error that names the equivalent service command.
A replica of a Compose-style stack can also be stopped and started (see `holds`)."""

from contextlib import nullcontext, suppress
from dataclasses import replace
from functools import partial
from signal import SIGKILL

from aiohttp import web

from engine_api.containers import (
    attachments,
    extra_fields,
    free_ports,
    holds,
    host_config,
    naming,
    validation,
)
from engine_api.containers.attach import KEY as ATTACHED
from engine_api.containers.followers import served
from engine_api.containers.logs_stats import find, find_current, live, refreshed
from engine_api.containers.replicas import service_of_only_container
from engine_api.containers.store import changeable, standalone_service
from engine_api.containers.view import Container, containers, exit_code
from engine_api.containers.watch import (
    STATUS_TIMEOUT,
    NotStarted,
    removal,
    started,
    wait_for_exit,
    wait_until_recorded,
)
from engine_api.events.local_events import publish_container_event
from engine_api.http.lists import encoded
from engine_api.http.request import Call, Route, done, json_response, start_stream
from engine_api.structs.fields import as_object
from pyswarm.api.node_commands import (
    ForgetContainer,
    Kill,
    Pause,
    PruneContainers,
    Restart,
    Sizes,
    StopLike,
    UpdateContainer,
)
from pyswarm.client import Client
from pyswarm.docker.container_state import LIVE, began, is_lost
from pyswarm.docker.labels import ANONYMOUS
from pyswarm.docker.pruning import chosen
from pyswarm.errors import Conflict, Invalid, NotFound, PyswarmError
from pyswarm.objects import Service, Task, TaskStatus
from pyswarm.operations.volumes.deletion import remove_anonymous
from pyswarm.plumbing.concurrency import run_concurrently, until_first
from pyswarm.remote import node_client
from pyswarm.specs import ServiceSpec

MAX_EMPTY_BODY = 7
"""Maximum size in bytes of a body that dockerd treats as empty: `null` or `{}` plus some whitespace."""
CONTAINER_LABEL = "pyswarm.container"
"""The label that marks a Swarm config as holding a file for a container; its value is the container's id. Earlier
releases created such configs for files that `docker cp` copied into a container that had not started yet."""


# ------------------------------------------------------------------------------------------- start


async def start(call: Call) -> web.Response:
    container = await find_current(call.client, call.part("id"))
    if (call.request.content_length or 0) > MAX_EMPTY_BODY:
        raise Invalid(
            "starting container with non-empty request body is not possible: pass the settings when creating it"
        )
    if container.state == "paused":
        raise Conflict("cannot start a paused container, try unpause instead")
    if container.running:
        return done(304)
    if (task := _replica_task(container)) is not None:
        return done(204 if await holds.start(call.client, task) else 304)
    service = standalone_service(container, "the service starts its containers automatically")
    await start_container(call, container, service)
    return done(204)


def _replica_task(container: Container) -> Task | None:
    """Return the container's task if it belongs to a service that keeps a stopped replica stopped."""
    task = container.task if container.service is None else None
    return task if task is not None and holds.can_hold(task) else None


async def start_container(call: Call, container: Container, service: Service) -> None:
    attaching = bool(call.request.app[ATTACHED].sessions_of(container.id))
    turn = call.request.app[free_ports.STARTING] if free_ports.has_range(service.spec) else nullcontext()
    async with turn:
        await start_stopped(call.client, container, service, attaching=attaching)


async def start_stopped(client: Client, container: Container, service: Service, *, attaching: bool) -> None:
    """Start a stopped container. Raises NotStarted if it cannot start; it is then left stopped, or removed if it is an
    auto-remove (`--rm`) container.

    With `attaching`, the process waits for a client to attach, so that the client misses no output."""
    _refuse_if_lost(container)
    service = await attachments.rejoin_removed(client, service)

    def starting(spec: ServiceSpec) -> ServiceSpec:
        spec = free_ports.avoid_taken_ports(spec)
        inner = replace(spec.task.container, attach_first=attaching)
        return replace(spec, stopped=False, task=replace(spec.task, container=inner))

    changed = await client.amend(service, starting, force=container.task is not None)
    try:
        await started(client, changed, container.task)
    except NotStarted:
        with suppress(NotFound):
            if container.auto_remove:
                await discard(client, await refreshed(client, changed), changed, volumes=True)
            else:
                await client.amend(changed, _stopped)
        raise


def _refuse_if_lost(container: Container) -> None:
    if is_lost(container.status):
        raise Conflict(
            f"container {container.name} may still be running on a node that is down: wait for the node, or remove "
            "the container with --force"
        )


def _stopped(spec: ServiceSpec) -> ServiceSpec:
    return replace(spec, stopped=True)


# ------------------------------------------------------------------------------------------- wait


async def wait(call: Call) -> web.StreamResponse:
    """Handle `docker wait`: respond with the container's exit code once it is known. The response headers are sent
    immediately, because `docker run` sends this request first, and starts the container only after it has received the
    headers."""
    condition = call.text("condition") or "not-running"
    if condition not in ("not-running", "next-exit", "removed"):
        raise Invalid(f'invalid condition: "{condition}"')
    client, container = call.client, await find_current(call.client, call.part("id"))
    response = await start_stream(call, "application/json")
    error: dict[str, object] = {}  # a later start failure is reported by `start`
    if condition == "not-running" and not container.running:
        status = container.status
        error = {"Error": {"Message": status.err}} if status.err and not began(status) else {}
    elif condition == "removed" and container.service is not None:
        status = await _wait_for_removal(client, container, container.service)
    else:
        status = await wait_for_exit(client, container, or_restart=True)
    await response.write(encoded({"StatusCode": exit_code(status), **error}) + b"\n")
    await response.write_eof()
    return response


async def _wait_for_removal(client: Client, container: Container, service: Service) -> TaskStatus:
    """Wait until a container has been removed, and return its last status. For an auto-remove (`--rm`) container, this
    function does the removal itself when the container exits."""
    async with run_concurrently(wait_for_exit(client, container), removal(client, service)) as (ended, gone):
        await until_first(ended, gone)
        if ended.done() and container.auto_remove:
            with suppress(NotFound):
                await client.remove("service", service.id)
        await gone
        return await ended if ended.done() else container.status


# ------------------------------------------------------------------------------------------- stop, kill, restart


async def stop(call: Call) -> web.Response:
    container = await find_current(call.client, call.part("id"))
    if (task := _replica_task(container)) is not None:
        stopped = await holds.stop(call.client, task, _grace(call), _stop_signal(call))
    else:
        stopped = await stop_container(call.client, container, _grace(call), _stop_signal(call))
    return done(204 if stopped else 304)


async def stop_container(client: Client, container: Container, grace: float | None, signal_name: str) -> bool:
    """Stop a container as `docker stop` does. Returns False if it was already stopped."""
    if (container.state == "restarting" or is_lost(container.status)) and container.service is not None:
        await client.amend(container.service, _stopped)
        return True
    if not container.running:
        return False
    await _stop(client, container, grace, signal_name)
    await remove_if_exited(client, container)
    return True


async def remove_if_exited(client: Client, container: Container) -> None:
    """Remove an auto-remove (`--rm`) container now if it has exited. Normally such a container is removed only a moment
    after it exits, so that clients can still request its logs and exit code."""
    if container.service is not None and container.auto_remove:
        now = await refreshed(client, container.service)
        if now.state == "exited":
            await discard(client, now, container.service, volumes=True)


def _stop_signal(call: Call) -> str:
    """Return the requested stop signal, or "" for the container's own. Raises Invalid."""
    if name := call.text("signal"):
        validation.signal(name)
    return name


def _grace(call: Call) -> float | None:
    """Return the requested seconds until SIGKILL. None means the container's own setting; a negative number waits
    forever."""
    return float(call.number("t")) if call.text("t") else None


async def _stop(client: Client, container: Container, grace: float | None, signal_name: str) -> None:
    """Stop a container with the signal `signal_name`, and wait until it has exited. If `signal_name` is "", the
    container's configured stop signal is used."""
    async with run_concurrently(wait_for_exit(client, container)) as (ended,):
        if container.service is not None:
            if container.task is not None and (signal_name or grace is not None):
                request = StopLike(task=container.task.id, signal=signal_name, timeout=grace)
                await node_client.ask(client, request, node=container.node)
            await client.amend(container.service, _stopped)
        else:
            await signal(client, container, signal_name or container.spec.container.stop_signal or "SIGTERM")
            configured = container.spec.container.stop_grace_period
            seconds = grace if grace is not None else 10.0 if configured is None else configured
            await until_first(ended, timeout=seconds if seconds >= 0 else None)
            if not ended.done():
                await signal(client, container, "SIGKILL")
        await ended


async def signal(client: Client, container: Container, name: str) -> None:
    """Send a signal to the main process. A container that has already exited is ignored."""
    if container.task is not None:
        with suppress(NotFound):
            await node_client.ask(
                client, Kill(task=container.task.id, signal=name), node=container.task.node_id
            )


async def kill(call: Call) -> web.Response:
    """Send a signal. For SIGKILL, respond only after the container has exited."""
    ref = call.part("id")
    container = await find_current(call.client, ref)
    name = call.text("signal") or "SIGKILL"
    number = validation.signal(name)
    if container.state == "restarting" and container.service is not None:
        return await stop(call)
    try:
        live(container)
    except Conflict as error:
        raise Conflict(f"cannot kill container: {ref}: {error}") from None
    await call.require("operator", f"kill {container.name}", container.stack)
    publish_container_event(call, container, "kill", signal=str(number))
    if number != SIGKILL:
        await signal(call.client, container, name)
        return done(204)
    async with run_concurrently(wait_for_exit(call.client, container)) as (ended,):
        await signal(call.client, container, name)
        if container.service is not None and container.spec.restart.condition != "none":
            # Docker does not restart a container that the user killed
            await call.client.amend(container.service, _stopped)
        await until_first(ended, timeout=STATUS_TIMEOUT)
    await remove_if_exited(call.client, container)
    return done(204)


async def restart(call: Call) -> web.Response:
    """Restart a container in place, keeping its writable layer. A stopped container is started."""
    container = await find_current(call.client, call.part("id"))
    if not container.running and (stopped := _replica_task(container)) is not None:
        if not await holds.start(call.client, stopped):
            raise Conflict(
                f"container {container.name} has been replaced: restart the service's current container"
            )
        return done(204)
    if not container.running:
        await start_container(
            call, container, standalone_service(container, "the service starts its containers automatically")
        )
        return done(204)
    task = live(container)
    question = Restart(task=task.id, timeout=_grace(call), signal=_stop_signal(call))
    await node_client.ask(call.client, question, node=task.node_id)
    await wait_until_recorded(call.client, task, lambda now: now.started_at != task.status.started_at)
    return done(204)


async def _set_paused(call: Call, paused: bool) -> web.Response:
    """Pause or unpause a container's processes, whether it is standalone or belongs to a service."""
    container = await find_current(call.client, call.part("id"))
    task = live(container)
    if task.status.paused == paused:
        raise Conflict(f"Container {container.id} is {'already' if paused else 'not'} paused")
    await node_client.ask(call.client, Pause(task=task.id, paused=paused), node=task.node_id)
    await wait_until_recorded(call.client, task, lambda now: now.paused == paused)
    return done(204)


# ------------------------------------------------------------------------------------------- rename, remove


async def rename(call: Call) -> web.Response:
    container = await find(call.client, call.part("id"))
    name = call.text("name").removeprefix("/")
    if not name:
        raise Invalid("Neither old nor new names may be empty")
    if name == container.name:
        raise Invalid("Renaming a container with the same name as its current name")
    naming.check(name)
    service = standalone_service(
        container, "a service's containers are named after the service, and cannot be renamed"
    )
    async with naming.docker_name_conflict(call.client, name):
        await call.client.amend(service, lambda spec: replace(spec, name=name))
    return done(204)


async def unlink(call: Call) -> web.Response:
    """Handle `docker rm --link PARENT/ALIAS`, which removes a link and never a container."""
    if not call.flag("link"):
        raise NotFound(f"No such container: {call.part('id')}")
    link_name = f"{call.request.match_info.get('parent', '')}/{call.part('id')}"
    parent, _, alias = link_name.strip("/").rpartition("/")
    if not parent:
        raise Conflict("Conflict, cannot remove the default link name of the container")
    container = await find(call.client, parent)
    service = standalone_service(container, "a service's containers have no links")
    kept = tuple(each for each in container.spec.container.links if each.rpartition(":")[2] != alias)
    if len(kept) == len(container.spec.container.links):
        raise NotFound(f"Cannot get link {alias} of container {parent}")

    def without_link(spec: ServiceSpec) -> ServiceSpec:
        inner = replace(spec.task.container, links=kept)
        rest = extra_fields.without(spec.asked, ("Links",))
        return replace(spec, asked=rest, task=replace(spec.task, container=inner))

    await call.client.amend(service, without_link)
    return done(204)


async def remove(call: Call) -> web.Response:
    if call.flag("link"):
        return await unlink(call)
    container = await find(call.client, call.part("id"))
    await remove_container(call.client, container, force=call.flag("force"), volumes=call.flag("v"))
    return done(204)


async def remove_container(client: Client, container: Container, *, force: bool, volumes: bool) -> None:
    """Remove a container as `docker rm` does. Raises Conflict if it is running and `force` is not set."""
    if not force and container.service is not None:
        _refuse_if_lost(container)
    if container.state in LIVE and not force:
        hint = ": stop the container before removing or force remove"
        if container.state == "paused":
            hint = " and must be unpaused first"
        raise Conflict(f'cannot remove container "{container.name}": container is {container.state}{hint}')
    if (owner := await service_of_only_container(client, container.task)) is not None:
        # Its anonymous volumes stay, because other services may share them through `volumes_from`.
        await discard(client, container, owner, volumes=False)
        return
    if container.service is None and container.running:
        await signal(client, container, "SIGKILL")
        return
    service = standalone_service(
        container,
        "use `docker service rm` to remove the service; the records of stopped tasks are removed automatically",
    )
    await discard(client, container, service, volumes=volumes)


async def discard(client: Client, container: Container, service: Service, *, volumes: bool) -> None:
    """Remove a container immediately and wait until it is gone. With `volumes`, also remove its anonymous volumes."""
    if not container.running:
        await served(container.id)
    runs = await client.tasks([("service", service.id)])
    with suppress(NotFound):
        await client.remove("service", service.id)
    if container.running:
        await signal(client, container, "SIGKILL")
    await removal(client, service)
    await node_client.removal(client, runs)
    if container.task is None:
        with suppress(PyswarmError):
            await node_client.ask(client, ForgetContainer(container=container.id), node=container.node)
    for config in await client.configs([("label", f"{CONTAINER_LABEL}={service.id}")]):
        with suppress(NotFound):
            await client.remove("config", config.id)
    anonymous = {
        mount.source for mount in service.spec.task.container.mounts if ANONYMOUS in mount.volume_labels
    }
    if volumes and anonymous:
        await remove_anonymous(client, anonymous, container.node)


async def prune(call: Call) -> web.Response:
    """Remove this node's stopped standalone containers."""
    selection = chosen(call.filters(), call.backend.clock.now())
    gone: list[str] = []
    found = containers(await call.client.services(), await call.client.tasks())
    sizes: dict[str, int] = {}
    with suppress(PyswarmError):
        await node_client.ask(call.client, PruneContainers(keep=tuple(each.id for each in found)))
        sizes = await node_client.ask(call.client, Sizes())
    for container in found:
        if (
            container.service is None
            or container.state not in ("created", "exited")
            or is_lost(container.status)
        ):
            continue
        if container.node in ("", call.backend.config.node_id) and selection.takes(
            container.spec.container.labels, container.created
        ):
            await discard(call.client, container, container.service, volumes=False)
            gone.append(container.id)
    return json_response({"ContainersDeleted": gone, "SpaceReclaimed": sum(sizes.get(id, 0) for id in gone)})


async def update(call: Call) -> web.Response:
    """Change the resource limits and restart policy of a running or stopped container."""
    container = await find(call.client, call.part("id"))
    service = changeable(container, "use `docker service update` to change its limits")
    changes = host_config.requested_changes(as_object(await call.body(), "body"))
    task = host_config.updated(service.spec.task, changes)
    if container.auto_remove and task.restart.condition != "none":
        raise Conflict("Restart policy cannot be updated because AutoRemove is enabled for the container")
    shown = host_config.host_config(task, (), "")

    def changed(spec: ServiceSpec) -> ServiceSpec:
        now = replace(spec.task, resources=task.resources, restart=task.restart)
        return replace(spec, task=now, asked=extra_fields.updated(spec.asked, changes, shown))

    if container.running:
        running = replace(container, service=replace(service, spec=changed(service.spec)))
        await node_client.ask(call.client, UpdateContainer(**running.reference()), node=container.node)
    await call.client.amend(service, changed)
    publish_container_event(call, container, "update")
    return json_response({"Warnings": []})


ROUTES = (
    Route("POST", "/containers/prune", prune),
    Route("POST", "/containers/{id}/kill", kill),
    Route("POST", "/containers/{id}/pause", partial(_set_paused, paused=True)),
    Route("POST", "/containers/{id}/unpause", partial(_set_paused, paused=False)),
    Route("POST", "/containers/{id}/rename", rename),
    Route("POST", "/containers/{id}/restart", restart),
    Route("POST", "/containers/{id}/start", start),
    Route("POST", "/containers/{id}/stop", stop),
    Route("POST", "/containers/{id}/wait", wait),
    Route("DELETE", "/containers/{id}", remove),
    Route("DELETE", "/containers/{parent:.+}/{id}", unlink),
    Route("POST", "/containers/{id}/update", update),
)
