"""Commands for the cluster and this machine's membership in it: `init`, `start`, `join`, `leave`, `join-token`, `info`
and `version`."""

import os
import platform
import sys
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, TypedDict
lazy import asyncio
lazy from ipaddress import IPv4Network, IPv6Network

import click

from cli.app import SOCKET_NAME, App, connected, current_app, inspect_format_option, show_warning, warn
from cli.lazy import GoCommand, option_set
from cli.output.address_pools import pool_hint
from cli.output.answers import OwnCommand
from cli.output.results import Result
from cli.output.table import executed, inspected, parsed
from cli.parsing import text_input, values
from cli.parsing.external_ca import external_ca_option, external_cas
from cli.parsing.parameters import DURATION
from cli.ssh.options import given_flags, ssh_options, sudo_password
from cli.ssh.remote_command import on_selected_machine
from pyswarm import __version__
from pyswarm.docker import human
from pyswarm.docker.gotemplate import Struct
from pyswarm.errors import Invalid, Locked, NotFound, PyswarmError, Unavailable
from pyswarm.host import presence
from pyswarm.plumbing import hostport
lazy from cli.commands.node_settings import warn_of_listeners
lazy from cli.consent import confirm_loss
lazy from cli.machine import joining, leaving, source, tunnels
lazy from cli.machine.init import init as init_machine
lazy from cli.output.autolock import UNLOCK_HINT
lazy from cli.ssh import provisioning
lazy from engine_api import structs
lazy from node_admin import initializing
lazy from pyswarm.api import InfoResponse, RotateRequest
lazy from pyswarm.client import Client
lazy from pyswarm.contexts import context_store
lazy from pyswarm.contexts.ssh import address
lazy from pyswarm.host import daemons, nodeconfig
lazy from pyswarm.host.nodeconfig import Ports
lazy from pyswarm.objects import Cluster, Node
lazy from pyswarm.rules.networks.encryption import mode_of
lazy from pyswarm.rules.networks.node_addresses import nat_addresses
lazy from pyswarm.rules.nodes.joining import join_command
lazy from pyswarm.rules.tasks.constraints import normal_architecture
lazy from pyswarm.specs import RaftSettings

JOIN_HINT = """To add a {role} to this swarm, run the following command:

    {join_command}

If pyswarm is not installed on that machine yet, install it first:

    {install_command}
"""


class Invitation(TypedDict):
    token: str
    address: str
    join_command: str
    """The command line to run on the new machine."""


class Initialized(Invitation):
    node_id: str
    unlock_key: str | None


class Member(TypedDict):
    node_id: str
    role: str
    address: str


class Started(TypedDict):
    node_id: str
    locked: bool


def _invite(token: str, address: str) -> Invitation:
    return Invitation(token=token, address=address, join_command=join_command(token, address))


def join_hint(role: str, token: str, address: str) -> str:
    """Return the instructions for joining another machine to the cluster."""
    command = join_command(token, address)
    return JOIN_HINT.format(role=role, join_command=command, install_command=source.install_command())


cgroup_parent_option = click.option(
    "--cgroup-parent",
    envvar="PYSWARM_CGROUP_PARENT",
    default="/pyswarm",
    show_default=True,
    help="Parent cgroup of all containers.",
)
insecure_registry_option = click.option(
    "--insecure-registry",
    "insecure_registries",
    multiple=True,
    help="Registry to use without TLS (host[:port]).",
)
_agent_options = option_set(
    cgroup_parent_option,
    click.option(
        "--cgroup-driver",
        envvar="PYSWARM_CGROUP_DRIVER",
        type=click.Choice(("auto", "cgroupfs", "systemd")),
        default="auto",
        show_default=True,
        help="Cgroup driver for containers.",
    ),
    click.option("--link-prefix", envvar="PYSWARM_LINK_PREFIX", default="ps", hidden=True),
    insecure_registry_option,
    click.option(
        "--generic-resource",
        "generic_resources",
        multiple=True,
        help="Generic resource that this node offers (kind=value).",
    ),
)
"""The flags that configure how a node runs containers."""

