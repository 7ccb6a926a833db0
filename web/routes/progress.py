"""Stream the progress and outcome of a deploy."""

import asyncio
from collections.abc import Sequence
from typing import Any

from aiohttp import web

from deployer.events import Converged, Converging, Event
from pyswarm.errors import NotFound
from pyswarm.plumbing.concurrency import run_concurrently, until_first
from pyswarm.remote import releases
from pyswarm.remote.wait import MOST_REASONS, NotConverged, notes, reason_of
from pyswarm.rules.services.convergence.progress import Progress
from web.request import Call, Route
from web.routes.releases import revision_number
lazy from deployer.rollout import Rollout


class _Latest:
    """Keeps the latest progress of the services."""

    def __init__(self) -> None:
        self.message: dict[str, Any] = {}
        self.changed = asyncio.Event()

    def on_event(self, event: Event) -> None:
        if isinstance(event, Converging):
            self._publish(event.services, waiting=round(event.monitor))
        elif isinstance(event, Converged):
            self._publish(event.services, waiting=0, done=notes(event.services))

    def _publish(self, services: Sequence[Progress], **fields: object) -> None:
        message = {"services": [_serialize_progress(service) for service in services], **fields}
        if message != self.message:
            self.message = message
            self.changed.set()


def _serialize_progress(progress: Progress) -> dict[str, Any]:
    return {
        "name": progress.name,
        "running": progress.running,
        "desired": progress.desired,
        "outdated": progress.outdated,
        "verb": progress.verb,
        "verdict": progress.verdict,
        "reasons": [reason_of(each) for each in progress.lagging[:MOST_REASONS]],
    }


async def _wait(call: Call, number: int, latest: _Latest) -> None:
    revision = await releases.until(call.client, call.text("stack"), number, lambda _: True)
    await Rollout(call.client, latest.on_event).follow(revision)


async def progress(call: Call) -> web.StreamResponse:
    """Stream progress until the `revision` of the `stack` has an outcome. On failure, the last message's `failed`
    field has the reason."""
    number, latest = revision_number(call.text("revision")), _Latest()
    async with call.socket() as socket:
        async with run_concurrently(_wait(call, number, latest)) as (work,):
            finished = False
            while not finished:
                async with run_concurrently(latest.changed.wait()) as (change,):
                    await until_first(work, change)
                finished = work.done()
                if latest.changed.is_set():
                    latest.changed.clear()
                    await socket.send_json(latest.message)
            try:
                await work
            except (NotConverged, NotFound) as error:
                await socket.send_json({**latest.message, "failed": str(error)})
    return socket.response


ROUTES = (Route("GET", "/api/progress", progress),)
