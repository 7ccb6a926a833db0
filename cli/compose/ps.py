"""`pyswarm compose ps|ls|top|port|events|volumes|wait|version`: commands that report on projects."""

import asyncio
import json
import shlex
from collections.abc import Iterable, Mapping, Sequence
from contextlib import aclosing, suppress
from dataclasses import replace
from operator import attrgetter
from typing import Any
lazy from importlib.metadata import version as installed

import click

from cli.app import connected, format_option, no_trunc_option, quiet_option
from cli.compose.scope import ComposeCommand, in_project, note
from cli.compose.stack_guard import allow_stack_option, refuse_stack
from cli.output.container_command import COMMAND_WIDTH, command_line
from cli.output.table import Layout, formatted, row
from cli.parsing import values
from deployer.projects.containers import Container, container_of, containers, exit_code, short_name
from deployer.projects.scope import Scope
from deployer.projects.specs import FILES_LABEL, PROJECT_LABEL
from pyswarm.api.node_commands import InspectImage
from pyswarm.docker import container_state, human
from pyswarm.docker.gotemplate import Struct, Time
from pyswarm.docker.time_parsing import moment
from pyswarm.errors import Invalid, NotFound, PyswarmError
from pyswarm.identity.one_off import REMOVE_ON_EXIT_LABEL
from pyswarm.identity.stack_names import read_stack_label, stack_of
from pyswarm.objects import Service, Task
from pyswarm.plumbing.clock import rfc3339, rfc3339_nanos
from pyswarm.remote import node_client
from pyswarm.rules.backups.times import parse_range
from pyswarm.rules.volumes.kept_data import list_ordinary
from pyswarm.specs import PortConfig
lazy from cli.commands.container import processes
lazy from deployer.credentials import read_config
lazy from deployer.projects.apply import apply
lazy from deployer.projects.plan.stops import plan_removal
lazy from pyswarm.client import Client, ending
lazy from pyswarm.remote import resuming

CONTAINERS = Layout(
    columns=("Name", "Image", "Command", "Service", "RunningFor", "Status", "Ports"),
    others=("ID", "Project", "CreatedAt", "State", "Health", "ExitCode", "Labels"),
    headers={"ID": "CONTAINER ID", "RunningFor": "CREATED"},
)
PROJECTS = Layout(columns=("Name", "Status", "ConfigFiles"), quiet="Name")
VOLUMES = Layout(columns=("Driver", "Name"), headers={"Name": "VOLUME NAME"}, quiet="Name")
_STATUSES = ("paused", "restarting", "removing", "running", "dead", "created", "exited")
_INSPECT_TIMEOUT = 5.0

ImageConfig = Mapping[str, Any]
"""The `Config` of `image inspect`."""


def _port_text(port: PortConfig) -> str:
    """Format a port: `0.0.0.0:8080->80/tcp`, or `80/tcp` if it is only exposed."""
    inner = f"{port.target_port}/{port.protocol}"
    return f"{_host_address(port)}:{port.published_port}->{inner}" if port.published_port else inner


def _host_address(port: PortConfig) -> str:
    return (port.host_ip or "0.0.0.0") if port.published_port else ""


def published_ports(task: Task, service: Service | None) -> list[PortConfig]:
    """Return the ports that lead to a task: those of its node, and its service's ports in the routing mesh."""
    allocated = service.endpoint.ports if service is not None and service.endpoint is not None else ()
    mesh = (each for each in allocated if each.publish_mode == "ingress")
    return list(dict.fromkeys((*task.status.ports, *mesh)))


def _all_ports(container: Container, exposed: Iterable[str]) -> list[PortConfig]:
    """Return a container's published ports and its other `exposed` ones (such as `53/udp` or `80-82`), sorted."""
    published = published_ports(container.task, container.owner)
    unpublished: dict[tuple[int, str], PortConfig] = {}
    for entry in exposed:
        with suppress(Invalid):  # nothing has validated the entry, since it has no effect
            for port in values.ports(entry):
                unpublished[port.target_port, port.protocol] = replace(port, published_port=0)
    for port in published:
        unpublished.pop((port.target_port, port.protocol), None)
    return sorted(
        (*published, *unpublished.values()), key=attrgetter("target_port", "protocol", "published_port")
    )


def _image_of(container: Container) -> str:
    return container.task.status.image_id or container.task.spec.container.image


async def _image_configs(client: Client, members: Sequence[Container]) -> dict[str, ImageConfig]:
    """Return the configuration of each container's image, except those that no node supplies in time."""
    nodes = {_image_of(container): container.task.node_id for container in members}
    configs: dict[str, ImageConfig] = {}

    async def fetch(image: str, node: str) -> None:
        with suppress(PyswarmError, TimeoutError):
            async with asyncio.timeout(_INSPECT_TIMEOUT):
                details = await node_client.ask(client, InspectImage(name=image), node=node)
            configs[image] = details.get("Config") or {}

    await asyncio.gather(*(fetch(image, node) for image, node in nodes.items()))
    return configs