init_options = option_set(
    click.option("--advertise-addr", default="", help="Advertised address (format: <ip|interface>[:port])."),
    click.option("--external-addr", default="", help="Public IP address that NAT forwards to this node."),
    click.option(
        "--autolock",
        is_flag=True,
        help="Enable manager autolock: a restarted manager requires the unlock key.",
    ),
    click.option("--availability", type=click.Choice(("active", "pause", "drain")), default="active"),
    click.option(
        "--cert-expiry",
        type=DURATION,
        default="2160h",
        show_default=True,
        help="Validity of node certificates.",
    ),
    click.option("--data-path-addr", default="", help="Address or interface for data path traffic."),
    click.option(
        "--data-path-encryption",
        type=click.Choice(("auto", "always", "off")),
        default="always",
        show_default=True,
        help="Encrypt traffic between nodes; auto does so only over public or translated addresses.",
    ),
    click.option("--data-path-port", type=click.IntRange(1024, 49151), default=4789, show_default=True),
    click.option("--default-addr-pool", multiple=True, help="Default address pool in CIDR format."),
    click.option(
        "--default-addr-pool-mask-length", type=click.IntRange(1, 32), default=24, show_default=True
    ),
    click.option("--dispatcher-heartbeat", type=DURATION, default="1s", show_default=True),
    click.option(
        "--force-new-cluster",
        is_flag=True,
        help="Create a new cluster from this manager's current state, with it as the only manager.",
    ),
    external_ca_option,
    click.option(
        "--max-snapshots", type=int, default=0, help="Number of additional Raft snapshots to retain."
    ),
    click.option(
        "--snapshot-interval",
        type=int,
        default=10_000,
        show_default=True,
        help="Number of log entries between Raft snapshots; Docker's default, 10000, means 1000.",
    ),
    click.option(
        "--docker-swarm",
        is_flag=True,
        help="Allow `docker swarm leave` and `docker swarm init`, which discard everything in the "
        "cluster. For test machines.",
    ),
    click.option("--label", multiple=True, help="Labels of this node (key=value)."),
    click.option("--listen-addr", default="", help="Listen address, <ip>[:port] (default 0.0.0.0:2377)."),
    click.option(
        "--task-history-limit",
        type=int,
        default=5,
        show_default=True,
        help="Number of stopped tasks to keep per replica.",
    ),
    click.option(
        "--state-dir", "state", default="", metavar="DIR", help="Directory for this node's persistent state."
    ),
    click.option(
        "--run-dir",
        "run",
        default="",
        metavar="DIR",
        help="Directory for runtime files that need not survive a reboot.",
    ),
    _agent_options,
    click.option("--log-format", type=click.Choice(("text", "json")), default="text", hidden=True),
)
"""The flags of `init`, starting with those that Swarm has."""


_PORT = click.IntRange(1, 65535)
port_options = option_set(
    click.option(
        "--api-port", type=_PORT, default=2378, show_default=True, help="Port of the managers' API."
    ),
    click.option("--etcd-client-port", type=_PORT, default=2379, show_default=True),
    click.option("--etcd-peer-port", type=_PORT, default=2380, show_default=True),
    click.option("--join-port", type=_PORT, default=2377, hidden=True),
    click.option(
        "--metrics-addr",
        default="",
        metavar="IP[:PORT]",
        help="Serve Prometheus metrics on this address (default port 9323) while this node is a manager.",
    ),
    click.option(
        "--docker-addr",
        default="",
        metavar="IP[:PORT]",
        help="Serve the Docker Engine API on this address over mutual TLS (default port 2376) while "
        "this node is a manager.",
    ),
)
"""The flags that set a manager's listen addresses."""


def manager_ports(flags: Mapping[str, Any]) -> list[int]:
    """Return the TCP ports of a manager that is started with these flags."""
    given = (hostport.split(flags[name])[1] for name in ("listen_addr", "advertise_addr"))
    join = next(filter(None, given), flags["join_port"])
    return [join, flags["api_port"], flags["etcd_client_port"], flags["etcd_peer_port"]]


