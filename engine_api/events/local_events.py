"""Publishes Docker events for the Engine API requests that act on this node's images, volumes and containers.

Such actions do not show in the cluster's state, so their events cannot be derived from it and are recorded here.
"""

import asyncio
import json
from collections import deque
from collections.abc import AsyncIterator, Callable, Generator, Iterator, Mapping
from contextlib import contextmanager
from typing import Any, cast

from aiohttp import web

from engine_api.containers.view import Container
from engine_api.events.to_json import Message, container_message, membership, message
from engine_api.http.request import Call
from pyswarm.images.references import familiar, parse
from pyswarm.objects import Network

LocalEvent = tuple[str, str, str, Mapping[str, str]]
"""The content of a local event: its type, action, object id and attributes."""
MAX_EVENTS = 256
"""Number of events kept for clients that request past events; the same as in Docker."""


class LocalEventBus:
    """Delivers local events from request handlers to listeners."""

    def __init__(self) -> None:
        self._listeners: set[asyncio.Queue[Message]] = set()
        self._history: deque[Message] = deque(maxlen=MAX_EVENTS)

    def publish(self, message: Message) -> None:
        self._history.append(message)
        for queue in self._listeners:
            queue.put_nowait(message)

    def since(self, nanos: int) -> list[Message]:
        """Return the retained events from that time on."""
        return [each for each in self._history if each["timeNano"] >= nanos]

    @contextmanager
    def listen(self) -> Generator[AsyncIterator[Message]]:
        """Yield a stream of the events published while the block runs."""
        queue: asyncio.Queue[Message] = asyncio.Queue()
        self._listeners.add(queue)

        async def messages() -> AsyncIterator[Message]:
            while True:
                yield await queue.get()

        try:
            yield messages()
        finally:
            self._listeners.discard(queue)


KEY = web.AppKey("local_events", LocalEventBus)


def publish_container_event(call: Call, container: Container, action: str, **attributes: str) -> None:
    """Publish an event for an action on a container."""
    event = container_message(container, action, call.backend.clock.now(), attributes)
    call.request.app[KEY].publish(event)


def publish(call: Call, kind: str, action: str, id: str, attributes: Mapping[str, str]) -> None:
    """Publish a Docker event for an action on this node that concerns neither a container nor an image."""
    now = call.backend.clock.now()
    call.request.app[KEY].publish(message(kind, action, id, attributes, now, "local"))


def publish_image_event(call: Call, action: str, id: str, name: str = "") -> None:
    """Publish an event for an action on an image. Without a name, the id is used as the name."""
    id = id if id.startswith("sha256:") else f"sha256:{id}"
    publish(call, "image", action, id, {"name": name or id})


def publish_network_event(call: Call, network: Network, action: str, container: Container) -> None:
    """Publish an event for a running container that connected to or disconnected from a network."""
    publish(call, "network", action, network.id, membership(network, container))


# -------------------------------------------------------------------------------- events derived from results


def _pulled(call: Call, result: Any) -> Iterator[LocalEvent]:
    if name := call.text("fromImage"):
        tag = call.text("tag")
        yield _registry_event("pull", f"{name}{'@' if ':' in tag else ':'}{tag}" if tag else name)


def _pushed(call: Call, result: Any) -> Iterator[LocalEvent]:
    yield _registry_event("push", call.part("name") + (f":{call.text('tag')}" if call.text("tag") else ""))


def _registry_event(action: str, text: str) -> LocalEvent:
    """Build a pull or push event, in which Docker uses the image's name as its id."""
    return "image", action, familiar(text), {"name": familiar(parse(text).repository)}


def _removed(call: Call, result: Any) -> Iterator[LocalEvent]:
    rows = cast("list[Mapping[str, str]]", result)
    gone = next((row["Deleted"] for row in rows if "Deleted" in row), "")
    for row in rows:
        id = row.get("Deleted") or gone or row.get("Untagged", "")
        yield "image", "delete" if "Deleted" in row else "untag", id, {"name": id}


def _destroyed(call: Call, result: Any) -> Iterator[LocalEvent]:
    yield "volume", "destroy", call.part("name"), {"driver": "local"}


def _created(call: Call, result: Any) -> Iterator[LocalEvent]:
    yield "volume", "create", result["Name"], {"driver": result["Driver"]}


def _pruned(kind: str) -> Callable[[Call, Any], Iterator[LocalEvent]]:
    def events(call: Call, result: Any) -> Iterator[LocalEvent]:
        yield kind, "prune", "", {"reclaimed": str(result.get("SpaceReclaimed", 0))}

    return events


ROUTES: Mapping[tuple[str, str], Callable[[Call, Any], Iterator[LocalEvent]]] = {
    ("POST", "/images/create"): _pulled,
    ("POST", "/images/{name:.+}/push"): _pushed,
    ("DELETE", "/images/{name:.+}"): _removed,
    ("POST", "/volumes/create"): _created,
    ("DELETE", "/volumes/{name}"): _destroyed,
    ("POST", "/containers/prune"): _pruned("container"),
    ("POST", "/images/prune"): _pruned("image"),
    ("POST", "/networks/prune"): _pruned("network"),
    ("POST", "/volumes/prune"): _pruned("volume"),
    ("POST", "/build/prune"): _pruned("builder"),
}
"""For routes whose response shows what was done: the function that derives Docker events from a successful response."""


def publish_for_request(call: Call, route: tuple[str, str], response: web.StreamResponse) -> None:
    """Publish the events for a completed request."""
    derive = ROUTES.get(route)
    if derive is None or response.status >= 400:
        return
    body = response.body if isinstance(response, web.Response) else None
    result = json.loads(body) if isinstance(body, bytes) and body else None
    for kind, action, id, attributes in derive(call, result):
        publish(call, kind, action, id, attributes)