def _default_table(rows: Sequence[Struct]) -> str:
    """Format the rows with the `psFormat` of the user's Docker configuration, if it has one that fits them."""
    try:
        return formatted(rows, CONTAINERS, str(read_config().get("psFormat") or ""))
    except Invalid as error:  # the format may name columns that only `docker ps` has
        note(f"psFormat is ignored: {error}")
        return formatted(rows, CONTAINERS)


def _container_row(scope: Scope, container: Container, image: ImageConfig, full: bool) -> Struct:
    """Build a row of `compose ps`."""
    spec, status, now = container.task.spec.container, container.task.status, scope.clock.now()
    command = shlex.join(command_line(spec, (image.get("Entrypoint") or (), image.get("Cmd") or ())))
    restarts = container.restarts
    state = container_state.state(container.task, again=restarts)
    declared = scope.project.exposed_ports(container.service) if scope.project else ()
    exposed = (*(image.get("ExposedPorts") or ()), *declared)
    ports = _all_ports(container, exposed if state == "running" else ())
    labels = {**spec.labels, **container.task.service_labels}
    return row(
        labels,
        ID=human.short(container.id, full),
        Name=container.name,
        Names=container.name,
        Image=human.image(spec.image, full).removesuffix(":latest") if not full else spec.image,
        Command=f'"{command if full else human.ellipsis(command, COMMAND_WIDTH)}"',
        Service=container.service,
        Project=read_stack_label(labels),
        CreatedAt=Time(rfc3339(container.task.meta.created_at)).shown(),
        RunningFor=human.ago(container.task.meta.created_at, now),
        Status=container_state.described(container.task, now, again=restarts),
        State=state,
        Health=status.health if state == "running" or status.health == "starting" else "",
        ExitCode=exit_code(container.task) if state == "exited" else 0,
        Ports=", ".join(map(_port_text, ports)) if state == "running" else "",
        Publishers=[
            {
                "URL": _host_address(p),
                "TargetPort": p.target_port,
                "PublishedPort": p.published_port,
                "Protocol": p.protocol,
            }
            for p in ports
        ],
    )


@click.command(cls=ComposeCommand)
@click.option("-a", "--all", "everything", is_flag=True, help="Show all stopped containers too.")
@click.option("--filter", "filters", multiple=True, help="Filter services by a property (status).")
@format_option
@no_trunc_option
@click.option("--orphans/--no-orphans", default=True, help="Include orphaned services.")
@quiet_option("Only display IDs.")
@click.option("--services", "only_services", is_flag=True, help="Display services.")
@click.option("--status", "statuses", multiple=True, help="Filter services by status.")
@click.argument("names", nargs=-1, metavar="[SERVICE...]")
@in_project(guarded=False)
async def ps(
    scope: Scope,
    everything: bool,
    filters: tuple[str, ...],
    format: str,
    no_trunc: bool,
    orphans: bool,
    quiet: bool,
    only_services: bool,
    statuses: tuple[str, ...],
    names: tuple[str, ...],
) -> None:
    """List containers."""
    wanted = [*statuses]
    for text in filters:
        key, separator, value = text.partition("=")
        if key != "status" or not separator:
            raise Invalid(f"invalid filter {text!r}: use status=STATUS")
        wanted.append(value)
    for value in wanted:
        if value not in _STATUSES:
            raise Invalid(f"invalid status {value!r}: use one of {', '.join(_STATUSES)}")
    services = scope.observed.chosen(names, one_offs=True)
    if not orphans:
        gone = {orphan.id for orphan in scope.observed.orphans(one_offs=True)}
        services = [service for service in services if service.id not in gone]
    members = [
        container
        for container in containers(services, scope.tasks)
        if not (container.has_finished and REMOVE_ON_EXIT_LABEL in container.task.service_labels)
    ]
    images = {} if quiet or only_services else await _image_configs(scope.client, members)
    shown = [
        _container_row(scope, container, images.get(_image_of(container), {}), no_trunc or quiet)
        for container in members
    ]
    if wanted:
        shown = [each for each in shown if each["State"] in wanted]
    elif not everything:
        shown = [each for each in shown if each["State"] in ("running", "paused", "restarting", "created")]
    if only_services:
        found = dict.fromkeys(str(each["Service"]) for each in shown)
        click.echo("".join(f"{name}\n" for name in found), nl=False)
        return
    click.echo(
        formatted(shown, CONTAINERS, format, quiet) if format or quiet else _default_table(shown), nl=False
    )


