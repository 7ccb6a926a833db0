"""`docker ps`: lists containers, using memory that does not grow with the number of tasks."""

from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import replace
from itertools import islice
from typing import Any

from aiohttp import web

from engine_api.containers import replicas, view
from engine_api.containers.logs_stats import images_of
from engine_api.containers.view import Container, containers
from engine_api.http.lists import Entries, Sorted, stream_list
from engine_api.http.own_node import own_node
from engine_api.http.request import Call, Route
from engine_api.structs.fields import Json
from pyswarm.api import ListResponse
from pyswarm.api.node_commands import Sizes
from pyswarm.client import Client
from pyswarm.docker import container_filters
from pyswarm.docker.container_filters import Between, Place
from pyswarm.docker.container_state import LIVE
from pyswarm.errors import PyswarmError
from pyswarm.identity.workloads import RUN, workload_of
from pyswarm.objects import Network, Service, Task
from pyswarm.plumbing.concurrency import both
from pyswarm.remote import node_client

IMAGE_FILTERS = ("ancestor", "expose", "label")
"""Filters that also need the containers' images."""


async def ls(call: Call) -> web.StreamResponse:
    client = call.client
    choice = _Selection(call, await own_node(call))
    sizes = dict[str, Mapping[str, int]]()
    (services, first), known = await both(both(client.services(), client.page("task")), client.networks())
    networks, now, sized = {each.id: each for each in known}, call.backend.clock.now(), call.flag("size")
    names = replicas.ComposeNames(services if choice.needs_names else ())
    with closing(Sorted()) as entries:
        async for part in _batches(client, services, first):
            # Fetching images takes longer than everything else.
            images = await images_of(client, part) if choice.needs_images else {}
            tasks = (each.task for each in part if each.task is not None)
            aliases = names.by_task(tasks)
            found = [
                each for each in part if choice.matches(each, networks, images, aliases.get(each.id, ()))
            ][: choice.page_limit]
            images = images or await images_of(client, found)
            for container in found:
                written = await _written(client, container, sizes) if sized else None
                sources = (
                    container,
                    container.described(now),
                    networks,
                    images,
                    call.backend.config.state_dir,
                    written,
                )
                entries.add(_sort_key(container), _ENTRY_CACHE.encode(container.id, *sources))
        return await stream_list(call, choice.apply_range(entries))


async def _batches(
    client: Client, services: Sequence[Service], page: ListResponse
) -> AsyncIterator[Sequence[Container]]:
    """Yield the cluster's containers in batches, one batch for each page of the manager's task list. `page` is the
    first page.

    Standalone and projects' containers come in the last batch. Such a container has one task for each time it has
    run, and those tasks may be on different pages."""
    standalone = {service.id for service in services if workload_of(service.spec) is RUN}

    def is_run(task: Task) -> bool:
        return task.service_id in standalone or bool(task.replica_container)

    runs: list[Task] = []
    while page.next:
        runs += filter(is_run, page.tasks)
        yield containers((), (task for task in page.tasks if not is_run(task)))
        page = await client.page("task", (), page.next)
    yield containers(services, (*runs, *page.tasks))


def _sort_key(container: Container) -> Place:
    return -container.created, container.id


class _Selection:
    """Selects the containers that a `docker ps` request asks for. Call `matches` for every container in the cluster, in
    any order."""

    def __init__(self, call: Call, node: str) -> None:
        """If `node` is set, only that node's containers are selected."""
        self._node = node
        self._pairs = call.filters()
        container_filters.check(self._pairs)
        self._limit = max(call.number("limit"), 0) or None
        self._all = bool(self._limit) or call.flag("all") or container_filters.any_state(self._pairs)
        self._between = Between(self._pairs)
        self.page_limit = None if self._between.named else self._limit
        """The maximum number of containers to keep from each page of the manager's paginated task list (the newest are
        kept), or None to keep all. It is the request's `limit` parameter, or None if a `before` or `since` filter is
        set."""
        self.needs_images = any(key in IMAGE_FILTERS for key, _ in self._pairs)
        self.needs_names = any(key in ("name", *container_filters.PLACES) for key, _ in self._pairs)

    def matches(
        self,
        container: Container,
        networks: Mapping[str, Network],
        images: Mapping[str, Json],
        aliases: Sequence[str],
    ) -> bool:
        state = container.state
        if (container.auto_remove and state == "exited") or self._node not in ("", container.node):
            return False
        if self._pairs:
            traits = view.filter_attributes(container, networks, images)
            traits = replace(traits, aliases=(*traits.aliases, *aliases))
            self._between.see(traits, _sort_key(container))
            if not container_filters.passes(traits, self._pairs):
                return False
        return self._all or state in LIVE

    def apply_range(self, selected: Sorted) -> Iterator[bytes]:
        """Apply the `before` and `since` filters and the limit to the selected containers. Raises NotFound if a filter
        names an unknown container."""
        first, last = self._between.bounds()
        return islice((entry for key, entry in selected if first < key < last), self._limit)


async def _written(client: Client, container: Container, known: dict[str, Mapping[str, int]]) -> int:
    """Return the size in bytes of a container's writable layer. Each node is queried once, and its reply cached in
    `known`."""
    if container.node not in known:
        known[container.node] = {}
        with suppress(PyswarmError):
            known[container.node] = await node_client.ask(client, Sizes(), node=container.node)
    return known[container.node].get(container.layer_owner, 0)


def _entry(
    container: Container,
    status: str,
    networks: Mapping[str, Network],
    images: Mapping[str, Json],
    state_dir: str,
    written: int | None,
) -> object:
    entry = view.with_volume_sources(view.summary(container, status, networks, images), state_dir)
    return entry if written is None else with_size(entry, written, images)


_ENTRY_CACHE = Entries(_entry)


def with_size(entry: Mapping[str, Any], written: int, images: Mapping[str, Json]) -> Mapping[str, Any]:
    """Add the size of the writable layer, and the total including the image, to a list entry."""
    below = next((int(image["Size"]) for image in images.values() if image["Id"] == entry["ImageID"]), 0)
    return {**entry, "SizeRw": written, "SizeRootFs": written + below}


ROUTES = (Route("GET", "/containers/json", ls),)
