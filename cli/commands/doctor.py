"""`pyswarm doctor`: finds problems on this machine, on other nodes and between them, and suggests a fix for each."""

import asyncio
import contextlib
import socket
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Literal, TypedDict

import click

from cli.app import App, current_app, warn
from cli.backups import status as backup_status
from cli.completers import complete
from cli.machine import doctor_fix, tunnels
from cli.output.answers import OwnCommand
from cli.output.peer_paths import overview
from cli.output.results import Result, Unhealthy
from cli.output.wrap import paragraph
from cli.reply import current_reply
from node_admin import privileges
from pyswarm.api.node_commands import DescribeProgram, Examine, Way
from pyswarm.diagnosis import channels
from pyswarm.errors import NotFound, PyswarmError
from pyswarm.host import interpreter
from pyswarm.host.tested_versions import UNTESTED
from pyswarm.next_steps import advised
from pyswarm.objects import Cluster, Finding, Node, NodeState
from pyswarm.operations.backups.fetch_protection import fetch_protection
from pyswarm.plumbing import hostport
from pyswarm.remote.node_client import ask
from pyswarm.remote.peer_paths import fetch_paths
from pyswarm.remote.status import fetch_channels, fetch_dns
from pyswarm.rules.backups import rehearsal
from pyswarm.rules.domains import descriptions, dns_status
from pyswarm.rules.domains.descriptions import has_domains
from pyswarm.rules.networks import node_addresses
from pyswarm.rules.networks.encryption import plain_text_finding
from pyswarm.status.wording import advice
lazy from node_agent import health
lazy from pyswarm.client import Client
lazy from pyswarm.diagnosis.backup_protection import Protection
lazy from pyswarm.host import nodeconfig

Report = Mapping[str, Sequence[Finding]]
"""Findings by heading, which is usually a node's name."""
MANAGER_TIMEOUT = 3.0
"""Seconds for which a check of this machine waits for its manager to report on the backups."""


class Check(TypedDict):
    """A problem or, with the status `ok`, a subject without any."""

    subject: str
    """A node's name, or a part of the cluster such as `domains`."""
    status: Literal["ok", "problem", "severe"]
    check: str | None
    message: str | None
    remedy: str | None


class Diagnosis(TypedDict):
    checks: Sequence[Check]


@click.command(cls=OwnCommand)
@click.argument("names", nargs=-1, metavar="[NODE]...", shell_complete=complete("node"))
@click.option(
    "-a",
    "--all",
    "everywhere",
    is_flag=True,
    help="Check all nodes, the network between them, domains and notification channels.",
)
@click.option("--fix", is_flag=True, help="First fix what can be fixed safely.")
def doctor(names: tuple[str, ...], everywhere: bool, fix: bool) -> Result[Diagnosis]:
    """Check this machine or the cluster's nodes for problems.

    Checks the kernel, cgroups, required programs, disk, memory, clock, certificate, DNS, etcd, quorum, backups, and the
    ports and packets between nodes, and names each node's Python and OpenSSL. Each problem comes with a fix. The
    exit code is 1 if there is any. A program that is newer than the tested versions gets only a warning. With a remote
    context or --host, all nodes of that cluster are checked instead of this machine.

    With NODE or --all, --fix repairs those nodes' network interfaces, addresses and nftables rules. Otherwise it
    loads kernel modules, installs missing packages and starts the daemons on this machine."""
    app = current_app()
    if names or everywhere or not app.is_local:
        report, backups = app.run(lambda client: _check_cluster(app, client, names, fix))
    else:
        if fix:
            doctor_fix.fix_this_machine(app.state_dir)
        click.echo(_runtime(socket.gethostname(), interpreter.PYTHON_VERSION, interpreter.OPENSSL_VERSION))
        own = _check_this_machine(app)
        paused, backups = asyncio.run(_ask_local_manager(app))
        report = {**own, **paused}
    report = _warn_of_untested(report)
    if backups:
        for line in backup_status.overview(backups, app.now()):
            click.echo(line)
        reported = {finding.text for findings in report.values() for finding in findings}
        if problems := [each for each in backup_status.findings(backups) if each.text not in reported]:
            report = {**report, "backups": problems}
    notes: list[str] = []
    if not app.has_cluster and (missing := privileges.missing_privilege()):
        # Not a finding, which would set the exit code: a client needs no privileges.
        note = f"note: this user cannot run a node here: {missing}. {privileges.ALTERNATIVES}"
        notes.append(paragraph(note, "", "  "))
    remedies = [finding.remedy for findings in report.values() for finding in findings]
    return Result(
        f"Found {_problems(len(remedies))}.",
        Diagnosis(checks=list(_list_checks(report))),
        "\n".join(format_report(report)),
        notes=notes,
        advice=remedies,
        error=Unhealthy() if any(report.values()) else None,
    )


