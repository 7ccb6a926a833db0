"""`docker inspect` for a container, combining data from the managers, its node and this process."""

from contextlib import suppress

from aiohttp import web

from engine_api import structs
from engine_api.containers import execs, view
from engine_api.containers.logs_stats import find_current, image_of
from engine_api.http import versions
from engine_api.http.request import Call, Route, json_response
from pyswarm.api.node_commands import Health, Sizes
from pyswarm.client import Client
from pyswarm.errors import PyswarmError
from pyswarm.objects import terminal
from pyswarm.plumbing.concurrency import both
from pyswarm.remote import node_client
from pyswarm.rules.tasks.states import last_made


async def inspect(call: Call) -> web.Response:
    container, known = await both(find_current(call.client, call.part("id")), call.client.networks())
    image = await image_of(call.client, container)
    networks = {each.id: each for each in known}
    shown = view.inspect(container, networks, image)
    if container.service is None and container.task is not None:
        # A task's id also names its container, and `docker inspect TASK` asks for a container first.
        shown = {**structs.task(container.task, networks), **shown}
    shown = dict(view.with_volume_sources(shown, call.backend.config.state_dir))
    shown["ExecIDs"] = call.request.app[execs.KEY].active_ids(container.id) or None
    if versions.requested(call.request.path) < (1, 45):
        settings = shown["NetworkSettings"]
        settings["Networks"] = view.with_own_aliases(container, settings["Networks"])
    if call.flag("size"):
        written = (await node_client.ask(call.client, Sizes(), node=container.node)).get(
            container.layer_owner, 0
        )
        shown |= {"SizeRw": written, "SizeRootFs": written + image.get("Size", 0)}
    if container.running and container.task is not None and "Health" in shown["State"]:
        with suppress(PyswarmError):
            shown["State"]["Health"] |= await node_client.ask(
                call.client, Health(task=container.task.id), node=container.node
            )
    if container.service is not None and container.task is not None and not container.status.started_at:
        shown["State"] |= await _previous_run_times(call.client, container)
    return json_response(shown)


async def _previous_run_times(client: Client, container: view.Container) -> dict[str, str]:
    """Return the times of a standalone container that is between two runs. Docker Compose reads the log from
    `StartedAt`, and would repeat all earlier runs without it."""
    runs = await client.tasks([("service", container.id)])
    previous = last_made([run for run in runs if run.status.started_at and terminal(run.status.state)])
    return view.run_times(previous.status) if previous is not None else {}


ROUTES = (Route("GET", "/containers/{id}/json", inspect),)
