"""`pyswarm run` and `pyswarm container start|stop|rm`."""

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any

import click

from cli.app import connected, current_app, show_warning, warn, works_locally
from cli.completers import complete, complete_images
from cli.consent import accept_option, risk_options
from cli.containers.flags import container_options, create_request
from cli.containers.foreground import check_terminal, run_attached
from cli.lazy import GoCommand
from cli.output import inspection
from cli.output.activity import activity
from cli.output.errors import error_line
from cli.parsing.parameters import WHOLE_SECONDS
from deployer import credentials
from engine_api.containers import lifecycle, validation
from engine_api.containers.create import create_container
from engine_api.containers.logs_stats import find
from engine_api.containers.store import standalone_service
from engine_api.containers.view import Container
from engine_api.containers.watch import BadCommand, MissingCommand, NotScheduled
from engine_api.structs.fields import Json
from pyswarm.api.local_agent import RemoveContainer, StopContainer
from pyswarm.api.node_commands import PullImage
from pyswarm.client import Client
from pyswarm.errors import Conflict, NotFound, PyswarmError
from pyswarm.images.references import tagged
from pyswarm.objects import Node, Service
from pyswarm.remote import node_client
from pyswarm.remote.detach_keys import DETACH_KEYS, Keys

# `Any`: the values of a command's options.

RUN_FAILED, NOT_EXECUTABLE, NOT_FOUND = 125, 126, 127
"""The exit codes of `docker run` for a command that never ran."""

_containers = click.argument(
    "names", nargs=-1, required=True, metavar="CONTAINER...", shell_complete=complete("task")
)
_detach_keys = click.option(
    "--detach-keys",
    default=DETACH_KEYS,
    show_default=True,
    metavar="KEYS",
    help="Key sequence that detaches.",
)


