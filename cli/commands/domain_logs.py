"""`pyswarm domain logs`: the requests that the nodes' proxies have answered, merged by time."""

import asyncio
import json
from collections.abc import Callable, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from typing import TypedDict

import click

from cli.app import connected, current_app, show_warning
from cli.commands.logs import parse_tail
from cli.output.answers import OwnCommand, emit
from cli.parsing.domains import address
from cli.reply import wants_json
from pyswarm.api.node_commands import ReadAccessLog
from pyswarm.docker.time_parsing import moment
from pyswarm.errors import NotFound, PyswarmError
from pyswarm.objects import Node, Service
from pyswarm.plumbing.concurrency import within
from pyswarm.plumbing.printable import escaped
from pyswarm.remote.node_client import ask_streaming, ready
from pyswarm.rules.backups.times import parse_range
from pyswarm.rules.domains.syntax import UI_SERVICE_ID, route_id
from pyswarm.specs import Route
lazy from pyswarm.client import Client


class Entry(TypedDict):
    """A request in the access log."""

    time: float
    node: str
    client: str
    route: str
    host: str
    method: str
    path: str
    protocol: str
    status: int
    bytes: int
    ms: int


@click.command("logs", cls=OwnCommand, events=lambda: Entry)
@click.argument("names", nargs=-1, metavar="[DOMAIN[/PATH]...]")
@click.option("-f", "--follow", is_flag=True, help="Follow log output.")
@click.option(
    "--since",
    default="",
    metavar="TIME",
    help="Show requests since this time, such as 14:32, 'yesterday 18:00' or 42m (ago).",
)
@click.option("--until", default="", metavar="TIME", help="Show requests before this time.")
@click.option("-n", "--tail", default="all", help="Number of requests to show from the end of the log.")
@connected
async def logs(
    client: Client, names: tuple[str, ...], follow: bool, since: str, until: str, tail: str
) -> None:
    """Show the requests to some or all domains.

    Each line has the time, node, client, status, duration, response size and request. Every node keeps its last 10 to
    20 MiB of lines."""
    cluster = (await client.info()).cluster
    routes = _routes(await client.services(), names, cluster.spec.ui_domain if cluster else None)
    now, count = current_app().now(), parse_tail(tail)
    first, last = (max(moment(bound, now), 0.0) for bound in parse_range(since, until, now))
    # A node's own tail would count the requests after `last`.
    request = ReadAccessLog(routes=routes, tail=-1 if last else count, since=first)
    nodes = await ready(client)

    def is_in_range(entry: Entry) -> bool:
        return first <= entry["time"] <= (last or entry["time"])

    def show(entry: Entry) -> None:
        if not is_in_range(entry):
            return
        if wants_json():
            emit([entry])
        else:
            click.echo(_line(entry))

    history: list[Entry] = []
    offsets = await asyncio.gather(*(_read(client, node, request, history.append) for node in nodes))
    history = sorted(filter(is_in_range, history), key=lambda entry: entry["time"])
    for entry in history[max(len(history) - count, 0) if count >= 0 else 0 :]:
        show(entry)
    if follow and not 0 < last <= now:
        reached = ((node, offset) for node, offset in zip(nodes, offsets, strict=True) if offset is not None)
        reads = (_read(client, node, replace(request, follow_from=at), show) for node, at in reached)
        await within(last - now if last else None, asyncio.gather(*reads))


def _routes(services: Sequence[Service], names: Sequence[str], ui_host: str | None) -> tuple[str, ...]:
    """Return the ids of the proxy routes that `names` (`HOST[/PATH]`) select, or of all routes if `names` is empty. A
    host without a path selects all of its routes."""
    every = {route_id(service.id, route): route for service in services for route in service.routes}
    chosen = [] if names else list(every)
    if ui_host:  # only by name, because only administrators may read it
        ui_route = Route(host=ui_host)
        every[route_id(UI_SERVICE_ID, ui_route)] = ui_route
    for name in map(address, names):
        found = [id for id, route in every.items() if name in (route.host, route.address)]
        if not found:
            raise NotFound(t"no service has the domain {name}: see `pyswarm domain ls`")
        chosen += found
    return tuple(chosen)


async def _read(
    client: Client, node: Node, request: ReadAccessLog, on_entry: Callable[[Entry], None]
) -> int | None:
    """Pass each entry of a node's access log to `on_entry`. Returns the position of the log's end, or None if the log
    could not be read."""
    name = node.hostname_or_id

    def received(data: bytes) -> None:
        for entry in map(json.loads, data.splitlines()):
            entry.update(route=entry["route"].partition("@")[2], node=name)
            on_entry(entry)

    try:
        return await ask_streaming(client, request, received, node=node.id)
    except PyswarmError as error:
        show_warning(f"cannot read the access log of node {name}: {error}")
        return None


def _line(entry: Entry) -> str:
    request = f"{entry['method']} {entry['host']}{entry['path']} {entry['protocol']}"
    response = f"{entry['status']} {entry['ms']}ms {entry['bytes']}B"
    timestamp = datetime.fromtimestamp(entry["time"], UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    return f"{timestamp} {entry['node']} {entry['client']} {response} {escaped(request)}"
