"""Implements `pyswarm init`, and the steps that `join` shares with it.

`init` checks everything before it writes anything. If a later step fails, it removes what it wrote, so that a second
attempt starts clean. The daemons run under systemd if that is the init system, otherwise under pyswarm's supervisor.
"""

import asyncio
import contextlib
import ipaddress
import json
import shutil
import socket
import subprocess
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any
lazy import ctypes

from node_admin import disk, teardown
from node_admin.privileges import ALTERNATIVES, missing_privilege
from pyswarm.client import Client
from pyswarm.errors import Conflict, Fatal, Invalid, Locked, PyswarmError, Unavailable
from pyswarm.host import daemons, manager_findings, nodeconfig, presence, tmpfs
from pyswarm.host.addresses import can_listen, family_of, is_local, source_towards
from pyswarm.host.daemons import choose_service_manager, last_log_lines, start, stop
from pyswarm.host.nodeconfig import CgroupDriver, NodeConfig, Ports
from pyswarm.objects import Cluster, Node, NodeState
from pyswarm.plumbing import hostport
from pyswarm.plumbing.clock import RandomIds, SystemClock
from pyswarm.specs import ClusterSpec, EncryptionMode, ExternalCA, NodeSpec, RaftSettings
lazy from manager.startup import bootstrap
lazy from node_admin import state_backups
lazy from pyswarm.rules import validate
lazy from pyswarm.rules.networks.address_pools import check_pool_flags, new_cluster_pools
lazy from pyswarm.rules.networks.encryption import with_chosen_mode

ANY_ADDRESS = "0.0.0.0"
_FLEETING = {"temporary", "deprecated", "dadfailed"}
"""The flags with which `ip address` marks addresses that a node must not advertise."""
READY_CALL_TIMEOUT = 10.0

PROGRAMS: Mapping[str, str] = {
    "etcd": "etcd-server",
    "runc": "runc",
    "conmon": "conmon",
    "buildah": "buildah",
    "catatonit": "catatonit",
    "ip": "iproute2",
    "mount": "mount",
}
"""Programs that a manager node needs, and the Debian packages that have them."""
FILES: Mapping[str, str] = {
    "/usr/share/containers/seccomp.json": "golang-github-containers-common",
}
LIBRARY = ("libnftables.so.1", "libnftables1")

METRICS_PORT = 9323
"""The customary port of `dockerd --metrics-addr`."""
DOCKER_PORT = 2376


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeOptions:
    """The flags that `init` and `join` share."""

    advertise_addr: str = ""
    """IP address or interface, with or without a port. If it is "", `init` uses the machine's only address, and `join`
    uses the address from which it reaches the manager."""
    listen_addr: str = ""
    """IP address, with or without port; "" is 0.0.0.0."""
    data_path_addr: str = ""
    external_addr: str = ""
    availability: str = "active"
    state_dir: Path = nodeconfig.STATE_DIR
    run_dir: Path = nodeconfig.RUN_DIR
    ports: Ports = field(default_factory=Ports)
    """The ports that this node listens on when it is a manager."""
    cgroup_parent: str = "/pyswarm"
    cgroup_driver: CgroupDriver = "auto"
    link_prefix: str = "ps"
    insecure_registries: tuple[str, ...] = ()
    generic_resources: tuple[str, ...] = ()
    metrics_addr: str = ""
    """host:port for Prometheus while this node is a manager; "" for none."""
    docker_addr: str = ""
    """host:port for Docker's clients while this node is a manager; "" for none."""


@dataclass(frozen=True, slots=True, kw_only=True)
class InitOptions(NodeOptions):
    """`pyswarm init`'s flags."""

    data_path_port: int = 4789
    data_path_encryption: EncryptionMode = "always"
    default_addr_pool: tuple[str, ...] = ()
    default_addr_pool_mask_length: int = 24
    force_new_cluster: bool = False
    task_history_limit: int = 5
    cert_expiry: float = 7_776_000.0
    dispatcher_heartbeat: float = 1.0
    autolock: bool = False
    external_cas: tuple[ExternalCA, ...] = ()
    raft: RaftSettings = field(default_factory=RaftSettings)
    labels: Mapping[str, str] = field(default_factory=dict[str, str])
    log_format: str = "text"
    docker_swarm: bool = False
    """Whether `docker swarm leave` and `docker swarm init` are allowed; see NodeConfig."""
    restore: Path | None = None
    """A backup to start the cluster from. The cluster's settings then come from the backup."""
    passphrase: str = field(default="", repr=False)
    """The passphrase of an encrypted backup."""