@click.command(cls=OwnCommand)
@click.argument("server", default="", metavar="[ssh://[USER@]HOST[:PORT]]")
@click.option(
    "--context-name", default="", help="With ssh://: name of the new context (default: the host's name)."
)
@ssh_options
@port_options
@init_options
def init(
    server: str,
    context_name: str,
    open_firewall: Sequence[IPv4Network | IPv6Network],
    sudo_password_stdin: bool,
    **flags: Any,
) -> Result[Initialized] | Result[provisioning.InitializedServer]:
    """Create a cluster with this machine, or a server, as its first manager.

    With an ssh:// address, the server is checked, this machine's version of pyswarm is installed on it, and a
    new context for the cluster becomes the current context. If a step fails, the server is left as it was.
    Running the command again is safe.
    """
    app = current_app()
    server = server or (app.host if app.host.startswith("ssh://") else "")
    if not server:
        if context_name or open_firewall or sudo_password_stdin:
            raise click.UsageError(
                "--context-name, --open-firewall and --sudo-password-stdin need an ssh:// address"
            )
        return _init_here(**flags)
    login = address.parse(server)
    if flags["run"]:
        login = replace(login, path=f"{flags['run'].rstrip('/')}/{SOCKET_NAME}")
    request = provisioning.Request(
        flags=given_flags(without=("context_name", "open_firewall", "sudo_password_stdin")),
        manager_ports=manager_ports(flags),
        open_to=open_firewall,
        ask_password=partial(sudo_password, sudo_password_stdin),
        state_dir=flags["state"],
    )
    return provisioning.init(
        app, address.parse(str(login)), request, context=context_name, data_path_port=flags["data_path_port"]
    )


def _init_here(
    external_ca: tuple[str, ...],
    label: tuple[str, ...],
    max_snapshots: int,
    snapshot_interval: int,
    state: str,
    run: str,
    api_port: int,
    etcd_client_port: int,
    etcd_peer_port: int,
    join_port: int,
    **flags: Any,  # passed to InitOptions unchanged
) -> Result[Initialized]:
    app = current_app()
    options = initializing.InitOptions(
        raft=RaftSettings(snapshot_interval=snapshot_interval, keep_old_snapshots=max_snapshots),
        external_cas=external_cas(external_ca),
        labels=values.pairs(label),
        state_dir=Path(state).absolute() if state else app.state_dir,
        run_dir=Path(run).absolute() if run else app.run_dir,
        ports=Ports(join=join_port, api=api_port, etcd_client=etcd_client_port, etcd_peer=etcd_peer_port),
        **flags,
    )
    settings = given_flags(without=("force_new_cluster", "advertise_addr", "state", "run"))
    result = init_machine(options, settings)
    if result.root_replaced:
        show_warning(
            "The root CA was no longer usable and has been replaced. Run 'pyswarm leave --force' on every "
            "other node and join it again.",
            label="",
        )
    message = f"Swarm initialized: current node ({result.node_id}) is now a manager."
    lines = [
        f"{message}\n",
        join_hint("worker", result.worker_token, result.address),
        "To add a manager to this swarm, run 'pyswarm join-token manager' and follow the instructions.\n",
        pool_hint(result.address_pools),
        # After Docker's lines, because scripts find the join command by its position.
        "\nTo install and add a server in one step: pyswarm node add ssh://USER@HOST",
    ]
    if result.unlock_key:
        lines.append(UNLOCK_HINT.format(key=result.unlock_key))
    invitation = _invite(result.worker_token, result.address)
    data = Initialized(**invitation, node_id=result.node_id, unlock_key=result.unlock_key or None)
    return Result(message, data, "\n".join(lines) + "\n")


@click.command(cls=OwnCommand)
@click.option(
    "--restart",
    is_flag=True,
    help="Stop running daemons first, for example to load a new version. Containers keep running.",
)
@on_selected_machine
def start(restart: bool) -> Result[Started]:
    """Start this node's daemons if they are not running, for example after a reboot without systemd."""
    app = current_app()
    config = nodeconfig.load(app.state_dir)
    initializing.check_machine()
    if restart:
        daemons.stop(config)
    daemons.start(config)
    daemons.wait_up(config)
    locked = nodeconfig.locked(config)
    message = f"Node {config.node_id} is up" + (", but locked: run `pyswarm unlock`." if locked else ".")
    return Result(message, Started(node_id=config.node_id, locked=locked))


