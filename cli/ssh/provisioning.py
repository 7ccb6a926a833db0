"""Turns servers into nodes over SSH: `pyswarm init ssh://...` and `pyswarm node add`.

Every server is checked before any is changed. Each is then changed by one call of `provision` in `server.sh`, which
skips what is already done and undoes its work if it fails."""

import re
import tempfile
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TypedDict

import click

from cli.app import App, show_warning, warn, warn_of_ignored
from cli.consent import confirm_loss
from cli.output.address_pools import pool_hint
from cli.output.autolock import UNLOCK_HINT
from cli.output.results import Result
from cli.ssh import checks, firewall, payload
from cli.ssh.checks import Facts
from cli.ssh.server import AskPassword, Server, log_in
from pyswarm import __version__
from pyswarm.api import InfoResponse, JoinTokensResponse
from pyswarm.client import Client
from pyswarm.contexts import context_store, known_nodes
from pyswarm.contexts.ssh import connection
from pyswarm.contexts.ssh.address import Address, parse_list
from pyswarm.docker import human
from pyswarm.errors import Conflict, Invalid, Unavailable
from pyswarm.host.spooling import spool_directory
from pyswarm.objects import Node
from pyswarm.operations.upgrades.downloads import fetch_pinned
from pyswarm.plumbing import hostport
from pyswarm.rules.networks import node_addresses
from pyswarm.self_update import own_wheel
lazy from cli.machine import tunnels