class _RunCommand(GoCommand):
    """A command whose own failures have exit codes that a script can tell from those of the container."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        try:
            return super().parse_args(ctx, args)
        except click.UsageError as error:
            error.show()
            ctx.exit(RUN_FAILED)

    def invoke(self, ctx: click.Context) -> None:
        try:
            super().invoke(ctx)
        except PyswarmError as error:
            warn(error_line(error))
            if isinstance(error, BadCommand):
                ctx.exit(NOT_FOUND if isinstance(error, MissingCommand) else NOT_EXECUTABLE)
            ctx.exit(RUN_FAILED)


@click.command(cls=_RunCommand, context_settings={"allow_interspersed_args": False})
@click.option("--name", default="", help="Assign a name to the container.")
@container_options
@click.option(
    "--pull",
    type=click.Choice(("missing", "always", "never")),
    default="missing",
    help="When to pull the image.",
)
@click.option("--platform", default="", help="Platform of the image (os/arch).")
@click.option("-q", "--quiet", is_flag=True, help="Suppress the pull's output.")
@click.option("--sig-proxy/--no-sig-proxy", default=True, help="Forward signals to the process.")
@_detach_keys
@risk_options
@click.argument("image", shell_complete=complete_images())
@click.argument("argv", nargs=-1, type=click.UNPROCESSED, metavar="[COMMAND] [ARG]...")
def run(image: str, argv: Sequence[str], **options: Any) -> None:
    """Create and run a standalone container, on the node of the manager that you are connected to.

    Exits with the command's code: 126 if it cannot be executed, 127 if it is not found, and 125 for any other failure
    to run it.
    """
    request, keys = create_request(image, argv, options), Keys(options["detach_keys"])
    validation.check(request, request["HostConfig"])
    check_terminal(tty=options["tty"], stdin=options["interactive"] and not options["detach"])
    for text in validation.warnings(request["HostConfig"]):
        show_warning(text)

    async def work(client: Client) -> int:
        container = await find(client, await _create(client, request, options))
        service = container.service
        assert service is not None, "a standalone container is stored as a service"
        try:
            if not options["detach"]:
                return await run_attached(
                    client,
                    container,
                    service,
                    keys,
                    stdin=options["interactive"],
                    sig_proxy=options["sig_proxy"],
                )
            click.echo(container.id)
            await lifecycle.start_stopped(client, container, service, attaching=False)
        except NotScheduled as error:
            if not container.auto_remove:  # otherwise the failed start has removed it
                await lifecycle.discard(client, container, service, volumes=True)
            raise NotScheduled(f"the container cannot run on this node: {error}") from None
        return 0

    click.get_current_context().exit(current_app().run(work))


async def _create(client: Client, request: Json, options: Mapping[str, Any]) -> str:
    """Create the container, pulling its image as --pull says, and return its id."""
    node, platform = await client.get(Node, "self"), options["platform"]
    create = partial(
        create_container,
        client,
        request,
        name=options["name"],
        node=node.id,
        platform=[platform] if platform else [],
    )
    if options["pull"] != "always":
        try:
            return await create()
        except NotFound:
            if options["pull"] == "never":
                raise
    reference = tagged(request["Image"])
    pull = PullImage(reference=reference, auth=credentials.registry_auth(reference), platform=platform)
    if options["quiet"]:
        await node_client.ask(client, pull)
    else:
        async with activity(f"Pulling {reference}", current_app().clock) as show:
            await node_client.ask(client, pull, say=show)
    return await create()


async def _standalone(client: Client, name: str, service_command: str) -> tuple[Container, Service]:
    """Find a standalone container. For a service or its task, raises Conflict and suggests `service_command`."""
    hint = f"use `pyswarm service {service_command}`"
    try:
        container = await find(client, name)
    except NotFound:
        if any(service.spec.name == name for service in await client.services()):
            raise Conflict(f"{name} is a service: {hint}") from None
        raise
    return container, standalone_service(container, hint)


async def _startable(client: Client, name: str) -> tuple[Container, Service]:
    container, service = await _standalone(client, name, "scale SERVICE=N")
    if container.state == "paused":
        raise Conflict(f"container {name} is paused: use `pyswarm container unpause`")
    return container, service


@click.command(cls=GoCommand)
@click.option("-a", "--attach", is_flag=True, help="Attach STDOUT and STDERR, and forward signals.")
@click.option("-i", "--interactive", is_flag=True, help="Attach STDIN too.")
@_detach_keys
@_containers
@accept_option
@connected
async def start(
    client: Client, names: Sequence[str], attach: bool, interactive: bool, detach_keys: str
) -> None:
    """Start stopped standalone containers."""

    async def start_one(name: str) -> None:
        container, service = await _startable(client, name)
        if not container.running:
            await lifecycle.start_stopped(client, container, service, attaching=False)

    if not (attach or interactive):
        await inspection.remove_each(names, start_one)
        return
    if len(names) > 1:
        raise click.UsageError("--attach and --interactive take a single container")
    container, service = await _startable(client, names[0])
    stdin = interactive and container.spec.container.open_stdin
    check_terminal(tty=container.spec.container.tty, stdin=stdin)
    click.get_current_context().exit(
        await run_attached(client, container, service, Keys(detach_keys), stdin=stdin)
    )


@click.command(cls=GoCommand)
@click.option("-s", "--signal", default="", help="Signal to send in place of the container's stop signal.")
@click.option(
    "-t", "--timeout", "--time", type=WHOLE_SECONDS, help="Seconds to wait before SIGKILL; -1 waits forever."
)
@_containers
@works_locally
@connected
async def stop(client: Client, names: Sequence[str], signal: str, timeout: int | None) -> None:
    """Stop standalone containers."""
    if signal:
        validation.signal(signal)

    async def stop_one(name: str) -> None:
        if current_app().node_only:
            await node_client.ask(client, StopContainer(name=name, signal=signal, timeout=timeout))
            return
        container, _ = await _standalone(client, name, "scale SERVICE=0")
        await lifecycle.stop_container(client, container, None if timeout is None else float(timeout), signal)

    await inspection.remove_each(names, stop_one)


@click.command("rm", cls=GoCommand)
@click.option("-f", "--force", is_flag=True, help="Kill a running container, and ignore a missing one.")
@click.option("-v", "--volumes", is_flag=True, help="Remove the container's anonymous volumes too.")
@_containers
@works_locally
@connected
async def remove(client: Client, names: Sequence[str], force: bool, volumes: bool) -> None:
    """Remove standalone containers."""

    async def remove_one(name: str) -> None:
        if current_app().node_only:
            await node_client.ask(client, RemoveContainer(name=name, force=force, volumes=volumes))
            return
        container, _ = await _standalone(client, name, "rm SERVICE")
        await lifecycle.remove_container(client, container, force=force, volumes=volumes)

    await inspection.remove_each(names, lambda name: inspection.ignore_missing(remove_one(name), force))