join_options = option_set(
    click.option("--advertise-addr", default="", help="Advertised address (format: <ip|interface>[:port])."),
    click.option("--external-addr", default="", help="Public IP address that NAT forwards to this node."),
    click.option("--availability", type=click.Choice(("active", "pause", "drain")), default="active"),
    click.option("--data-path-addr", default="", help="Address or interface for data path traffic."),
    click.option("--listen-addr", default="", help="Listen address, <ip>[:port] (default 0.0.0.0:2377)."),
    _agent_options,
    port_options,
)
"""The flags of `join` that `node add` also accepts and passes to `join` on the new node."""


@click.command(cls=OwnCommand, takes_values=("token",))
@click.argument("remote", metavar="HOST:PORT")
@click.option(
    "--token", required=True, help="Token for entry into the swarm; - reads it from standard input."
)
@join_options
def join(
    api_port: int,
    etcd_client_port: int,
    etcd_peer_port: int,
    join_port: int,
    **flags: Any,  # passed to JoinOptions unchanged
) -> Result[Member]:
    """Join a cluster as a worker or a manager, depending on the token.

    The exit code is 1 if the node has joined, but its encrypted paths to most other nodes are down."""
    app = current_app()
    if app.host.startswith("ssh://"):
        raise Invalid(
            t"`join` only joins the machine that it runs on: to add a remote server, run `pyswarm node add "
            t"{app.host}`"
        )
    if flags["token"] == "-":
        flags["token"] = text_input.read_stdin_line().strip()
    options = joining.JoinOptions(
        state_dir=app.state_dir,
        run_dir=app.run_dir,
        ports=Ports(join=join_port, api=api_port, etcd_client=etcd_client_port, etcd_peer=etcd_peer_port),
        **flags,
    )
    config = joining.join(options)
    message = f"This node ({config.node_id}) joined a swarm as a {config.role}."
    member = Member(node_id=config.node_id, role=config.role, address=config.advertise_addr)
    warn_of_listeners(config.role, flags)
    if os.environ.get("PYSWARM_NO_PATHS"):
        return Result(message, member)  # `node add` checks them itself, once all its nodes have joined
    paths = asyncio.run(tunnels.own_paths(config))
    error = tunnels.cut_off_error("this node") if paths["cut_off"] else None
    return Result(message, member, notes=paths["lines"], error=error)


@click.command(cls=OwnCommand)
@click.option("-f", "--force", is_flag=True, help="Force this node to leave the swarm, ignoring warnings.")
@click.option("--purge", is_flag=True, help="Also delete this node's volumes, images and automatic backups.")
@click.option(
    "--abandon-volumes",
    is_flag=True,
    help="Do not wait for volumes to move, or refuse because of them. --force implies this, except on a manager "
    "that is drained or whose volumes are moving.",
)
@on_selected_machine
def leave(force: bool, purge: bool, abandon_volumes: bool) -> Result:
    """Leave the cluster. This stops the node's containers and deletes its cluster state.

    Waits while volumes that services need are moving off the node, and refuses if it has the only copy of one.
    --purge also refuses if no manager confirms that the cluster can do without the node's volumes and images.
    If pyswarm keeps DNS records, it first removes the node's addresses from them, and waits for their TTL.
    """
    app = current_app()
    announce, confirm = partial(confirm_loss, force=force), partial(confirm_loss, force=False)
    leave_node = partial(leaving.leave, app.state_dir, app.run_dir, announce=announce, confirm=confirm)
    for warning in leave_node(force=force, purge=purge, abandon=abandon_volumes):
        show_warning(warning, label="")
    return Result("Node left the swarm.")


