"""`pyswarm node`: add, ls, inspect, ps, update, reboot, promote, demote, rm."""

import sys
from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from typing import Any, Literal

import click

from cli.app import (
    connected,
    current_app,
    filter_option,
    format_option,
    inspect_format_option,
    pretty_option,
    quiet_option,
    read_only,
    show_warning,
    task_options,
    warn,
)
from cli.commands import node_settings
from cli.commands.service import show_tasks_of
from cli.completers import complete
from cli.consent import risk_options, skips_question
from cli.lazy import Entry, LazyGroup
from cli.output import inspection, pretty, rows
from cli.output.peer_paths import overview
from cli.output.table import formatted
from cli.output.wrap import paragraph
from cli.parsing import values
from engine_api import structs
from pyswarm.api import RemoveRequest
from pyswarm.client import Client, update_request
from pyswarm.errors import Invalid
from pyswarm.objects import Node
from pyswarm.remote.peer_paths import fetch_paths
from pyswarm.rules.volumes import data_loss
lazy from cli.output.drain import show_drain
lazy from cli.output.status_line import StatusLine
lazy from pyswarm.operations.draining import drain_node, wait_until_drained


@click.group(
    cls=LazyGroup,
    entries={
        "add": Entry("cli.commands.node_add:add", "Install pyswarm on servers over SSH, and join them"),
        "reboot": Entry("cli.commands.node_reboot:reboot", "Reboot nodes one at a time, the leader last"),
    },
    suggestions={
        **dict.fromkeys(("cordon", "pause"), "update --availability pause"),
        **dict.fromkeys(("uncordon", "activate"), "update --availability active"),
        "drain": "update --availability drain",
        "label": "update --label-add",
    },
)
def node() -> None:
    """Manage nodes."""


@node.command("ls")
@filter_option
@format_option
@quiet_option()
@read_only
async def list_nodes(client: Client, filters: tuple[str, ...], format: str, quiet: bool) -> None:
    """List nodes in the cluster."""
    found = await client.nodes(values.filters(filters))
    local_node_id = "" if quiet else (await client.info()).node_id
    click.echo(formatted(rows.nodes(found, local_node_id), rows.NODES, format, quiet), nl=False)
    if not format and not quiet:
        for member in found:
            for finding in member.description.findings:
                warn(paragraph(f"{member.description.hostname}: {finding.text}: {finding.remedy}", rest="  "))
        if (paths := await fetch_paths(client, found)).reported:
            warn("\n".join(overview(paths)))


@node.command()
@click.argument("nodes", nargs=-1, required=True, metavar="self|NODE...", shell_complete=complete("node"))
@inspect_format_option
@pretty_option
@read_only
async def inspect(client: Client, nodes: tuple[str, ...], format: str, human_friendly: bool) -> None:
    """Display detailed information on one or more nodes."""

    settings_text: dict[str, str] = {}

    async def fetch(ref: str) -> Node:
        found = await client.get(Node, ref)
        if human_friendly:
            settings_text[found.id] = await node_settings.text(client, found) + await _paths_text(
                client, found
            )
        return found

    def text(found: Node) -> str:
        return pretty.node(found) + settings_text[found.id]

    await inspection.inspect(nodes, fetch, structs.node, format, text if human_friendly else None)


async def _paths_text(client: Client, member: Node) -> str:
    paths = await fetch_paths(client, await client.nodes())
    lines = [
        f"{paths.names[peer]}: {paths.describe(paths.between(member.id, peer))}"
        for peer in paths.peers(member.id)
    ]
    return (
        "\n ".join(("Paths:", *lines, *paths.speed_notes(member.id))) + "\n"
        if paths.reported and lines
        else ""
    )


@node.command()
@click.argument("nodes", nargs=-1, metavar="[NODE...]", shell_complete=complete("node"))
@task_options
@read_only
async def ps(client: Client, nodes: tuple[str, ...], **options: Any) -> None:
    """List tasks running on one or more nodes, defaults to current node."""
    await show_tasks_of(client, Node, nodes or ("self",), **options)