def _list_checks(report: Report) -> Iterable[Check]:
    for subject, findings in report.items():
        if not findings:
            yield Check(subject=subject, status="ok", check=None, message=None, remedy=None)
        for finding in findings:
            status, remedy = "severe" if finding.severe else "problem", finding.remedy or None
            yield Check(
                subject=subject, status=status, check=finding.check, message=finding.text, remedy=remedy
            )


def _runtime(name: str, python: str, openssl: str) -> str:
    return f"{name} runs Python {python} with OpenSSL {openssl}"


async def _fetch_runtime(client: Client, node: Node) -> str | None:
    """Return the line that names a node's Python, or None if it does not tell. Its findings then say why."""
    with contextlib.suppress(PyswarmError):
        program = await ask(client, DescribeProgram(), node=node.id)
        if "python" in program and "openssl" in program:
            return _runtime(node.hostname_or_id, program["python"], program["openssl"])
    return None


def _warn_of_untested(report: Report) -> Report:
    """Print a warning for each untested program, and return the report without them."""
    for name, findings in report.items():
        for finding in findings:
            if finding.check == UNTESTED:
                current_reply().warnings.append(f"{name}: {finding.text}")
                warn(paragraph(f"warning: {name}: {finding.text}", "", "  "))
    return {name: [each for each in findings if each.check != UNTESTED] for name, findings in report.items()}


def format_report(report: Report) -> Iterable[str]:
    """Yield the printable lines of a `pyswarm doctor` report: each section's name, followed by its problems.

    A report with several sections ends with the total number of problems. Does no I/O.
    """
    for name, findings in report.items():
        yield f"{name}: {_problems(len(findings))}"
        yield from map(format_finding, findings)
    if len(report) > 1:
        yield f"Found {_problems(sum(map(len, report.values())))}."


def _problems(count: int) -> str:
    return "1 problem" if count == 1 else f"{count or 'no'} problems"


def format_finding(finding: Finding) -> str:
    """Return a finding and its fix, wrapped to the terminal's width."""
    mark = "!" if finding.severe else "-"
    lines = [paragraph(f"{mark} {finding.check}: {finding.text}", "  ", "    ")]
    if finding.remedy:
        lines.append(paragraph(finding.remedy, "    > ", "      "))
    return "\n".join(lines)


def _check_this_machine(app: App) -> Report:
    """Check this machine, whether it is a node or not, without asking a manager for anything."""

    config, more = None, ()
    with contextlib.suppress(NotFound):
        config = nodeconfig.load(app.state_dir)
        problem = nodeconfig.registration_problem(config).text
        more = (Finding(check="managers", text=problem, severe=True),) if problem else ()
    now = app.now()
    connections = health.connection_tests(
        [_first_open(config.endpoints_of(api)) for api in config.managers] if config else ()
    )
    return {
        socket.gethostname(): (
            *more,
            *_read(health.examine(config, now, Examine(now=now, ways=connections))),
        )
    }


async def _ask_local_manager(app: App) -> tuple[Report, Sequence[Protection]]:
    """Return a rehearsal's report and the status of the backups, if a manager on this machine answers. No daemon is
    started for this."""
    with contextlib.suppress(PyswarmError, TimeoutError):
        async with asyncio.timeout(MANAGER_TIMEOUT), Client.local(app.socket) as client:
            return _check_rehearsal((await client.info()).cluster), await fetch_protection(client, app.now())
    return {}, ()


def _check_rehearsal(cluster: Cluster | None) -> Report:
    findings = rehearsal.findings(cluster)
    return {"cluster": findings} if findings else {}


async def _check_cluster(
    app: App, client: Client, names: Sequence[str], fix: bool
) -> tuple[Report, Sequence[Protection]]:
    report = await _check_nodes(app, client, names, fix)
    if names or (await client.info()).cluster is None:
        return report, ()
    return report, await fetch_protection(client, app.now())


async def _check_nodes(app: App, client: Client, names: Sequence[str], fix: bool) -> Report:
    nodes = await client.nodes()
    chosen = [await client.get(Node, name) for name in names] or nodes
    if fix:
        await doctor_fix.repair_networks(client, chosen)
    ready = (node for node in chosen if node.status.state == NodeState.READY)
    for line in filter(None, await asyncio.gather(*(_fetch_runtime(client, node) for node in ready))):
        click.echo(line)
    responses = await asyncio.gather(*(_check_node(app, client, node, nodes) for node in chosen))
    found = {node.hostname_or_id: each for node, each in zip(chosen, responses, strict=True)}
    if names:
        path_map = await fetch_paths(client, nodes)
        outages = dict.fromkeys(finding for node in chosen for finding in path_map.outages_of(node.id))
        return {**found, "between the nodes": tuple(outages)} if outages else found
    path_map, paths = await tunnels.check_paths(client, nodes)
    for line in overview(path_map):
        warn(line)
    cluster = (await client.info()).cluster
    plain_text = plain_text_finding(cluster.spec, nodes) if cluster else None
    return {
        **found,
        "between the nodes": (*cluster_findings(nodes), *filter(None, [plain_text]), *paths),
        **await _check_domains(app, client),
        **await _check_dns(client),
        **await _check_channels(client),
        **_check_rehearsal(cluster),
    }