@click.command(cls=OwnCommand)
@click.argument("role", type=click.Choice(("worker", "manager")))
@click.option("-q", "--quiet", is_flag=True, help="Only display token.")
@click.option("--rotate", is_flag=True, help="Rotate join token.")
@connected
async def join_token(client: Client, role: str, quiet: bool, rotate: bool) -> Result[Invitation]:
    """Show or rotate the token for joining the cluster as a worker or a manager."""
    request = RotateRequest(
        worker_token=rotate and role == "worker", manager_token=rotate and role == "manager"
    )
    tokens = await client.join_tokens(request)
    token = tokens.worker if role == "worker" else tokens.manager
    address = tokens.addresses[0] if tokens.addresses else "HOST:2377"
    statuses = ((node, node.manager_status) for node in await client.managers())
    outside = [nat_addresses(node) for node, status in statuses if status and status.addr == address]
    public = next((hostport.with_host(address, hosts[0]) for hosts in outside if hosts), address)
    message = f"Successfully rotated {role} join token." if rotate else ""
    lines = [f"{message}\n"] if rotate else []
    lines.append(join_hint(role, token, public))
    if public != address:
        lines.append(
            f"In the manager's private network, use the address {hostport.host_of(address)} instead."
        )
    return Result(message, _invite(token, public), token if quiet else "\n".join(lines) + "\n")


# ------------------------------------------------------------------------------------------- info, version


@click.command(cls=GoCommand)
@inspect_format_option
def info(format: str) -> None:
    """Display information about the cluster and the connected manager. On a machine without a manager, display its
    membership status."""

    async def fetch(client: Client) -> tuple[InfoResponse, Node | None]:
        found = await client.info()
        try:
            return found, await client.get(Node, "self")
        except NotFound:
            warn("WARNING: the manager's own node is not among the cluster's nodes")
            return found, None

    app = current_app()
    try:
        found, node = app.run(fetch)
    except Unavailable, Locked:
        local_info = _local_info(app)
        if local_info is None:
            raise
        state, found = local_info
        shown, text = structs.info(found, None, state, manager=False), _local_info_text(state, found)
    else:
        shown, text = structs.info(found, node), info_text(found, node)
    click.echo(inspected([shown], format) if format else text, nl=False)


def _local_info(app: App) -> tuple[str, InfoResponse] | None:
    """Answer `pyswarm info` from local files, on a machine that has no manager to ask.

    Returns the swarm state and the details. The state is "inactive" outside a cluster, "locked" on a manager that waits
    for its unlock key, and "active" on a worker. Returns None if the command targets a remote cluster, if this machine
    is an unlocked manager, or if this user cannot read the files.
    """
    if not app.is_local:
        return None
    version = __version__
    try:
        if not presence.exists(app.state_dir / "node.json"):
            return "inactive", InfoResponse(version=version)
        config = nodeconfig.load(app.state_dir)
    except OSError:
        return None
    if config.role == "manager" and not nodeconfig.locked(config):
        return None
    return "locked" if config.role == "manager" else "active", InfoResponse(
        version=version,
        node_id=config.node_id,
        node_addr=config.advertise_addr,
        manager_addresses=config.managers,
        state_dir=config.state_dir,
        run_dir=config.run_dir,
    )


def _local_info_text(state: str, found: InfoResponse) -> str:
    lines = [f"Server Version: {found.version}", f"Swarm: {state}"]
    if state != "inactive":
        lines += [
            f" NodeID: {found.node_id}",
            " Is Manager: false",
            f" Node Address: {found.node_addr}",
            " Manager Addresses:",
            *(f"  {address}" for address in found.manager_addresses),
            f"State Dir: {found.state_dir}",
            f"Run Dir: {found.run_dir}",
        ]
    return "\n".join(lines) + "\n"


