"""`pyswarm ps` and `pyswarm task`: list and inspect the cluster's tasks and their containers."""

import contextlib
import json
from collections.abc import Collection, Mapping, Sequence
from typing import Any

import click

from cli.app import (
    all_containers_option,
    current_app,
    filter_option,
    format_option,
    inspect_format_option,
    no_trunc_option,
    quiet_option,
    read_only,
    task_options,
    works_locally,
)
from cli.commands.service import show_tasks
from cli.completers import complete
from cli.lazy import Entry, GoCommand, LazyGroup
from cli.output import inspection
from cli.output.container_command import COMMAND_WIDTH, Commands, command_line
from cli.output.table import Layout, formatted, row
from cli.parsing import values
from cli.project import TASK, name_argument
from engine_api import structs
from pyswarm.api.node_commands import InspectImage, Sizes
from pyswarm.docker import container_filters, human
from pyswarm.docker.container_state import LIVE, described, has_container, state
from pyswarm.docker.gotemplate import Struct, Time
from pyswarm.docker.labels import of_container
from pyswarm.docker.replica_names import listed_name
from pyswarm.errors import PyswarmError
from pyswarm.identity.workloads import RUN, workload_of
from pyswarm.objects import Node, Task
from pyswarm.plumbing.clock import rfc3339
from pyswarm.plumbing.grouping import group_by
from pyswarm.remote.node_client import ask, ready
from pyswarm.rules.tasks.states import last_made, last_runs
lazy from pyswarm.client import Client

CONTAINERS = Layout(
    columns=("ID", "Image", "Command", "RunningFor", "Status", "Ports", "Names"),
    others=("CreatedAt", "State", "Labels", "Mounts", "Networks", "LocalVolumes", "Size", "Node", "Task"),
    headers={"ID": "CONTAINER ID", "RunningFor": "CREATED"},
)
MANAGERS = ("node", "service", "desired-state")
"""The filters that are sent to the managers. The client applies all other filters itself."""


def container_row(
    task: Task,
    nodes: dict[str, Node],
    networks: dict[str, str],
    now: float,
    full: bool,
    sizes: Mapping[str, int] | None = None,
    images: Mapping[str, Commands] | None = None,
) -> Struct:
    """Build the row that `pyswarm ps` shows for a task's container.

    `sizes` has the size in bytes of each writable layer, keyed by the id of its task or standalone container. `images`
    has each image's default entrypoint and command.
    """
    spec = task.spec.container
    command = human.command(command_line(spec, (images or {}).get(spec.image, ((), ()))))
    shown = command if full else human.ellipsis(command, COMMAND_WIDTH)
    identifier = task.kept_container or task.status.container_id or task.id
    node = nodes.get(task.node_id)
    created = task.meta.created_at
    return row(
        {**task.service_labels, **of_container(task)},
        ID=human.short(identifier, full),
        Image=human.image(spec.image, full),
        Command=json.dumps(shown, ensure_ascii=False),
        CreatedAt=Time(rfc3339(created)).shown(),
        RunningFor=human.ago(created, now),
        Status=described(task, now),
        State=state(task),
        Ports=", ".join(
            [
                *(
                    f"{p.host_ip or '0.0.0.0'}:{p.published_port}->{p.target_port}/{p.protocol}"
                    for p in task.status.ports
                ),
                *(f"{p.target_port}/{p.protocol}" for p in container_filters.meshed(task)),
            ]
        ),
        Names=listed_name(task),
        Mounts=",".join(mount.source or mount.target for mount in spec.mounts),
        Networks=",".join(
            networks.get(attachment.network_id, attachment.network_id) for attachment in task.networks
        ),
        LocalVolumes=str(sum(mount.type == "volume" for mount in spec.mounts)),
        Size=human.decimal_size((sizes or {}).get(task.layer_owner, 0)),
        Node=node.description.hostname if node else task.node_id,
        Task=task.id,
    )


