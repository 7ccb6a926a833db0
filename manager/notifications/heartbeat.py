"""Requests the URLs of heartbeat channels, so that an outside monitor notices when the cluster stops.

Each request follows a committed write, so a leader with a full disk or without a quorum falls silent too."""

import asyncio
import logging
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial
from urllib.parse import urlsplit

from manager.core.controller import Controller
from manager.core.planner import Transaction
from pyswarm.api import AddChannelRequest
from pyswarm.errors import Invalid, PyswarmError
from pyswarm.host.http_client import HttpClient
from pyswarm.images.access import RegistryAccess
from pyswarm.objects import Channel
from pyswarm.transport.tls_trust import create_client_context

log = logging.getLogger(__name__)

SERVICE = "Heartbeat"
MIN_INTERVAL, MAX_INTERVAL = 10.0, 86_400.0
TIMEOUT = 20.0
RETRY_DELAY = 30.0


def check(request: AddChannelRequest) -> None:
    """Raise Invalid unless the request describes a heartbeat channel."""
    if not MIN_INTERVAL <= (request.heartbeat or 0) <= MAX_INTERVAL:
        raise Invalid("a heartbeat's interval must be from 10s to 24h")
    if request.topics or request.stacks:
        raise Invalid("a heartbeat channel gets no messages: omit --on and --stack")
    with suppress(ValueError):
        url = urlsplit(request.url)
        encoded = request.url.isascii() and " " not in request.url
        if (
            encoded
            and url.scheme in ("http", "https")
            and url.hostname
            and url.port != 0
            and url.username is None
        ):
            return
    raise Invalid("a heartbeat needs a percent-encoded http:// or https:// URL without a user name")


async def ping(url: bytes) -> str:
    """Request the URL. Returns "", or the error, which never quotes the URL: that is a secret."""
    try:
        tls = await asyncio.to_thread(create_client_context)  # it reads the system's CAs
        client = HttpClient(tls=tls, proxies=RegistryAccess(), timeout=TIMEOUT, total_timeout=TIMEOUT)
        async with client.request("GET", url.decode()) as response:
            return (
                "" if 200 <= response.status < 300 else f"the server answered with status {response.status}"
            )
    except OSError as error:
        return f"cannot connect: {error}"


async def run(controller: Controller, channel: Channel, unseal: Callable[[bytes], bytes]) -> None:
    """Send a channel's heartbeats until cancelled."""
    while True:
        try:
            await controller.submit(partial(_record_start, channel.id))
            error = await ping(unseal(channel.url))
            await controller.submit(partial(_record_result, channel.id, error))
        except PyswarmError as failure:
            error = str(failure)
            log.warning("cannot store the heartbeat of channel %s: %s", channel.id, error)
        await asyncio.sleep(min(channel.heartbeat, RETRY_DELAY) if error else channel.heartbeat)


def _record_start(name: str, tx: Transaction) -> None:
    if channel := tx.view.get(Channel, name):
        tx.put(replace(channel, attempted_at=tx.now))


def _record_result(name: str, error: str, tx: Transaction) -> None:
    if channel := tx.view.get(Channel, name):
        tx.put(replace(channel, error=error, delivered_at=channel.delivered_at if error else tx.now))