def info_text(found: InfoResponse, node: Node | None) -> str:
    """Format the cluster information as human-readable text."""
    lines = [
        f"Server Version: {found.version}",
        f"Raft: {found.raft_version}",
        "Swarm: active",
        f" NodeID: {found.node_id}",
        " Is Manager: true",
        f" Is Leader: {'true' if found.is_leader else 'false'}",
    ]
    lines += _cluster_lines(found.cluster) if found.cluster else []
    lines += [
        f" Managers: {found.managers}",
        f" Nodes: {found.nodes}",
        *([f" User: {found.user.name}"] if found.user is not None else []),
        f" Services: {found.services}",
        f" Tasks: {found.tasks}",
        f"  Running: {found.tasks_running}",
        f" Node Address: {found.node_addr}",
        " Manager Addresses:",
        *(f"  {address}" for address in found.manager_addresses),
    ]
    if node is not None:
        description = node.description
        lines += [
            f"Kernel Version: {description.kernel}",
            f"Operating System: {description.os_name}",
            "OSType: linux",
            f"Architecture: {description.platform.architecture}",
            f"Cgroup: {description.cgroup}",
            f"CPUs: {description.resources.nano_cpus // 1_000_000_000}",
            f"Total Memory: {human.binary_size(description.resources.memory)}",
            f"Name: {description.hostname}",
        ]
    lines += [f"State Dir: {found.state_dir}", f"Run Dir: {found.run_dir}"]
    return "\n".join(lines) + "\n"


def _cluster_lines(cluster: Cluster) -> list[str]:
    spec = cluster.spec
    trusted = spec.proxy.trusted_proxies if spec.proxy else ()
    balancers = spec.proxy.proxy_protocol_from if spec.proxy else ()
    return [
        f" ClusterID: {cluster.id}",
        f" Default Address Pool: {' '.join(spec.default_address_pool)}",
        f" SubnetSize: {spec.subnet_size}",
        f" Data Path Port: {spec.data_path_port}",
        f" Data Path Encryption: {mode_of(spec)}",
        " Orchestration:",
        f"  Task History Retention Limit: {spec.task_history_limit}",
        f"  Rebalance: {spec.rebalance}",
        " Dispatcher:",
        f"  Heartbeat Period: {human.duration(spec.heartbeat_period)}",
        " CA Configuration:",
        f"  Expiry Duration: {human.duration(spec.node_cert_expiry)}",
        *(["  External CAs:"] if spec.external_cas else []),
        *(f"    {ca.protocol}: {ca.url}" for ca in spec.external_cas),
        f" Root Rotation In Progress: {'true' if cluster.root_ca.rotation is not None else 'false'}",
        f" Autolock Managers: {'true' if spec.autolock else 'false'}",
        *([f" Trusted Proxies: {' '.join(trusted)}"] if trusted else []),
        *([f" PROXY Protocol From: {' '.join(balancers)}"] if balancers else []),
        *([f" DNS Provider: {spec.dns.provider} ({', '.join(spec.dns.zones)})"] if spec.dns else []),
    ]


_VERSION = """Client:
 Version:           {{.Client.Version}}
 Python version:    {{.Client.PythonVersion}}
 OS/Arch:           {{.Client.Os}}/{{.Client.Arch}}
 Context:           {{.Client.Context}}
{{- if .Server}}

Server:
 Manager:
  Version:          {{.Server.Version}}
{{- if .Server.PythonVersion}}
  Python version:   {{.Server.PythonVersion}}
  OpenSSL version:  {{.Server.OpenSSLVersion}}
{{- end}}
 etcd:
  Version:          {{.Server.RaftVersion}}
{{- end}}"""


@click.command(cls=GoCommand)
@inspect_format_option
def version(format: str) -> None:
    """Show the versions of the client and the manager."""
    app = current_app()
    client = {
        "Version": __version__,
        "DefaultAPIVersion": "1.50",
        "ApiVersion": "1.50",
        "PythonVersion": platform.python_version(),
        "Os": sys.platform,
        "Arch": normal_architecture(platform.machine()),
        "Context": app.context or context_store.current(),
    }
    server, error = _server(app)
    data = Struct({"Client": Struct(client), "Server": Struct(server) if server else None})
    if format in ("json", "yaml"):
        click.echo(inspected([data], format), nl=False)
    else:
        click.echo(executed(parsed(format or _VERSION), data))
    if error is not None:
        raise error


def _server(app: App) -> tuple[Mapping[str, Any] | None, PyswarmError | None]:
    try:
        found = app.run(lambda client: client.info())
    except PyswarmError as error:
        return None, error
    return {
        "Version": found.version,
        "ApiVersion": "1.50",
        "RaftVersion": found.raft_version,
        "PythonVersion": found.python_version,
        "OpenSSLVersion": found.openssl_version,
        "Os": "linux",
    }, None