@node.command()
@click.argument("name", metavar="NODE", shell_complete=complete("node"))
@click.option(
    "--availability", type=click.Choice(("active", "pause", "drain")), help="Availability of the node."
)
@click.option(
    "--wait",
    is_flag=True,
    help="Wait until the node's services serve elsewhere. Exit with code 1 if a replacement or a volume's move fails.",
)
@click.option("--role", type=click.Choice(("worker", "manager")), help="Role of the node.")
@click.option("--label-add", multiple=True, help="Add or update a node label (key=value).")
@click.option("--label-rm", multiple=True, help="Remove a node label if exists.")
@click.option(
    "--external-addr",
    multiple=True,
    help='Replace the IP addresses that NAT forwards to the node, also learned ones; "" removes all.',
)
@risk_options
@node_settings.options
@connected
async def update(
    client: Client,
    name: str,
    availability: str | None,
    wait: bool,
    role: str | None,
    label_add: Sequence[str],
    label_rm: Sequence[str],
    external_addr: Sequence[str],
    **settings: Any,
) -> None:
    """Update a node. A changed setting may restart its daemons, but not its containers.

    The command returns when the daemons serve again."""
    found = await client.get(Node, name)
    if wait and (availability or found.spec.availability) != "drain":
        raise Invalid("--wait waits for a drain: use it with `--availability drain`")
    missing = [key for key in label_rm if key not in found.spec.labels]
    if missing:
        raise Invalid(f"key {missing[0]} doesn't exist in node's labels")
    labels = {key: value for key, value in found.spec.labels.items() if key not in label_rm}
    spec = replace(found.spec, labels={**labels, **values.pairs(label_add)})
    spec = replace(spec, **{k: v for k, v in (("availability", availability), ("role", role)) if v})
    await client.expect([update_request(found, spec)])  # the settings change first, and outside the store
    await node_settings.change(client, replace(found, spec=spec), settings)
    addrs = [addr for addr in external_addr if addr] if external_addr else None
    drain = None
    if spec.availability == "drain" and found.spec.availability != "drain":
        drain = await drain_node(client, found, spec=spec, external_addrs=addrs)
    elif addrs is not None:
        await client.set_external_addrs(found, addrs, spec)
    elif spec != found.spec or not any(settings.values()):
        await client.update(found, spec)
    click.echo(name)
    for notice in drain.notices if drain else ():
        warn(notice)
    if wait:
        await _wait_for_drain(client, found)
    elif drain and drain.moves_volumes:
        warn(
            t"Keep the machine running until its volumes have moved. To wait for that, run "
            t"`pyswarm node update --availability drain --wait {name}`"
        )


async def _wait_for_drain(client: Client, drained: Node) -> None:
    clock = current_app().clock
    status = StatusLine(sys.stderr, clock)
    for warning in await show_drain(partial(wait_until_drained, client, drained, clock=clock), status):
        show_warning(warning)


async def _roles(client: Client, names: Sequence[str], role: Literal["worker", "manager"]) -> None:
    """Promote or demote nodes. The node that the client is connected to is changed last, because it stops
    answering once demoted.
    """
    failures = inspection.Failures()
    local_node = await client.get(Node, "self")
    for name in sorted(
        names, key=lambda name: name in ("self", local_node.id, local_node.description.hostname)
    ):
        with failures.collect():
            click.echo(await _set_role(client, name, role))
    failures.finish()


async def _set_role(client: Client, name: str, role: Literal["worker", "manager"]) -> str:
    """Change a node's role and return Docker's message for the change."""
    found = await client.get(Node, name)
    if found.spec.role == role:
        return f"Node {name} is already a {role}."
    await client.update(found, replace(found.spec, role=role))
    if role == "manager":
        return f"Node {name} promoted to a manager in the swarm."
    return f"Manager {name} demoted in the swarm."


@node.command()
@click.argument("nodes", nargs=-1, required=True, shell_complete=complete("node"))
@connected
async def promote(client: Client, nodes: tuple[str, ...]) -> None:
    """Promote one or more nodes to manager in the cluster."""
    await _roles(client, nodes, "manager")


@node.command()
@click.argument("nodes", nargs=-1, required=True, shell_complete=complete("node"))
@connected
async def demote(client: Client, nodes: tuple[str, ...]) -> None:
    """Demote one or more nodes from manager in the cluster."""
    await _roles(client, nodes, "worker")


@node.command("rm")
@click.argument("nodes", nargs=-1, required=True, shell_complete=complete("node"))
@click.option(
    "-f", "--force", is_flag=True, callback=skips_question, help="Force remove a node from the cluster."
)
@risk_options
@connected
async def remove(client: Client, nodes: tuple[str, ...], force: bool) -> None:
    """Remove one or more nodes from the cluster.

    A node with the only copy of a volume that a service needs is removed only with --force. Its other volumes
    are listed first, and at a terminal you are asked to confirm. If a machine has left and joined again, its
    hostname selects the old node, which is down.
    """
    known = await client.nodes()
    failures = inspection.Failures()
    refs: dict[str, str] = {}
    for name in nodes:
        with failures.collect():
            refs[name] = (await client.get(Node, data_loss.node_to_remove(known, name))).id
    await client.expect(RemoveRequest(kind="node", ref=ref, force=force) for ref in refs.values())
    for name, ref in refs.items():
        with failures.collect():
            await client.remove("node", ref, force=force)
            click.echo(name)
    failures.finish()
