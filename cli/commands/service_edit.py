"""`pyswarm service create` and `update`: build a service spec from command-line flags."""

import os
from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Any, cast

import click

from cli.app import connected, show_warning, warn
from cli.commands.service import assess_for_wait, converge, converge_edit, note_scaling
from cli.completers import complete
from cli.consent import risk_options
from cli.lazy import GoCommand
from cli.output.domains import show_addresses
from cli.parsing import values
from cli.parsing.service_flags import apply, create_options, update_options
from cli.project import SERVICE, name_argument
from deployer.credentials import with_login
from pyswarm.docker.names import random_name
from pyswarm.objects import Service
from pyswarm.operations.volumes.warnings import (
    anonymous_volume_warnings,
    reporting_service_change,
)
from pyswarm.plumbing.clock import RandomIds
from pyswarm.rules.stacks import unlikely_values
from pyswarm.specs import ContainerSpec, Route, ServiceSpec, TaskSpec
lazy from deployer.outside_changes import fetch_exposed_port
lazy from pyswarm.client import Client

BLANK = ServiceSpec(task=TaskSpec(container=ContainerSpec(init=False)))
"""The empty spec to which `service create` applies its flags. Like Docker, it disables the init process
unless --init is given.
"""


@click.command(cls=GoCommand, context_settings={"allow_interspersed_args": False})
@create_options
@risk_options
@click.argument("image")
@click.argument("arguments", nargs=-1, type=click.UNPROCESSED, metavar="[COMMAND] [ARG]...")
@connected
async def create(client: Client, image: str, **options: Any) -> None:
    """Create a new service."""
    spec = apply(BLANK, {**options, "image": image}, os.environ)
    if not spec.name:
        spec = replace(spec, name=random_name(RandomIds()))
    if options["with_registry_auth"]:
        spec = with_login(spec)
    service = cast("Service", await client.create(spec, resolve_image=_resolve(options)))
    click.echo(service.id)
    _warn_unpinned(service, options)
    _warn_of_unlikely_values(service.spec.domains)
    await converge(client, [service.id], options)
    for note in await anonymous_volume_warnings(client, [service.spec.name]):
        show_warning(str(note))
    await show_addresses(client, [service.spec], wait=not options["detach"], write=warn)


def _warn_unpinned(service: Service, options: Mapping[str, Any]) -> None:
    """Print Docker's warning for an image that is not pinned to a digest."""
    image = service.spec.task.container.image
    if "@" not in image and not options["no_resolve_image"]:
        warn(
            f"image {image} could not be accessed on a registry to record\nits digest. Each node will access "
            f"{image} independently,\npossibly leading to different nodes running different\nversions of the image.\n"
        )


def _warn_of_unlikely_values(routes: Iterable[Route]) -> None:
    for route in routes:
        for warning in unlikely_values.find(unlikely_values.DOMAIN_RULES, route):
            show_warning(f"domain {route.address}: {warning.text}")


def _resolve(options: Mapping[str, Any]) -> str:
    return "never" if options["no_resolve_image"] else "always"


@click.command(cls=GoCommand)
@update_options
@risk_options
@name_argument("name", SERVICE, metavar="SERVICE", shell_complete=complete("service"))
@connected
async def update(client: Client, name: str, **options: Any) -> None:
    """Update a service."""
    found = await client.get(Service, name)
    stack_before = await assess_for_wait(client, found, options)
    rolling_back = bool(options["rollback"])
    if rolling_back:
        changed = await client.rollback(found)
    else:
        spec = apply(found.spec, options, os.environ, await _network_ids(client, options))
        if portless := [new for new in spec.domains if not new.port and new not in found.spec.domains]:
            port = await fetch_exposed_port(client, spec)
            routes = (replace(route, port=port) if route in portless else route for route in spec.domains)
            spec = replace(spec, domains=tuple(routes))
        if options["with_registry_auth"]:
            spec = with_login(spec)
        changed = cast(
            "Service",
            await client.update(
                found,
                spec,
                force=bool(options["force"]),
                resolve_image=_resolve(options) if options["image"] else "never",
            ),
        )
    click.echo(name)
    if changed.replicas != found.replicas:
        note_scaling(changed, options)
    if options["image"] and not rolling_back:
        _warn_unpinned(changed, options)
    _warn_of_unlikely_values(route for route in changed.spec.domains if route not in found.spec.domains)
    async with reporting_service_change(client, changed, show_warning):
        await converge_edit(client, changed, stack_before, options, rolling_back)
    if changed.spec.domains != found.spec.domains:
        await show_addresses(client, [changed.spec], wait=not options["detach"], write=warn)


async def _network_ids(client: Client, options: Mapping[str, Any]) -> dict[str, str]:
    named = [values.network(text).target for text in options["network_add"]] + list(options["network_rm"])
    if not named:
        return {}
    found = await client.networks()
    return {network.spec.name: network.id for network in found} | {
        network.id: network.id for network in found
    }