def summary(states: Sequence[str]) -> str:
    """Count containers by state: `exited(1), running(2)`."""
    return ", ".join(f"{state}({states.count(state)})" for state in sorted(set(states)))


@click.command("ls", cls=ComposeCommand)
@click.option("-a", "--all", "everything", is_flag=True, help="Show all stopped Compose projects.")
@click.option("--filter", "filters", multiple=True, help="Filter output (name).")
@click.option("--format", type=click.Choice(("table", "json")), default="table", help="Format the output.")
@quiet_option("Only display project names.")
@connected
async def list_projects(
    client: Client, everything: bool, filters: tuple[str, ...], format: str, quiet: bool
) -> None:
    """List running compose projects."""
    parts: list[str] = []
    for text in filters:
        key, _, value = text.partition("=")
        if key != "name":
            raise Invalid(f"invalid filter {text!r}: use name=NAME")
        parts.append(value)
    services = await client.services([("label", PROJECT_LABEL)])
    tasks = await client.tasks([("label", PROJECT_LABEL)])
    shown: list[Any] = []
    for name in sorted({service.spec.labels[PROJECT_LABEL] for service in services}):
        if parts and not any(part in name for part in parts):
            continue
        members = [service for service in services if service.spec.labels[PROJECT_LABEL] == name]
        states = [container_state.state(container.task) for container in containers(members, tasks)]
        if not everything and not {"running", "paused"} & set(states):
            continue
        files = next(
            (each.spec.labels[FILES_LABEL] for each in members if FILES_LABEL in each.spec.labels), ""
        )
        shown.append(row(Name=name, Status=summary(states) or "stopped", ConfigFiles=files))
    if format == "json":
        found = [{key: each[key] for key in ("Name", "Status", "ConfigFiles")} for each in shown]
        click.echo(json.dumps(found, separators=(",", ":")))
        return
    click.echo(formatted(shown, PROJECTS, "", quiet), nl=False)


@click.command(cls=ComposeCommand)
@click.argument("names", nargs=-1, metavar="[SERVICE...]")
@in_project(guarded=False)
async def top(scope: Scope, names: tuple[str, ...]) -> None:
    """Display the running processes."""
    for container in containers(scope.observed.chosen(names, one_offs=True), scope.tasks):
        if container_state.state(container.task) in ("running", "paused"):
            click.echo(f"{container.name}\n{await processes(scope.client, container.task)}\n")


@click.command(cls=ComposeCommand)
@click.option("--index", type=int, default=0, help="Index of the container if service has multiple replicas.")
@click.option("--protocol", type=click.Choice(("tcp", "udp", "sctp")), default="tcp", help="tcp or udp.")
@click.argument("name", metavar="SERVICE")
@click.argument("private", type=int, metavar="PRIVATE_PORT")
@in_project(guarded=False)
async def port(scope: Scope, index: int, protocol: str, name: str, private: int) -> None:
    """Print the public port for a port binding."""
    found = scope.observed.running(name, index).task
    service = next(each for each in scope.services if each.id == found.service_id)
    for each in published_ports(found, service):
        if each.target_port == private and each.protocol == protocol:
            click.echo(f"{each.host_ip or '0.0.0.0'}:{each.published_port}")
            return
    raise NotFound(f"no port {private}/{protocol} for container {scope.name}-{name}-{found.slot or 1}")


def event_action(before: Task | None, now: Task) -> str:
    """Return Docker's event action for a change of a container, or "" if there is none."""
    previous_state = container_state.state(before) if before is not None else ""
    state = container_state.state(now)
    if state == previous_state:
        if before is not None and before.status.health != now.status.health and now.status.health:
            return f"health_status: {now.status.health}"
        return ""
    if previous_state == "paused" and state == "running":
        return "unpause"
    actions = {
        "created": "create",
        "restarting": "create",
        "running": "start",
        "paused": "pause",
        "exited": "die",
        "dead": "die",
    }
    return actions[state]


def record_change(known: dict[str, Task], run: Task, *, removed: bool) -> str:
    """Update `known`, the tasks by id, and return the event action of the run's container, or "" if there is none.

    A container is created with its first run and destroyed with its last."""
    before = known.pop(run.id, None)
    has_other_runs = any(other.layer_owner == run.layer_owner for other in known.values())
    if not removed:
        known[run.id] = run
    action = "destroy" if removed else event_action(before, run)
    return "" if has_other_runs and action in ("create", "destroy") else action


