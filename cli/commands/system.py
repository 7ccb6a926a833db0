"""`pyswarm system info`, `system df`, `system prune` and `system events`."""

from collections.abc import Mapping, Sequence
from typing import Any

import click

from cli import pruning
from cli.app import (
    App,
    connected,
    current_app,
    format_option,
    frees_space,
    prune_filter_option,
    warn,
    works_locally,
)
from cli.commands import image_store, network, task
from cli.commands.image_store import DANGLING, UNUSED
from cli.lazy import Entry, LazyGroup
from cli.output import inspection
from cli.output.table import Layout, formatted, row
from pyswarm.api.node_commands import DiskUse, ListImages, Sizes
from pyswarm.docker import human
from pyswarm.errors import Invalid
from pyswarm.operations.volumes.deletion import carry_out, plan_prune
from pyswarm.remote import node_client
from pyswarm.rules.tasks.states import last_runs
lazy from pyswarm.client import Client
lazy from pyswarm.objects import Task
lazy from pyswarm.objects.anonymous_volumes import mounts_of

LAYOUT = Layout(
    columns=("Type", "TotalCount", "Active", "Size", "Reclaimable"),
    headers={"TotalCount": "TOTAL"},
    quiet="Type",
)
IMAGES = image_store.LAYOUT.with_columns(
    "Repository", "Tag", "ID", "CreatedSince", "Size", "Containers", "Node"
)
CONTAINERS = task.CONTAINERS.with_columns(
    "ID", "Image", "Command", "LocalVolumes", "Size", "RunningFor", "Status", "Names"
)
VOLUMES = Layout(columns=("Name", "Links", "Size"), headers={"Name": "VOLUME NAME"})
KINDS = (
    ("images", "Images", "`pyswarm system prune -a`"),
    ("containers", "Containers", "`pyswarm rm NAME`, or `pyswarm swarm update --task-history-limit 1`"),
    ("volumes", "Local Volumes", "`pyswarm volume prune -a`, and then `pyswarm volume purge --all`"),
    ("build_cache", "Build Cache", "`pyswarm system prune -a`"),
)
"""Each row's key in `DiskUse`'s answer, its title, and the command that frees its reclaimable bytes."""


@click.group(
    cls=LazyGroup,
    entries={
        "info": Entry("cli.commands.cluster:info", "Display information about the cluster"),
        "events": Entry("cli.commands.events:events", "Get real time events from the cluster"),
    },
)
def system() -> None:
    """Show cluster-wide information and free disk space."""


@system.command()
@format_option
@click.option("-v", "--verbose", is_flag=True, help="Show each image, container and volume.")
@click.option("--node", default="", help="Only show this node (default: the whole cluster).")
@works_locally
@connected
async def df(client: Client, format: str, verbose: bool, node: str) -> None:
    """Show disk usage, summed over all reachable nodes, and the commands that free it."""
    chosen = (
        [await node_client.chosen(client, node)]
        if node
        else [each.id for each in await node_client.ready(client)]
    )
    responses = [await node_client.ask(client, DiskUse(), node=each) for each in chosen]
    if verbose:
        if format:
            raise Invalid("--format and --verbose cannot be used together")
        await _details(current_app(), client, chosen, responses)
        return
    await _count_prunable_volumes(client, responses)
    shown = [_row(title, [response.get(kind) or {} for response in responses]) for kind, title, _ in KINDS]
    click.echo(formatted(shown, LAYOUT, format), nl=False)
    for kind, title, command in KINDS:
        if size := sum(each.get(kind, {}).get("reclaimable", 0) for each in responses):
            warn(f"{title}: to free {human.decimal_size(size)}, run {command}.")
    pruning.print_kept(response.get("images", {}) for response in responses)
    if kept := sum(response.get("restore_points", {}).get("size", 0) for response in responses):
        warn(t"Restore points use another {human.decimal_size(kept)}: `pyswarm volume purge --all` frees it.")
    if unfinished := sum(response.get("unfinished", {}).get("size", 0) for response in responses):
        warn(f"Unfinished copies of volumes use another {human.decimal_size(unfinished)}, until they end.")
    if logs := sum(response["logs"]["size"] for response in responses if "logs" in response):
        warn(
            f"The logs of replaced tasks use another {human.decimal_size(logs)}, which nodes free when they need it."
        )