MAX_PARALLEL = 8
"""The maximum number of workers that are installed concurrently."""
_ALL_ADDRESSES = ("", "0.0.0.0", "::")
_STEP = "pyswarm-step "
_MISSING = "pyswarm-missing "
_NO_ROUTE = (
    "Network is unreachable",
    "Cannot assign requested address",
    "Address family not supported by protocol",
)
"""The errors of a server that lacks a route or an IP version. "No route to host" can come from a firewall."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Request:
    """The options that `init` and `node add` have in common."""

    flags: Sequence[str]
    """The flags to pass to `pyswarm init` or `pyswarm join` on the server."""
    manager_ports: Sequence[int]
    open_to: Sequence[firewall.Network]
    """The networks to add firewall rules for."""
    ask_password: AskPassword
    state_dir: str = ""


class InitializedServer(TypedDict):
    node_id: str
    address: str
    context: str
    unlock_key: str | None


class AddedNode(TypedDict):
    host: str
    node_id: str
    role: str


class AddedNodes(TypedDict):
    nodes: Sequence[AddedNode]


@dataclass(frozen=True, slots=True)
class _Job:
    """The work for one server: install what is missing, then run `pyswarm ARGUMENTS`."""

    server: Server
    facts: Facts
    title: str
    """The progress line shown while `pyswarm ARGUMENTS` runs; "" if the server is already a node and is only
    started."""
    arguments: Sequence[str]
    stdin: str = ""


def _start_job(server: Server, facts: Facts) -> _Job:
    """Return the job for an existing node. Its daemons restart only if the installation is replaced."""
    restart = ["--restart"] if checks.needs_install(facts, __version__) else []
    return _Job(server, facts, "", ["start", *restart])


class _Progress:
    """Prints one line per step on standard error, with the time since the start."""

    def __init__(self) -> None:
        self._started_at = time.monotonic()

    def __call__(self, address: Address, text: str) -> None:
        minutes, seconds = divmod(int(time.monotonic() - self._started_at), 60)
        warn(f"[{minutes}:{seconds:02}] {address.host}: {text}")


# ------------------------------------------------------------------------------ init


def init(
    app: App, address: Address, request: Request, *, context: str, data_path_port: int
) -> Result[InitializedServer]:
    """Create a cluster on the server unless it already manages one, and switch to a context for that cluster."""
    context = context or re.sub(r"[^a-zA-Z0-9_.+-]", "-", address.host).strip("-_")
    is_new_context = _check_context(context, address)
    progress = _Progress()
    server, facts = _examine(address, request, (), progress)
    problems = [*checks.problems(facts, __version__, request.manager_ports)]
    if facts.member is not None and facts.member.role != "manager":
        problems.append(f"it is a {facts.member.role} of a cluster: run `pyswarm -H {address} leave` first")
    _raise_for_problems([f"{address}: {problem}" for problem in problems])
    job = _start_job(server, facts)
    if facts.member is None:
        job = _Job(
            server,
            facts,
            "Creating the cluster",
            ["init", *_advertised(server, request), *_external(server, request), *request.flags],
        )
    elif "--force-new-cluster" in request.flags:
        # The server has no terminal on which to ask.
        warning = "any other managers will give up their state: only a lost quorum needs this recovery"
        confirm_loss([warning], force=False)
        job = _Job(server, facts, "Recreating the cluster", ["init", *request.flags])
    else:
        warn_of_ignored(address.host, request.flags)
    needed = firewall.ports(request.manager_ports, data_path_port)
    _provision([job], request, needed, progress, concurrency=1)
    if is_new_context:
        context_store.create(
            context_store.Stored(context_store.Context(context, str(address)), b"", b"", b"")
        )
    elif job.title:
        context_store.forget_cluster(context)
    context_store.use(context)
    app.host, app.context = "", context
    info, unlock_key = app.run(_summary)
    if job.title:
        message = f"Swarm initialized: {address.host} ({info.node_id}) is now a manager, at {info.node_addr}."
    else:
        message = f"{address.host} ({info.node_id}) already manages a cluster."
    lines = [message]
    if job.title and info.cluster is not None:
        lines.append(pool_hint(info.cluster.spec.default_address_pool))
    lines.append(f'The current context is now "{context}". To add a node: pyswarm node add ssh://USER@HOST')
    shown_key = unlock_key if unlock_key and "--autolock" in request.flags else None
    if shown_key:
        lines.append(UNLOCK_HINT.format(key=shown_key))
    data = InitializedServer(
        node_id=info.node_id, address=info.node_addr, context=context, unlock_key=shown_key
    )
    return Result(message, data, "\n".join(lines), notes=_advise_on_firewalls([job], request, needed))


async def _summary(client: Client) -> tuple[InfoResponse, str]:
    return await client.info(), await client.unlock_key()


def _check_context(name: str, address: Address) -> bool:
    """Return whether a CLI context called `name` still has to be created for the server at `address`.

    Raises Conflict if a context with that name exists but does not connect to that server.
    """
    context_store.directory(name)
    if name not in context_store.names():
        return True
    host = "" if name == context_store.DEFAULT else context_store.load(name).host
    if not host.startswith("ssh://") or address not in parse_list(host):
        raise Conflict(
            f"context {name!r} already exists for {host or 'this machine'}: choose another name with --context-name"
        )
    return False


def _advertised(server: Server, request: Request) -> list[str]:
    """Return an --advertise-addr flag for the server, or [] if the user gave one.

    Its value is the --listen-addr address, or else the address at which SSH reached the server. The flag is needed
    because cloud servers often have several addresses, and `init` refuses to choose among them.
    """
    if _host_in(request, "--advertise-addr"):
        return []
    if (listen := _host_in(request, "--listen-addr")) not in _ALL_ADDRESSES:
        return [f"--advertise-addr={listen}"]
    ip = hostport.parse_ip(server.ip)
    if ip is None:
        return []
    if ip.version == 6 and not ip.is_loopback and (ipv4 := server.ipv4()):
        return [f"--advertise-addr={ipv4}"]  # managers without IPv6 can then join
    return [] if ip.is_loopback or server.ip.startswith("fe80:") else [f"--advertise-addr={ip}"]


def _external(server: Server, request: Request) -> list[str]:
    """Return an --external-addr flag if SSH reached the server through 1:1 NAT, and the user gave none."""
    ip = "" if _host_in(request, "--external-addr") else server.external_ip()
    return [f"--external-addr={ip}"] if ip else []


def _host_in(request: Request, flag: str) -> str:
    """Return the address or interface that the user gave with a flag, without its port; "" if there is none."""
    values = (each.removeprefix(f"{flag}=") for each in request.flags if each.startswith(f"{flag}="))
    return hostport.host_of(next(values, ""))


# ------------------------------------------------------------------------------ node add


@dataclass(frozen=True, slots=True)
class _Cluster:
    info: InfoResponse
    tokens: JoinTokensResponse
    nodes: Sequence[Node]

    @property
    def id(self) -> str:
        return self.info.cluster.id if self.info.cluster is not None else ""

    @property
    def data_path_port(self) -> int:
        return self.info.cluster.spec.data_path_port if self.info.cluster is not None else 4789

    @property
    def managers(self) -> Sequence[Sequence[tuple[str, str]]]:
        """For each manager that is up: its join and API addresses at each of its IP addresses."""
        hosts = node_addresses.manager_hosts(self.nodes)
        return [
            [
                (hostport.with_host(status.addr, host), hostport.with_host(status.api, host))
                for host in hosts.get(status.api, [hostport.host_of(status.api)])
            ]
            for node in self.nodes
            if (status := node.manager_status) and status.reachability != "unreachable"
        ]


async def _describe(client: Client) -> _Cluster:
    return _Cluster(await client.info(), await client.join_tokens(), await client.nodes())


def add_nodes(app: App, addresses: Sequence[Address], role: str, request: Request) -> Result[AddedNodes]:
    """Join the servers to the selected cluster. Servers that are already its nodes are repaired, if necessary."""
    addresses = [*dict.fromkeys(addresses)]
    for flag in (
        ("--advertise-addr", "--data-path-addr", "--listen-addr", "--external-addr")
        if len(addresses) > 1
        else ()
    ):
        if (host := _host_in(request, flag)) not in _ALL_ADDRESSES and re.fullmatch(r"[0-9.]+|.*:.*", host):
            raise Invalid(
                f"{flag} {host} cannot be the address of several servers: name an interface, such as eth1, or add "
                "the servers one at a time"
            )
    cluster, progress = app.run(_describe), _Progress()
    if cluster.info.version != __version__:
        show_warning(
            f"the cluster runs pyswarm {cluster.info.version}, and new nodes get this machine's {__version__}"
        )
    jobs: list[_Job] = []
    problems: list[str] = []
    targets = [address for manager in cluster.managers for pair in manager for address in pair]
    token = cluster.tokens.manager if role == "manager" else cluster.tokens.worker
    for address in addresses:
        server, facts = _examine(address, request, targets, progress)
        found = [*checks.problems(facts, __version__, request.manager_ports if role == "manager" else ())]
        if facts.member is None:
            found += _path_problems(cluster.managers, facts)
            remote = [_best_pair(manager, facts)[0] for manager in cluster.managers[:1]]
            join = ["join", "--token", "-", *_external(server, request), *request.flags, *remote]
            jobs.append(_Job(server, facts, f"Joining as a {role}", join, token))
        elif any(node.id == facts.member.node_id for node in cluster.nodes):
            promotion = ["--role=manager"] if role == "manager" and facts.member.role != role else []
            warn_of_ignored(address.host, [*promotion, *request.flags])
            jobs.append(_start_job(server, facts))
        else:
            membership = "was removed from this" if facts.member.cluster_id == cluster.id else "is in another"
            found.append(f"it {membership} cluster: run `pyswarm -H {address} leave` first")
        problems += [f"{address}: {problem}" for problem in found]
    _raise_for_problems(problems)
    needed = firewall.ports(request.manager_ports, cluster.data_path_port)
    for line in _advise_on_firewalls(jobs, request, needed):
        warn(line)

    def added(job: _Job) -> None:
        member = job.facts.member or _probe(job.server, request, ()).member
        assert member is not None, "the job has succeeded"
        logins[member.node_id] = str(job.server.address)
        nodes.append(AddedNode(host=job.server.address.host, node_id=member.node_id, role=member.role))
        outcome = "joined the cluster" if job.title else "is already in the cluster"
        click.echo(f"{job.server.address.host} ({member.node_id}) {outcome} as a {member.role}.")

    logins: dict[str, str] = {}
    nodes: list[AddedNode] = []
    roles = {job.facts.member.role if job.facts.member else role for job in jobs}
    try:
        # Raft admits one new member at a time, and needs its quorum while a manager restarts.
        _provision(
            jobs, request, needed, progress, concurrency=1 if "manager" in roles else MAX_PARALLEL, done=added
        )
    finally:
        _store_ssh_addresses(app, logins)
    app.run(lambda client: _check_paths(client, {*logins} - {node.id for node in cluster.nodes}))
    return Result(f"In the cluster: {', '.join(node['host'] for node in nodes)}", AddedNodes(nodes=nodes), "")


def _best_pair(manager: Sequence[tuple[str, str]], facts: Facts) -> tuple[str, str]:
    """Return the first join and API addresses of a manager that the server reaches.

    If it reaches none, return the public ones, in an IP version for which it has a route."""
    reached = (pair for pair in manager if facts.unreachable.keys().isdisjoint(pair))
    routed = [pair for pair in manager if facts.unreachable.get(pair[0]) not in _NO_ROUTE] or manager
    ipv4 = [pair for pair in routed if not pair[0].startswith("[")]
    return next(reached, (ipv4 or routed)[-1])


def _path_problems(managers: Sequence[Sequence[tuple[str, str]]], facts: Facts) -> list[str]:
    """Return the reasons why a server cannot connect to the managers."""
    problems: list[str] = []
    for address in (address for manager in managers for address in _best_pair(manager, facts)):
        if address.startswith("127."):
            return [
                f"the manager advertises {address}, which no other machine can reach (see `init --advertise-addr`)"
            ]
        error = facts.unreachable.get(address)
        if error in _NO_ROUTE:
            version = "IPv6" if address.startswith("[") else "IPv4"
            problems.append(
                f"it has no {version} route to the manager at {hostport.host_of(address)}: add one, or give that "
                "manager an address that this server can reach"
            )
        elif error is not None:
            problems.append(
                f"cannot reach the manager at {address} ({error}): open the port in that "
                "manager's firewall, for example with `pyswarm node add ssh://MANAGER --open-firewall NETWORK`"
            )
    return [*dict.fromkeys(problems)]


async def _check_paths(client: Client, new: set[str]) -> None:
    """Show the new nodes' paths. This runs after the join, because the nodes' agents do the probing."""

    if new:
        paths, findings = await tunnels.check_paths(client, await client.nodes(), new)
        for node_id in sorted(new):
            for line in (*paths.lines(node_id), *paths.speed_notes(node_id)):
                warn(f"{paths.names[node_id]}: {line}")
        for finding in findings:
            show_warning(": ".join(filter(None, (finding.text, finding.remedy))))
        if cut_off := [node_id for node_id in new if paths.is_cut_off(node_id)]:
            raise tunnels.cut_off_error(paths.listed(cut_off))


def _store_ssh_addresses(app: App, logins: dict[str, str]) -> None:
    """Save the nodes' SSH addresses in the current CLI context.

    The CLI can then fail over to any of these nodes that is a manager, or becomes one later.
    """
    if logins and not app.host and not app.is_local:
        context = app.context or context_store.current()
        known = known_nodes.load(context)
        known_nodes.save(context, replace(known, logins={**known.logins, **logins}))


# ------------------------------------------------------------------------------ shared steps


def _examine(
    address: Address, request: Request, targets: Sequence[str], progress: _Progress
) -> tuple[Server, Facts]:
    progress(address, "Connecting")
    server = log_in(address, request.ask_password)
    facts = _probe(server, request, targets)
    installed = f"pyswarm {facts.version}" if facts.program else "no pyswarm"
    progress(address, f"Checked: {facts.system}, {facts.machine}, {installed}")
    return server, facts


def _probe(server: Server, request: Request, targets: Sequence[str]) -> Facts:
    lines: list[str] = []
    server.call("probe", *targets, state_dir=request.state_dir, show=lines.append)
    return checks.parse(lines)


def _raise_for_problems(problems: Sequence[str]) -> None:
    if problems:
        raise Invalid(
            "nothing was changed, because these checks failed:"
            + "".join(f"\n  {problem}" for problem in problems)
        )


def _provision(
    jobs: Sequence[_Job],
    request: Request,
    needed: Sequence[firewall.Port],
    progress: _Progress,
    *,
    concurrency: int,
    done: Callable[[_Job], None] = lambda job: None,
) -> None:
    """Provision the servers over SSH, `concurrency` at a time. Each of `jobs` describes the work for one server.

    If any servers fail, their errors are raised once all jobs have ended.
    """
    scratch = tempfile.TemporaryDirectory(dir=spool_directory())
    needs_wheel = any(checks.needs_install(job.facts, __version__) for job in jobs)
    wheel = own_wheel.pack(Path(scratch.name)) if needs_wheel else None

    def perform(job: _Job) -> None:
        rules = firewall.rules(job.facts, request.open_to, needed)
        _provision_server(job, rules, wheel, request.state_dir, progress)
        done(job)

    pool = ThreadPoolExecutor(concurrency)
    try:
        errors = [each.exception() for each in [pool.submit(perform, job) for job in jobs]]
    except KeyboardInterrupt:
        warn("\nInterrupted. Waiting for the running installations to finish or to be undone")
        raise
    finally:
        pool.shutdown(cancel_futures=True)
        scratch.cleanup()
    if failed := [error for error in errors if error is not None]:
        raise BaseExceptionGroup("the installation failed on one or more servers", failed)


def _provision_server(
    job: _Job, rules: Sequence[firewall.Rule], wheel: Path | None, state_dir: str, progress: _Progress
) -> None:
    address = job.server.address
    install, version = (
        checks.needs_install(job.facts, __version__),
        checks.version_for(job.facts, __version__),
    )
    archive = payload.first_archive(
        rules, install=install, wheel=wheel if install and version == __version__ else None
    )
    if install:
        action = "Sending" if job.facts.member is None else "Repairing"
        progress(address, f"{action} pyswarm {version} ({human.binary_size(len(archive))})")

    def respond(line: str) -> bytes | None:
        if _STEP in line:
            progress(address, line.partition(_STEP)[2])
        if _MISSING not in line:
            return None
        pins = line.partition(_MISSING)[2].split(",")
        progress(address, f"It cannot download {len(pins)} of the files, so this machine does")
        downloads = payload.downloads_archive(fetch_pinned(pins))
        progress(address, f"Sending those files ({human.binary_size(len(downloads))})")
        return downloads

    arguments = ("provision", job.server.login, job.title, *job.arguments)
    try:
        job.server.call(
            *arguments, stdin=f"{job.stdin}\n".encode() + archive, state_dir=state_dir, show=respond
        )
    except Unavailable as error:
        raise Unavailable(
            f"{error}.\nIf the installation has started, it continues on the server, and is undone if it fails. "
            "You can run this command again now: it waits for that installation to end"
        ) from None
    if job.server.sudo:
        connection.log_in_again(address)  # the new group applies only to a new login


def _advise_on_firewalls(
    jobs: Sequence[_Job], request: Request, needed: Sequence[firewall.Port]
) -> list[str]:
    """Return lines on the ports that must be open between the nodes, unless `--open-firewall` opens them everywhere."""
    lines: list[str] = []
    if not request.open_to or not all(job.facts.firewall for job in jobs):
        lines.append(f"Firewalls must let the nodes reach each other on {', '.join(map(str, needed))}.")
    for job in jobs:
        lines += firewall.advice(job.facts, job.server.address.host, opened=bool(request.open_to))
    return lines
