"""Task routes."""

import json
from collections.abc import Callable, Iterable

from aiohttp import web

from engine_api import structs
from engine_api.http.request import Call, Route, json_response, start_stream
from engine_api.routes import logs
from engine_api.structs.fields import Json
from pyswarm.identity.workloads import RUN, workload_of
from pyswarm.objects import Service, Task
from pyswarm.rules.tasks.up_to_date import Known, Matcher

UP_TO_DATE = "_up-to-date"
"""An undocumented filter: while waiting for a service, the Docker client requests only the tasks of the current
spec."""


async def ls(call: Call) -> web.StreamResponse:
    """List tasks. A long list is streamed page by page, so only one page is in memory at a time."""
    filters = [pair for pair in call.filters() if pair[0] != UP_TO_DATE]
    page = await call.client.page("task", filters)
    shown = await _task_renderer(call)
    if not page.next:
        return json_response(list(shown(page.tasks)))
    response, comma = await start_stream(call, "application/json"), ""
    await response.write(b"[")
    while True:
        if text := ",".join(json.dumps(each, separators=(",", ":")) for each in shown(page.tasks)):
            await response.write(f"{comma}{text}".encode())
            comma = ","
        if not page.next:
            await response.write_eof(b"]\n")
            return response
        page = await call.client.page("task", filters, page.next)


async def _task_renderer(call: Call) -> Callable[[Iterable[Task]], Iterable[Json]]:
    """Return a function that converts tasks to the Engine API's JSON format.

    The function skips the tasks of standalone (`docker run`) containers. pyswarm runs each such container as an
    internal service, which the Engine API does not list either.
    """
    services = {service.id: service for service in await call.client.services()}
    networks = {network.id: network for network in await call.client.networks()}
    matchers: dict[str, Matcher] | None = None
    if (UP_TO_DATE, "true") in call.filters():
        known = Known({node.id: node for node in await call.client.nodes()}, services)
        matchers = {id: Matcher(known, service) for id, service in services.items()}

    def is_selected(task: Task) -> bool:
        if _is_standalone(task, services.get(task.service_id)):
            return False
        return matchers is None or (task.service_id in matchers and matchers[task.service_id].clean(task))

    return lambda tasks: (structs.task(task, networks) for task in tasks if is_selected(task))


def _is_standalone(task: Task, service: Service | None) -> bool:
    """Return whether the task belongs to a standalone (`docker run`) container.

    This also works after the container was removed, when `service` is None, because only such tasks have their `layer`
    field set.
    """
    return workload_of(task) is RUN or (service is not None and workload_of(service.spec) is RUN)


async def inspect(call: Call) -> web.Response:
    task = await call.client.get(Task, call.part("id"))
    networks = {network.id: network for network in await call.client.networks()}
    return json_response(structs.task(task, networks))


async def show_logs(call: Call) -> web.StreamResponse:
    task = await call.client.get(Task, call.part("id"))
    return await logs.stream(call, logs.request(call, tasks=(task.id,)), tty=task.spec.container.tty)


ROUTES = (
    Route("GET", "/tasks", ls),
    Route("GET", "/tasks/{id}", inspect),
    Route("GET", "/tasks/{id}/logs", show_logs),
)