@dataclass(frozen=True, slots=True)
class InitResult:
    node_id: str
    worker_token: str
    manager_token: str
    address: str
    """The `host:port` that other nodes join."""
    unlock_key: str = ""
    """The key that unlocks the manager after a restart; "" unless autolock is on."""
    address_pools: tuple[str, ...] = ()
    root_replaced: bool = False
    """Whether the cluster got a new root CA because the old one was no longer trusted. All other nodes must then join
    again."""


# ---------------------------------------------------------------------------------------------- init


def create_cluster(
    options: InitOptions, before_writing: Callable[[NodeConfig], None] = lambda _: None
) -> InitResult:
    """Make this machine the first manager of a new cluster, and return once it is ready.

    `before_writing` is called once the checks have passed and the state directory exists."""
    check_machine()
    check_unused(options.state_dir)
    disk.check_state_directory(options.state_dir)
    config = _config(options)
    spec = _cluster_spec(options)
    check_ports(config)
    backup = state_backups.read(options.restore, options.passphrase) if options.restore else None
    created = not presence.exists(options.state_dir)
    try:
        disk.create_state_directory(options.state_dir)
        before_writing(config)
        tmpfs.ensure(options.run_dir)
        node = NodeSpec(
            role="manager", availability=_availability(options.availability), labels=options.labels
        )
        if backup is None or options.restore is None:
            bootstrap.prepare(config, spec, node, SystemClock(), RandomIds())
        else:
            cluster = next(
                (o for o in backup.objects if isinstance(o, Cluster)), Cluster(id=config.cluster_id)
            )
            port = cluster.spec.data_path_port
            config = replace(config, cluster_id=cluster.id, data_path_port=port)
            state_backups.copy_chunks(options.restore, backup, config.state)
            bootstrap.prepare_restored(config, backup, node, SystemClock())  # the node exists from here on
        start(config)
        return wait_ready(config)
    except BaseException:
        undo(config, remove_all=created)
        raise


def undo(config: NodeConfig, *, remove_all: bool) -> None:
    """Remove what a failed `init` or `join` created. With `remove_all`, the state directory goes too, because it did
    not exist before."""
    with contextlib.suppress(PyswarmError, OSError, subprocess.SubprocessError):
        stop(config)
        teardown.take_down(config, purge=False)
    with contextlib.suppress(PyswarmError, OSError, subprocess.SubprocessError):
        teardown.forget(config, purge=remove_all)


def check_machine() -> None:
    """Raise an error unless this process may run containers and all required programs and libraries are installed.
    The error names all that are missing."""
    if problem := missing_privilege():
        raise Invalid(f"{problem}. {ALTERNATIVES}")
    missing = {package: name for name, package in PROGRAMS.items() if shutil.which(name) is None}
    missing |= {package: Path(path).name for path, package in FILES.items() if not Path(path).exists()}
    if not _loads(LIBRARY[0]):
        missing[LIBRARY[1]] = LIBRARY[0]
    if missing:
        names = ", ".join(sorted(missing.values()))
        raise Fatal(
            f"not installed: {names}. Install with: apt-get install {' '.join(sorted(missing))} "
            "(or run `pyswarm setup`, which installs everything that a node needs)"
        )


def _loads(library: str) -> bool:
    try:
        ctypes.CDLL(library)
    except OSError:
        return False
    return True


def check_unused(state: Path) -> None:
    """Raise Conflict if this machine is already a node."""
    if presence.exists(state / "node.json"):
        raise Conflict(
            "this node is already part of a swarm: use `pyswarm leave` to leave it and join another one"
        )


def _availability(text: str) -> Any:  # Any: checked here, a Literal for the spec
    if text not in ("active", "pause", "drain"):
        raise Invalid(f"availability {text!r} is invalid: use active, pause or drain")
    return text


def _cluster_spec(options: InitOptions) -> ClusterSpec:
    pools = options.default_addr_pool or new_cluster_pools(options.default_addr_pool_mask_length)
    check_pool_flags(pools, options.default_addr_pool_mask_length)
    spec = ClusterSpec(
        labels=options.labels,
        task_history_limit=options.task_history_limit,
        heartbeat_period=options.dispatcher_heartbeat,
        node_cert_expiry=options.cert_expiry,
        default_address_pool=pools,
        subnet_size=options.default_addr_pool_mask_length,
        data_path_port=options.data_path_port,
        autolock=options.autolock,
        external_cas=options.external_cas,
        raft=options.raft,
    )
    spec = with_chosen_mode(spec, options.data_path_encryption)
    validate.cluster(spec)
    return spec


