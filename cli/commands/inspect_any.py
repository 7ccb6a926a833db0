"""`pyswarm inspect`: show an object of any kind by name or id."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress

import click

from cli.app import connected, current_app, inspect_format_option, works_locally
from cli.commands.volume import mountpoint
from cli.completers import complete
from cli.lazy import GoCommand, ignored_option
from cli.output import inspection
from cli.project import (
    SERVICE,
    TASK,
    VOLUME,
    Meaning,
    full_name,
    given_project,
    name_argument,
    project_option,
)
from engine_api import structs
from pyswarm.api.node_commands import InspectImage
from pyswarm.docker.gotemplate import Struct
from pyswarm.errors import NoSuchObject, NotFound
from pyswarm.identity.workloads import RUN, workload_of
from pyswarm.objects import Config, Network, Node, Secret, Service, Task, Volume
from pyswarm.remote import node_client
lazy from engine_api.containers import logs_stats as containers
lazy from engine_api.containers import view
lazy from pyswarm.client import Client

Lookup = Callable[[str], Awaitable[Struct]]
KINDS = ("container", "image", "network", "volume", "node", "service", "task", "secret", "config")
_CONTAINER: tuple[Meaning, ...] = ("service", "task")
"""Leaves a `container_name` as it is: the lookup of containers takes that, but not its service's name."""
_MEANINGS = {
    None: (*TASK, *VOLUME),
    "container": _CONTAINER,
    "task": TASK,
    "service": SERVICE,
    "volume": VOLUME,
}
"""For each `--type`, the objects of the project that a short name can stand for."""


@click.command(cls=GoCommand)
@click.argument("names", nargs=-1, required=True, metavar="NAME|ID...")
@inspect_format_option
@ignored_option("-s", "--size")
@click.option("--type", "kind", type=click.Choice(KINDS), help="Only inspect objects of this type.")
@project_option
@works_locally
@connected
async def inspect(client: Client, names: tuple[str, ...], format: str, kind: str | None) -> None:
    """Return low-level information on objects of any kind."""
    lookups = _lookups(client)
    any_kind = {**lookups, "task": _task_with_container(lookups)}
    chosen = [lookups[kind]] if kind else [any_kind[each] for each in KINDS if each != "container"]

    async def fetch(ref: str) -> Struct:
        if kind in _MEANINGS:
            if not given_project():
                with suppress(NoSuchObject):  # any object with this name comes first, even an image
                    return await _first_match(ref, chosen, "object")
            ref = await full_name(client, ref, _MEANINGS[kind])
        return await _first_match(ref, chosen, kind or "object")

    await inspection.inspect(names, fetch, lambda found: found, format, strict=True)


@click.command("inspect", cls=GoCommand)
@name_argument(
    "names", _CONTAINER, nargs=-1, required=True, metavar="CONTAINER...", shell_complete=complete("task")
)
@inspect_format_option
@ignored_option("-s", "--size")
@works_locally
@connected
async def inspect_container(client: Client, names: tuple[str, ...], format: str) -> None:
    """Display detailed information on one or more containers."""
    lookup = _lookups(client)["container"]
    await inspection.inspect(names, lookup, lambda found: found, format, strict=True)


def _task_with_container(lookups: Mapping[str, Lookup]) -> Lookup:
    """Return a lookup function whose result combines a container's fields with its task's.

    A container and its task share an id, and users' `--format` templates refer to fields of either.
    """

    async def lookup(ref: str) -> Struct:
        task = await lookups["task"](ref)
        return Struct({**task, **await lookups["container"](str(task["ID"]))}, zero=task.zero)

    return lookup


async def _first_match(ref: str, lookups: Sequence[Lookup], noun: str) -> Struct:
    """Look `ref` up as each kind of object, in Docker's order, and return the first match.

    Raises NotFound if nothing matches.
    """
    for lookup in lookups:
        try:
            return await lookup(ref)
        except NotFound:
            continue
    raise NoSuchObject(noun, ref)


def _lookups(client: Client) -> Mapping[str, Lookup]:
    async def container(ref: str) -> Struct:
        found = await containers.find(client, ref)
        networks = {each.id: each for each in await client.networks()}
        return Struct(view.inspect(found, networks, await containers.image_of(client, found)))

    async def image(ref: str) -> Struct:
        return Struct(await node_client.ask(client, InspectImage(name=ref)))

    async def network(ref: str) -> Struct:
        return structs.network(await client.get(Network, ref))

    async def volume(ref: str) -> Struct:
        found = await client.get(Volume, ref)
        return structs.volume(found, f"{await mountpoint(client)}/{found.spec.name}/_data")

    async def node(ref: str) -> Struct:
        return structs.node(await client.get(Node, ref))

    async def service(ref: str) -> Struct:
        stored = await client.get(Service, ref)
        shown = structs.service(stored, defaults=True, now=current_app().now())
        if workload_of(stored.spec) is RUN:  # the container has its service's name and id
            return Struct({**shown, **await container(stored.id)}, zero=shown.zero)
        return shown

    async def task(ref: str) -> Struct:
        networks = {each.id: each for each in await client.networks()}
        return structs.task(await client.get(Task, ref), networks)

    async def secret(ref: str) -> Struct:
        return structs.secret(await client.get(Secret, ref))

    async def config(ref: str) -> Struct:
        return structs.config(await client.get(Config, ref))

    return {
        "container": container,
        "image": image,
        "network": network,
        "volume": volume,
        "node": node,
        "service": service,
        "task": task,
        "secret": secret,
        "config": config,
    }