async def _count_prunable_volumes(client: Client, responses: Sequence[dict[str, Any]]) -> None:
    """A node takes any volume without a container for reclaimable, but a stopped service or a replica needs some."""
    rows = [response["volumes"] for response in responses if response.get("volumes", {}).get("reclaimable")]
    if not rows:
        return
    plan = await plan_prune(client, pruning.chosen((), 0.0), named=True)
    unused = {name for each in plan.nodes for name in each.delete}
    for volumes in rows:
        volumes["reclaimable"] = sum(size for name, size in volumes["sizes"].items() if name in unused)


async def _details(
    app: App, client: Client, chosen: Sequence[str], responses: Sequence[dict[str, Any]]
) -> None:
    """Print the tables of `docker system df -v`: every image, container and volume on the nodes."""
    names = {each.id: each.description.hostname for each in await client.nodes()}
    local_node_id = (await client.info()).node_id
    found = [
        (names.get(node or local_node_id, node), summary)
        for node in chosen
        for summary in await node_client.ask(client, ListImages(), node=node)
    ]
    click.echo("Images space usage:\n")
    click.echo(formatted(image_store.image_rows(found, app.now(), False), IMAGES), nl=False)
    sizes: dict[str, int] = {}
    for node in chosen:
        sizes |= await node_client.ask(client, Sizes(), node=node)
    tasks = [each for each in last_runs(await client.tasks()) if (each.replica_container or each.id) in sizes]
    click.echo("\nContainers space usage:\n")
    rows = [task.container_row(each, {}, {}, app.now(), False, sizes) for each in tasks]
    click.echo(formatted(rows, CONTAINERS), nl=False)
    volumes = [each.get("volumes", {}).get("sizes", {}) for each in responses]
    click.echo("\nLocal Volumes space usage:\n")
    rows = [
        row(Name=name, Links=str(_links(tasks, name)), Size=human.decimal_size(size))
        for volume in volumes
        for name, size in sorted(volume.items())
    ]
    click.echo(formatted(rows, VOLUMES), nl=False)


def _links(tasks: Sequence[Task], volume: str) -> int:
    """Count the containers that mount the volume."""
    return sum(any(m.source == volume for m in mounts_of(each)) for each in tasks)


def _row(title: str, found: Sequence[Mapping[str, Any]]) -> Any:
    def total(name: str) -> int:
        return sum(int(each.get(name) or 0) for each in found)

    size, reclaimable = total("size"), total("reclaimable")
    share = f" ({100 * reclaimable // size}%)" if size else ""
    return row(
        Type=title,
        TotalCount=str(total("total")),
        Active=str(total("active")),
        Size=human.decimal_size(size),
        Reclaimable=human.decimal_size(reclaimable) + share,
    )


@system.command()
@click.option(
    "-a", "--all", "everything", is_flag=True, help="Remove all unused images, not just dangling ones."
)
@click.option("--volumes", is_flag=True, help="Prune anonymous volumes.")
@prune_filter_option
@click.option("-f", "--force", is_flag=True, help="Do not prompt for confirmation.")
@works_locally
@frees_space
@connected
async def prune(
    client: Client, everything: bool, volumes: bool, filters: tuple[str, ...], force: bool
) -> None:
    """Remove unused networks and images, on every node."""
    chosen = pruning.chosen(filters, current_app().now())
    if volumes and chosen.before is not None:
        raise Invalid(
            'the "until" filter is not supported with --volumes: the last use of a volume is not recorded'
        )
    items = ["all networks not used by at least one container"]
    plan = await plan_prune(client, chosen, named=False) if volumes else None
    if plan is not None:
        listed = "".join(f"\n      {line}" for line in plan.lines())
        items.append(f"all anonymous volumes not used by at least one container{listed}")
    items += [UNUSED if everything else DANGLING]
    if not pruning.confirmed(":\n" + "".join(f"  - {each}\n" for each in items), force):
        return
    failures = inspection.Failures()
    await network.prune_unused(client, chosen, failures)
    request = image_store.unused(everything, chosen)
    responses = [
        ("Images", await node_client.ask(client, request, node=each.id))
        for each in await node_client.ready(client)
    ]
    for kind, response in responses:
        pruning.print_deleted(kind, response["deleted"])
    volume_names = await carry_out(client, plan, failures.collect) if plan else []
    pruning.print_deleted("Volumes", volume_names)
    await pruning.show_undo(client, volume_names)
    reclaimed = sum(response["reclaimed"] for _, response in responses)
    click.echo(f"Total reclaimed space: {human.decimal_size(reclaimed)}")
    pruning.print_kept(response for _, response in responses)
    failures.finish()