@click.command(cls=GoCommand)
@all_containers_option
@filter_option
@format_option
@click.option(
    "-n", "--last", type=int, default=-1, help="Show n last created containers (includes all states)."
)
@click.option("-l", "--latest", is_flag=True, help="Show the latest created container (includes all states).")
@no_trunc_option
@quiet_option("Only display container IDs.")
@click.option("-s", "--size", is_flag=True, help="Display total file sizes.")
@works_locally
@read_only
async def ps(
    client: Client,
    everything: bool,
    filters: tuple[str, ...],
    format: str,
    last: int,
    latest: bool,
    no_trunc: bool,
    quiet: bool,
    size: bool,
) -> None:
    """List the cluster's containers."""
    pairs = values.filters(filters)
    container_filters.check(pairs, MANAGERS)
    count = 1 if latest else last
    server_filters = [(key, value) for key, value in pairs if key in MANAGERS]
    networks = {network.id: network.spec.name for network in await client.networks()}
    found = await _containers(client, await client.tasks(server_filters))
    found.sort(key=lambda task: (-task.meta.created_at, task.id))
    found = container_filters.chosen(found, lambda each: container_filters.traits(each, networks), pairs)
    if not everything and not container_filters.any_state(pairs) and count < 0:
        found = [task for task in found if state(task) in LIVE]
    if count >= 0:
        found = found[:count]
    nodes = {} if quiet else {node.id: node for node in await client.nodes()}
    sizes = await _sizes(client, {task.node_id for task in found}) if size or ".Size" in format else {}
    images = {} if quiet else await _images(client, found)
    shown = [
        container_row(task, nodes, networks, current_app().now(), no_trunc, sizes, images) for task in found
    ]
    layout = CONTAINERS.with_columns(*CONTAINERS.columns, "Size") if size else CONTAINERS
    click.echo(formatted(shown, layout, format, quiet), nl=False)


async def _containers(client: Client, tasks: Sequence[Task]) -> list[Task]:
    """Return one task for each container. A standalone container has a task for each run, and the last one counts."""
    containers = [task for task in last_runs(tasks) if has_container(task) and workload_of(task) is not RUN]
    runs = group_by((task for task in tasks if workload_of(task) is RUN), lambda task: task.service_id)
    services = await client.services() if runs else ()
    return [*containers, *filter(None, (last_made(runs.get(service.id, ())) for service in services))]


async def _images(client: Client, tasks: Sequence[Task]) -> Mapping[str, Commands]:
    """Return the default entrypoint and command of each image used by a task that sets no entrypoint. Both are empty if
    the node cannot inspect the image."""
    found: dict[str, Commands] = {}
    for each in tasks:
        spec = each.spec.container
        if spec.command or spec.image in found:
            continue
        found[spec.image] = ((), ())
        with contextlib.suppress(PyswarmError):
            config = (await ask(client, InspectImage(name=spec.image), node=each.node_id))["Config"]
            found[spec.image] = (config.get("Entrypoint") or (), config.get("Cmd") or ())
    return found


async def _sizes(client: Client, wanted: Collection[str]) -> Mapping[str, int]:
    """Return the size in bytes of each task's writable layer on these nodes."""
    sizes: dict[str, int] = {}
    for node in await ready(client):
        if node.id in wanted:
            sizes |= await ask(client, Sizes(), node=node.id)
    return sizes


@click.group(
    cls=LazyGroup,
    entries={
        "logs": Entry("cli.commands.logs:logs", "Fetch the logs of a service or task"),
        "exec": Entry("cli.commands.execute:exec_command", "Execute a command in a running task"),
    },
)
def task() -> None:
    """Manage tasks."""


@task.command("ls")
@task_options
@read_only
async def list_tasks(
    client: Client,
    filters: tuple[str, ...],
    **shown: Any,
) -> None:
    """List the tasks of the cluster."""
    found = await client.tasks(values.filters(filters))
    await show_tasks(client, found, **shown)


@task.command()
@name_argument("tasks", TASK, nargs=-1, required=True, shell_complete=complete("task"))
@inspect_format_option
@read_only
async def inspect(client: Client, tasks: tuple[str, ...], format: str) -> None:
    """Display detailed information on one or more tasks."""
    networks = {network.id: network for network in await client.networks()}

    def struct(found: Task) -> Struct:
        return structs.task(found, networks)

    await inspection.inspect(tasks, lambda ref: client.get(Task, ref), struct, format)