@click.command(cls=ComposeCommand)
@click.option("--json", "as_json", is_flag=True, help="Output events as a stream of json objects.")
@click.option(
    "--since",
    default="",
    metavar="TIME",
    help="Show events since this time, such as 14:32, 'yesterday 18:00' or 42m (ago).",
)
@click.option("--until", default="", metavar="TIME", help="Stream events until this time.")
@click.argument("names", nargs=-1, metavar="[SERVICE...]")
@in_project(guarded=False)
async def events(scope: Scope, as_json: bool, since: str, until: str, names: tuple[str, ...]) -> None:
    """Receive real time events from containers."""
    services = {each.id: each for each in scope.observed.chosen(names, one_offs=not names)}
    known = {each.id: each for each in scope.tasks} if not since else {}
    now = scope.clock.now()
    first, last = (moment(bound, now) for bound in parse_range(since, until, now))
    stream = resuming.events(scope.client, [("type", "task"), ("type", "service")], since=first, until=last)
    async with aclosing(ending(stream, last, scope.clock.now, past=bool(first))) as bounded:
        async for event in bounded:
            if event.time < first:
                continue
            if last and event.time > last:
                return
            new = event.object.service
            if new is not None and _is_selected(new, scope.name, names):
                services[new.id] = new
            found = event.object.task
            if found is None or found.service_id not in services:
                continue
            if action := record_change(known, found, removed=event.action == "remove"):
                _show_event(container_of(services[found.service_id], found), action, event.time, as_json)


def _is_selected(service: Service, project: str, names: Sequence[str]) -> bool:
    return stack_of(service) == project and (not names or short_name(service) in names)


def _show_event(container: Container, action: str, timestamp: float, as_json: bool) -> None:
    image = container.task.spec.container.image
    stamp = rfc3339_nanos(round(timestamp * 1_000_000_000))
    identifier = container.id
    attributes = {"image": image, "name": container.name}
    if as_json:
        value = {
            "action": action,
            "attributes": attributes,
            "id": identifier,
            "service": container.service,
            "time": stamp,
            "type": "container",
        }
        click.echo(json.dumps(value, separators=(",", ":")))
        return
    click.echo(f"{stamp} container {action} {identifier} (image={image}, name={container.name})")


@click.command(cls=ComposeCommand)
@format_option
@quiet_option("Only display volume names.")
@click.argument("names", nargs=-1, metavar="[SERVICE...]")
@in_project(guarded=False)
async def volumes(scope: Scope, format: str, quiet: bool, names: tuple[str, ...]) -> None:
    """List volumes."""
    used = {
        mount.source
        for each in scope.observed.chosen(names)
        for mount in each.spec.task.container.mounts
        if mount.type == "volume"
    }
    shown = [
        row(volume.spec.labels, Driver=volume.spec.driver.name, Name=volume.spec.name)
        for volume in list_ordinary(await scope.client.volumes())
        if volume.spec.name in used or (not names and stack_of(volume) == scope.name)
    ]
    click.echo(formatted(shown, VOLUMES, format, quiet), nl=False)


@click.command(cls=ComposeCommand)
@click.option(
    "--down-project", is_flag=True, help="Run `down` on the project when the first container stops."
)
@click.argument("names", nargs=-1, required=True, metavar="SERVICE...")
@allow_stack_option
@in_project(guarded=False)
async def wait(scope: Scope, down_project: bool, names: tuple[str, ...]) -> int:
    """Block until the services' containers stop, and exit with the code of the last one."""
    if down_project:
        refuse_stack(scope)
    services = scope.observed.chosen(names)
    reported: dict[str, int] = {}
    while True:
        members = containers(services, scope.tasks)
        if not members:
            raise NotFound(
                f"no containers for project {scope.name} in the selected services ({', '.join(names)})"
            )
        for each in members:
            if not each.has_finished or each.task.id in reported:
                continue
            reported[each.task.id] = exit_code(each.task)
            click.echo(f'container "{each.name}" exited with status code {exit_code(each.task)}')
        if down_project and reported:
            await _remove_project(scope)
            break
        if all(each.task.id in reported for each in members):
            break
        await scope.await_snapshot()
        services = _remaining(services, scope.services)
        if not services:
            break
    return list(reported.values())[-1] if reported else 0


def _remaining(before: Sequence[Service], now: Sequence[Service]) -> list[Service]:
    ids = {each.id for each in before}
    return [each for each in now if each.id in ids]


async def _remove_project(scope: Scope) -> None:
    await apply(scope, plan_removal(scope.observed, scope.observed.targets((), one_offs=True, orphans=True)))


@click.command(cls=ComposeCommand)
@click.option(
    "-f", "--format", type=click.Choice(("pretty", "json")), default="pretty", help="Format the output."
)
@click.option("--short", is_flag=True, help="Shows only the version number.")
def version(format: str, short: bool) -> None:
    """Show the version information."""
    number = installed("pyswarm")
    if short:
        click.echo(number)
    elif format == "json":
        click.echo(json.dumps({"version": number}))
    else:
        click.echo(f"pyswarm compose version {number}")
