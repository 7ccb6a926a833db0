"""`pyswarm doctor`: what is wrong with this machine, with other nodes, or between them, and what puts it right."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

import click

from cli.app import App, current_app
from cli.commands.completion import complete
from cli.lazy import GoCommand
from cli.machine import doctor_fix, tunnels
from cli.output.wrap import paragraph
from pyswarm.api.node_commands import Examine, Way
from pyswarm.errors import NotFound, PyswarmError
from pyswarm.objects import Finding, Node, NodeState
from pyswarm.remote.node_client import ask

if TYPE_CHECKING:
    from pyswarm.client import Client


@click.command(cls=GoCommand)
@click.argument("names", nargs=-1, metavar="[NODE]...", shell_complete=complete("node"))
@click.option("-a", "--all", "everywhere", is_flag=True, help="Examine all nodes, and the ways between them.")
@click.option("--fix", is_flag=True, help="First put right what can be without harm: see below.")
def doctor(names: tuple[str, ...], everywhere: bool, fix: bool) -> int:
    """Examine this machine, or nodes.

    Kernel, cgroups, programs, disk, memory, clock, certificate, DNS, etcd, quorum, ports and packets between
    nodes: each finding comes with what puts it right. The exit code is 1 where there is one.

    --fix has nodes make their links, addresses and packet rules anew where these are not as they should be; on
    this machine it also loads the kernel's modules, installs missing packages and starts the daemons."""
    app = current_app()
    if names or everywhere:
        found = app.run(lambda client: _examined(app, client, names, fix))
    else:
        if fix:
            doctor_fix.here(app.state_dir)
        found = _here(app)
    for name, findings in found.items():
        click.echo(f"{name}: {'all is well' if not findings else f'{len(findings)} to look at'}")
        for each in findings:
            click.echo(shown(each))
    return int(any(found.values()))


def shown(finding: Finding) -> str:
    """A finding and its remedy, as lines that fit."""
    mark = "!" if finding.severe else "-"
    lines = [paragraph(f"{mark} {finding.check}: {finding.text}", "  ", "    ")]
    if finding.remedy:
        lines.append(paragraph(finding.remedy, "    > ", "      "))
    return "\n".join(lines)


def _here(app: App) -> Mapping[str, Sequence[Finding]]:
    """This machine alone, whether it is a node or not; its managers are asked for nothing."""
    import socket

    from node_agent import health
    from pyswarm.host import nodeconfig

    config, more = None, ()
    with contextlib.suppress(NotFound):
        config = nodeconfig.load(app.state_dir)
        trouble = nodeconfig.trouble(config).text
        more = (Finding(check="managers", text=trouble, severe=True),) if trouble else ()
    now = app.now()
    ways = health.ways_to(config.managers if config else ())
    return {socket.gethostname(): (*more, *_read(health.examine(config, now, Examine(now=now, ways=ways))))}


async def _examined(
    app: App, client: Client, names: Sequence[str], fix: bool
) -> Mapping[str, Sequence[Finding]]:
    nodes = await client.nodes()
    chosen = [await client.get(Node, name) for name in names] or nodes
    if fix:
        await doctor_fix.there(client, chosen)
    answers = await asyncio.gather(*(_of(app, client, node, nodes) for node in chosen))
    found = {node.description.hostname or node.id: each for node, each in zip(chosen, answers, strict=True)}
    if names:
        return found
    cluster = (await client.info()).cluster
    port = cluster.spec.data_path_port if cluster is not None else 4789
    between = tunnels.judged(await tunnels.tried(client, nodes), port)
    return {**found, "the cluster": (*of_cluster(nodes), *between)}


async def _of(app: App, client: Client, node: Node, nodes: Sequence[Node]) -> Sequence[Finding]:
    if node.status.state != NodeState.READY:
        remedy = "start the machine, or on it: pyswarm start, pyswarm doctor"
        return (
            Finding(check="node", text=f"it is {node.status.state.name.lower()}", remedy=remedy, severe=True),
        )
    try:
        answer = await ask(client, Examine(now=app.now(), ways=tuple(ways(node, nodes))), node=node.id)
    except PyswarmError as error:
        return (Finding(check="node", text=str(error)),)
    return _read(answer)


def _read(answer: Iterable[Mapping[str, Any]]) -> Sequence[Finding]:
    return tuple(Finding(**each) for each in answer)


def ways(node: Node, nodes: Iterable[Node]) -> list[Way]:
    """What a node has to reach: the API of each manager, and, as a manager, their etcd too. Pure."""
    found: list[Way] = []
    for other in nodes:
        manager = other.manager_status
        if manager is None or other.id == node.id:
            continue
        for place, what in ((manager.api, "the managers' API"), (manager.addr, "joining")):
            host, _, port = place.rpartition(":")
            if port.isdecimal():
                found.append(Way(name=other.description.hostname, address=host, port=int(port), what=what))
    return found


def of_cluster(nodes: Sequence[Node]) -> Iterable[Finding]:
    """What no single machine can know: the managers' quorum, and versions that differ. Pure."""
    managers = [node for node in nodes if node.manager_status is not None]
    states = [(n.description.hostname, n.manager_status.reachability) for n in managers if n.manager_status]
    lost = [name for name, state in states if state != "reachable"]
    if lost:
        left = len(managers) - len(lost)
        yield Finding(
            check="managers",
            text=f"{', '.join(lost)} cannot be reached: {left} of {len(managers)} managers are up, and "
            f"{len(managers) // 2 + 1} are needed",
            remedy="start them, or: pyswarm node demote, and pyswarm node rm --force",
            severe=True,
        )
    if len(managers) == 2:
        yield Finding(
            check="managers",
            text="of two managers none may be lost: that is worse than one",
            remedy="add a third: pyswarm node promote NODE",
        )
    versions = sorted({node.description.engine_version for node in nodes if node.description.engine_version})
    if len(versions) > 1:
        yield Finding(
            check="versions",
            text=f"the nodes have different versions: {', '.join(versions)}",
            remedy="install the newest one on all, the managers first",
        )