def _config(options: InitOptions) -> NodeConfig:
    ids = RandomIds()
    host, port = hostport.split(options.advertise_addr)
    advertise = address_of(host) if host else default_address()
    listen, ports = listening(port, options.listen_addr, options.ports)
    return replace(
        node_config(options, advertise, listen, ports),
        node_id=ids.new_id(),
        cluster_id=ids.new_id(),
        role="manager",
        data_path_port=options.data_path_port,
        managers=(hostport.join(advertise, ports.api),),
        log_format=options.log_format,
        docker_swarm=options.docker_swarm,
    )


def node_config(options: NodeOptions, advertise: str, listen: str, ports: Ports) -> NodeConfig:
    """Build a new node's configuration from the flags of `init` or `join`. The node id and the cluster id are left
    empty."""
    data_path = address_of(options.data_path_addr) if options.data_path_addr else advertise
    external = address_of(options.external_addr) if options.external_addr else ""
    if not is_local(data_path):  # a router forwards it
        external = external or data_path
        own = (host for host in (advertise, listen) if host != ANY_ADDRESS and is_local(host))
        data_path = next(own, "") or source_towards([data_path]) or default_address()
    return NodeConfig(
        node_id="",
        cluster_id="",
        role="worker",
        advertise_addr=advertise,
        data_path_addr=data_path,
        external_addr="" if external == advertise else external,
        listen_addr=listen,
        ports=ports,
        state_dir=str(options.state_dir),
        run_dir=str(options.run_dir),
        cgroup_parent=options.cgroup_parent,
        cgroup_driver=options.cgroup_driver,
        link_prefix=options.link_prefix,
        insecure_registries=options.insecure_registries,
        generic_resources=options.generic_resources,
        metrics_addr=listener(options.metrics_addr, METRICS_PORT),
        docker_addr=listener(options.docker_addr, DOCKER_PORT),
        service_manager=choose_service_manager(),
    )


# ---------------------------------------------------------------------------------------------- addresses


def listening(advertise_port: int, listen_addr: str, ports: Ports) -> tuple[str, Ports]:
    """Return a manager's listen address and ports.

    The port to which joining nodes connect is the one in --listen-addr, else the one in --advertise-addr, else
    `ports.join`. Raises Invalid if two of the manager's ports are equal.
    """
    listen, port = hostport.split(listen_addr)
    ports = replace(ports, join=port or advertise_port or ports.join)
    numbers = [ports.join, ports.api, ports.etcd_client, ports.etcd_peer]
    if len(set(numbers)) < len(numbers):
        raise Invalid(
            f"the ports of this manager must differ from each other: {ports.join} (--listen-addr), "
            f"{ports.api} (--api-port), {ports.etcd_client} (--etcd-client-port), {ports.etcd_peer} (--etcd-peer-port)"
        )
    return ANY_ADDRESS if listen in ("", ANY_ADDRESS, "::") else address_of(listen), ports


def listener(text: str, default: int) -> str:
    """Return a listen address as `host:port`, with the default port if it has none; "" stays "". Raises Invalid."""
    if not text:
        return ""
    host, port = hostport.split(text)
    return hostport.join(address_of(host), port or default)


def address_of(text: str) -> str:
    """Return the given IP address, or the only address of the interface with that name. Raises Invalid."""
    with contextlib.suppress(ValueError):
        address = ipaddress.ip_address(text)
        if isinstance(address, ipaddress.IPv6Address):
            if address.is_link_local or address.scope_id:
                raise Invalid(f"{text} is valid on one link only: specify a global or unique local address")
            address = address.ipv4_mapped or address
        if address.is_unspecified or address.is_multicast:
            raise Invalid(
                f"{text} is not an address that other nodes can reach: specify an IP address of this machine"
            )
        return str(address)
    found = _prefer_ipv4(interface_addresses().get(text, []))
    if not found:
        raise Invalid(f"{text!r} is neither an IP address nor an interface with an address on this machine")
    if len(found) > 1:
        raise Invalid(f"interface {text} has several addresses ({', '.join(found)}): specify one of them")
    return found[0]


def interface_addresses() -> dict[str, list[str]]:
    """Return the global, lasting addresses by interface, without the bridges and tunnels of container engines."""
    result = subprocess.run(["ip", "-j", "addr", "show", "up"], capture_output=True, text=True, check=True)
    found: dict[str, list[str]] = {}
    for link in json.loads(result.stdout or "[]"):
        if "flags" not in link:  # `ip` prints an empty object for a link that is down
            continue
        if "LOOPBACK" in link["flags"] or link["ifname"].startswith(
            ("docker", "br-", "veth", "cni", "virbr")
        ):
            continue
        addresses = [
            a["local"] for a in link["addr_info"] if a["scope"] == "global" and not _FLEETING & a.keys()
        ]
        if addresses:
            found[link["ifname"]] = addresses
    return found