async def _check_domains(app: App, client: Client) -> Report:
    """Return the problems of certificates and proxies; an empty report if the cluster has no domains."""
    if not has_domains((await client.info()).cluster, await client.services()):
        return {}
    return {
        "domains": [
            Finding(
                check=each.address,
                text=descriptions.problem(each),
                remedy=descriptions.remedy(each, app.now()),
                severe=each.state == "failed",
            )
            for each in filter(descriptions.needs_attention, await client.domains())
        ]
    }


async def _check_dns(client: Client) -> Report:
    """Return the problems of the DNS records that no domain shows; an empty report if the cluster keeps none."""
    if (state := await fetch_dns(client, await client.info())) is None:
        return {}
    failed = (name for name in state.names if name.unused_since and dns_status.name_state(name) == "failed")
    return {
        "DNS probes and unused names": [
            Finding(check=each.id, text=str(each.reason), remedy=advice(each.reason))
            for each in (*dns_status.unreachable_addresses(state), *failed)
        ]
    }


async def _check_channels(client: Client) -> Report:
    """Return the failures of the notification channels; an empty report if there are none."""
    findings = [
        Finding(
            check=channel.id, text=channels.describe_failure(channel), remedy=channels.remedy_for(channel)
        )
        for channel in await fetch_channels(client)
        if channel.error
    ]
    return {"notification channels": findings} if findings else {}


async def _check_node(app: App, client: Client, node: Node, nodes: Sequence[Node]) -> Sequence[Finding]:
    if node.status.state != NodeState.READY:
        remedy = "start the machine, or run `pyswarm start` and `pyswarm doctor` on it"
        text = f"the node is {node.status.state.name.lower()}"
        return (Finding(check="node", text=text, remedy=remedy, severe=True), *node.leader_findings)
    try:
        response = await ask(
            client,
            Examine(now=app.now(), ways=tuple(required_ports(node, nodes))),
            node=node.id,
        )
    except PyswarmError as error:
        return (Finding(check="node", text=str(error)), *node.leader_findings)
    return (*_read(response), *node.leader_findings)


def _read(response: Iterable[Mapping[str, Any]]) -> Sequence[Finding]:
    return tuple(Finding(**each) for each in response)


def _first_open(endpoints: Sequence[str]) -> str:
    """Return the first of a manager's endpoints that accepts connections, or else the last."""
    for endpoint in endpoints[:-1]:
        with contextlib.suppress(OSError), socket.create_connection(hostport.split(endpoint), timeout=1):
            return endpoint
    return endpoints[-1]


def required_ports(node: Node, nodes: Iterable[Node]) -> list[Way]:
    """Return the ports that a node must reach: the API and the join port of every other manager. Does no I/O."""
    found: list[Way] = []
    for other in nodes:
        manager = other.manager_status
        if manager is None or other.id == node.id:
            continue
        for address, purpose in ((manager.api, "the managers' API"), (manager.addr, "joining")):
            host, port = hostport.split(address)
            if port:
                host = node_addresses.manager_host(node, other) or host
                found.append(Way(name=other.description.hostname, address=host, port=port, what=purpose))
    return found


def cluster_findings(nodes: Sequence[Node]) -> Iterable[Finding]:
    """Yield the problems of the cluster as a whole: the managers' quorum, and mixed versions. Does no I/O."""
    managers = [node for node in nodes if node.manager_status is not None]
    states = [(n.description.hostname, n.manager_status.reachability) for n in managers if n.manager_status]
    lost = [name for name, state in states if state != "reachable"]
    if lost:
        left = len(managers) - len(lost)
        yield Finding(
            check="managers",
            text=f"{', '.join(lost)} cannot be reached: {left} of {len(managers)} managers are up, and "
            f"{len(managers) // 2 + 1} are needed",
            remedy="start them, or remove them with `pyswarm node demote` and `pyswarm node rm --force`",
            severe=True,
        )
    if len(managers) == 2:
        yield Finding(
            check="managers",
            text="with two managers, losing either one loses the quorum: that is less reliable than one manager",
            remedy="add a third: pyswarm node promote NODE",
        )
    versions = sorted({node.description.engine_version for node in nodes if node.description.engine_version})
    if len(versions) > 1:
        yield Finding(
            check="versions",
            text=f"the nodes have different versions: {', '.join(versions)}",
            remedy=advised(t"bring all nodes to the newest one with `pyswarm upgrade`"),
        )