def resolve_manager(host: str, port: int) -> str:
    """Return an IP address of the manager to which there is a route, IPv4 if possible. Raises Unavailable."""
    try:
        resolved = [str(entry[4][0]) for entry in socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)]
    except (OSError, UnicodeError) as error:
        raise Unavailable(
            f"cannot reach {hostport.join(host, port)}: {error}: is the address right?"
        ) from None
    routed = sorted((ip for ip in resolved if source_towards([ip])), key=family_of)
    if not routed:
        raise Unavailable(
            f"cannot reach {hostport.join(host, port)}: is the address right, and is there a route to it?"
        )
    for ip in routed[:-1]:  # a name may stand for several managers, of which some are down
        with contextlib.suppress(OSError), socket.create_connection((ip, port), timeout=3):
            return ip
    return routed[-1]


def _prefer_ipv4(addresses: list[str]) -> list[str]:
    return [address for address in addresses if ":" not in address] or addresses


def default_address() -> str:
    """Return the machine's only address. Raises Invalid if there are several, as Swarm does. A machine without one gets
    the loopback address, so that a single node works offline."""
    found = [
        address
        for addresses in interface_addresses().values()
        for address in addresses
        if not ipaddress.ip_address(address).is_link_local
    ]
    found = _prefer_ipv4(found)
    if len(found) > 1:
        raise Invalid(
            f"could not choose an IP address to advertise since this system has multiple addresses "
            f"({', '.join(found)}): specify one with --advertise-addr"
        )
    return found[0] if found else "127.0.0.1"


def check_ports(config: NodeConfig) -> None:
    """Raise Conflict if a manager's port is in use, or Invalid if a listen address is not this machine's."""
    ports = config.ports
    listening = dict.fromkeys((config.listen_addr, "127.0.0.1"))
    in_use = [
        port
        for port in (ports.join, ports.api, ports.etcd_client, ports.etcd_peer)
        if any(_port_in_use(address, port, "--listen-addr") for address in listening)
    ]
    if in_use:
        ports_are = f"port {in_use[0]} is" if len(in_use) == 1 else f"ports {', '.join(map(str, in_use))} are"
        raise Conflict(
            f"{ports_are} in use by another program: stop that program (see `ss -ltnp`), or choose "
            "other ports with --listen-addr, --api-port, --etcd-client-port and --etcd-peer-port"
        )
    for address, flag in ((config.metrics_addr, "--metrics-addr"), (config.docker_addr, "--docker-addr")):
        if address and _port_in_use(*hostport.split(address), flag):
            raise Conflict(f"{address} is in use by another program: choose another {flag}")


def _port_in_use(address: str, port: int, flag: str) -> bool:
    """Return whether another program listens there. Raises Invalid, naming `flag`, if the address is not this
    machine's."""
    if not is_local(address):
        raise Invalid(f"invalid {flag}: {address} is not an address of this machine")
    return not can_listen(address, port)


def wait_ready(config: NodeConfig, *, unlocking: bool = False) -> InitResult:
    return asyncio.run(_ready(config, unlocking))


async def _ready(config: NodeConfig, unlocking: bool) -> InitResult:
    """Wait until the manager reports this node as ready. Raises Unavailable with the daemons' last log lines."""
    watch = daemons.watch_startup(config, daemons.START_TIMEOUT)
    started_at = time.monotonic()
    while True:
        manager_findings.refuse_damaged(config.run)
        reason = "the manager has not opened its socket"
        if config.socket.exists():
            try:
                if result := await _result_if_ready(config):
                    return result
                reason = "the agent has not registered with the manager"
            except Locked:
                if not unlocking:  # a manager that was just unlocked answers as locked for a moment
                    raise
            except PyswarmError as error:
                reason = str(error)
        if failure := watch.failure():
            raise Unavailable(
                f"the node did not become ready ({failure}): {reason}. Last log lines:\n{last_log_lines(config)}"
            )
        await asyncio.sleep(daemons.poll_pause(time.monotonic() - started_at))


async def _result_if_ready(config: NodeConfig) -> InitResult | None:
    async with Client.local(config.socket, timeout=READY_CALL_TIMEOUT) as client:
        if (await client.get(Node, "self")).status.state != NodeState.READY:
            return None
        tokens = await client.join_tokens()
        key = await client.unlock_key()
        cluster = (await client.info()).cluster
        pools = cluster.spec.default_address_pool if cluster is not None else ()
        return InitResult(config.node_id, tokens.worker, tokens.manager, tokens.addresses[0], key, pools)
