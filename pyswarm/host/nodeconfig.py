"""A node's settings (advertise address, data path address, ports, identity, paths): written by `init` and `join`, and
read by its daemons.

`node.json` corresponds to Docker's `daemon.json`, and the state directory (`<state>`) to Docker's `data-root`.

<state>/node.json        the settings (`NodeConfig`)
<state>/certs/           ca.pem, node.pem, node.key: the node's identity (0600)
<state>/etcd/            the manager's Raft log and data
<state>/manager/         the store's encryption key (0600; with autolock, itself encrypted with the unlock key),
                         and the first manager's bootstrap record
<state>/agent/           tasks, volumes and images of the node agent
<state>/log/             logs of the daemons, unless systemd runs them
<run>/                   a tmpfs of pyswarm's own: sockets, pid files, bundles, secrets in use
"""

import dataclasses
import fcntl
import json
import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Literal

from pyswarm.errors import Fatal, Locked, NotFound
from pyswarm.host import durable
from pyswarm.host.limits import lacking
from pyswarm.plumbing import hostport

STATE_DIR = Path("/var/lib/pyswarm")
RUN_DIR = Path("/run/pyswarm")
SEAL_KEY = Path("manager/seal.key")
"""The file, in the state directory, with the key that encrypts the store at rest. The key is in plain text."""
LOCKED_KEYS = Path("manager/keys.locked")
"""The file, in the state directory, that holds a manager's keys when autolock is on: the key that encrypts the cluster
state at rest, and the node's private key. Both are encrypted with the unlock key."""
DAMAGED_RECORDS = Path("manager/damaged-records")
"""The directory, in a manager's state directory, with the damaged records that it has taken out of the store."""
FORCE_NEW_CLUSTER = Path("manager/force-new-cluster")
"""A marker file in the state directory. While its command holds a lock on it, a starting manager forms a one-member
Raft group from its data."""
LASTING_ENTRIES = ("agent", "former-clusters")
"""The entries that stay when the node leaves: its volumes and images, and its automatic backups."""
STATE_ENTRIES = (
    "node.json",
    "node.json.lock",
    "certs",
    "etcd",
    "manager",
    "log",
    "program",
    *LASTING_ENTRIES,
)
"""All files and directories that pyswarm creates in the state directory. Anything else there is the user's, and is
never deleted."""
RESTORE_JOURNAL = Path("manager/restore.json")
"""The file, in the state directory, from which an interrupted `pyswarm restore` continues."""
AGENT_SOCKET = Path("local/agent.sock")
"""The socket, in the run directory, on which the agent serves root without a manager."""
SOCKET_GROUP = "pyswarm"
"""Members of this group may use the local socket."""


CgroupDriver = Literal["auto", "cgroupfs", "systemd"]


@dataclass(frozen=True, slots=True, kw_only=True)
class UiPassthrough:
    """What the web UI needs to find the visitors of the connections that workers pass on."""

    key: str
    """The key with which workers sign a client's address."""
    trusted_proxies: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Ports:
    """TCP ports of a manager."""

    join: int = 2377
    """The port for joining nodes. It uses TLS without a client certificate; nodes authenticate with a join token."""
    api: int = 2378
    """The port of the API, for agents, other managers and remote clients. It uses mutual TLS."""
    etcd_client: int = 2379
    etcd_peer: int = 2380


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeConfig:
    """One node's local settings, such as its role and the managers' addresses. Change them with this module's function
    `update`. Cluster-wide settings are not here, but in the managers' database."""

    node_id: str
    cluster_id: str
    role: str = "worker"
    advertise_addr: str = "127.0.0.1"
    """IP address under which others reach this node."""
    data_path_addr: str = "127.0.0.1"
    """The local IP address for overlay traffic. Unlike the advertised one, it is never a router's."""
    data_path_port: int = 4789
    listen_addr: str = "0.0.0.0"
    ports: Ports = field(default_factory=Ports)
    managers: tuple[str, ...] = ()
    """host:port of each manager's API, as last reported by a manager."""
    state_dir: str = str(STATE_DIR)
    run_dir: str = str(RUN_DIR)
    cgroup_parent: str = "/pyswarm"
    cgroup_driver: CgroupDriver = "auto"
    """What creates the containers' cgroups: `cgroupfs` (the OCI runtime), `systemd` (scopes in a slice), or `auto`,
    which is systemd if that is init and the machine has cgroup v2."""
    link_prefix: str = "ps"
    """The prefix of the names of network interfaces and nftables tables, so that several agents can share a machine."""
    runtime: str = "runc"
    insecure_registries: tuple[str, ...] = ()
    registry_mirrors: tuple[str, ...] = ()
    http_proxy: str = ""
    no_proxy: tuple[str, ...] = ()
    engine_labels: Mapping[str, str] = field(default_factory=dict[str, str])
    generic_resources: tuple[str, ...] = ()
    """The generic resources that the node advertises, each as `kind=value`."""
    log_format: str = "text"
    metrics_addr: str = ""
    """host:port at which Prometheus reads this node's `/metrics` while it is a manager; "" disables it."""
    docker_addr: str = ""
    """host:port at which Docker's clients are served over mutual TLS while this node is a manager; "" disables it."""
    docker_swarm: bool = False
    """Whether Docker's clients may run `docker swarm leave` and `docker swarm init` against this node (set by
    `init --docker-swarm`). Leaving deletes everything that belongs to the swarm.
    """
    service_manager: str = "supervisor"
    """What restarts the daemons: `systemd` or `supervisor`."""
    prefer_crun: bool = True
    """Whether crun replaces a `runtime` of runc, which every release has stored by default, where crun works."""
    external_addr: str = ""
    """An address that a router forwards to this node, as given to `init` or `join`."""
    manager_hosts: Mapping[str, Sequence[str]] = field(default_factory=dict[str, Sequence[str]])
    """The IP addresses to try for those of `managers` that have several."""
    configured_advertise_addr: str = ""
    configured_data_path_addr: str = ""
    """The two addresses from `init` or `join`, while the node uses others because the machine has lost them."""

    def endpoints_of(self, manager: str) -> list[str]:
        """Return each host:port to try for the manager with this advertised API address.

        A node never calls its own address on a router, which may not send the packets back."""
        if manager == self.api_address and self.role == "manager":
            is_local = self.advertise_addr == self.data_path_addr
            return [manager if is_local else hostport.with_host(manager, "127.0.0.1")]
        hosts = self.manager_hosts.get(manager, ())
        return [hostport.with_host(manager, host) for host in hosts] or [manager]

    def grpc_target(self, manager: str) -> str:
        return hostport.grpc_target(self.endpoints_of(manager))

    @property
    def manager_endpoints(self) -> list[str]:
        """Every known host:port of every manager's API."""
        others = (
            hostport.with_host(api, host) for api, hosts in self.manager_hosts.items() for host in hosts
        )
        return list(dict.fromkeys((*self.managers, *others)))

    @property
    def state(self) -> Path:
        return Path(self.state_dir)

    @property
    def run(self) -> Path:
        return Path(self.run_dir)

    @property
    def socket(self) -> Path:
        """The local manager's socket for the command line."""
        return self.run / "pyswarm.sock"

    @property
    def store_roots(self) -> Path:
        """The file with the root CAs (PEM) that this manager's etcd trusts. It is a copy of the node's trusted roots,
        made when etcd started."""
        return self.state / "etcd/trusted.pem"

    @property
    def docker_socket(self) -> Path:
        """The local manager's socket for Docker's own clients."""
        return self.run / "docker.sock"

    @property
    def ui_link_credentials(self) -> Path:
        """The key, certificate and CA with which the web UI accepts the proxies' connections."""
        return self.page_certificate.with_name("ui-link.pem")

    @property
    def ui_domain_certificate(self) -> Path:
        """The key and chain (PEM) of the web UI's domain, for the connections that workers pass on."""
        return self.page_certificate.with_name("ui-domain.pem")

    @property
    def ui_passthrough(self) -> Path:
        """The file with a `UiPassthrough`."""
        return self.page_certificate.with_name("ui-passthrough.json")

    @property
    def page_certificate(self) -> Path:
        """The file with the web UI's certificate and key (PEM), used if the UI is not served with the node's own
        certificate."""
        return self.run / "manager" / "page.pem"

    @property
    def join_address(self) -> str:
        """The host:port at which new nodes join through this node, if it is a manager."""
        return hostport.join(self.advertise_addr, self.ports.join)

    @property
    def api_address(self) -> str:
        """The host:port of this node's API, if it is a manager. It is also the manager's name in leader elections."""
        return hostport.join(self.advertise_addr, self.ports.api)

    @property
    def session_file(self) -> Path:
        """The file that exists while the agent is registered with a manager, and names that manager."""
        return self.run / "session"

    @property
    def installer_lock(self) -> Path:
        """The file that an upgrade's installer locks until the new version is confirmed or rolled back."""
        return self.state / "program" / "lock"

    @property
    def trouble_file(self) -> Path:
        """The file that exists while the agent cannot register with a manager, and holds the reason."""
        return self.run / "trouble"

    @property
    def certs(self) -> Path:
        return self.state / "certs"

    def cert(self, name: str) -> bytes:
        """Return the content of `ca.pem`, `node.pem` or `node.key`."""
        try:
            return (self.certs / name).read_bytes()
        except OSError as error:
            if lacking(error):
                raise
            if locked(self):
                raise Locked from None
            raise Fatal(
                f"cannot read the node's identity {self.certs / name}: {error.strerror}: restore it from a backup, "
                "or run `pyswarm leave --force` and join again"
            ) from None


def directories(environ: Mapping[str, str] = os.environ) -> tuple[Path, Path]:
    """Return the state and run directories: PYSWARM_STATE_DIR and PYSWARM_RUN_DIR, or the defaults."""
    return Path(environ.get("PYSWARM_STATE_DIR") or STATE_DIR), Path(
        environ.get("PYSWARM_RUN_DIR") or RUN_DIR
    )


def load(state: Path) -> NodeConfig:
    """Return the node's settings. Raises NotFound if the node is in no cluster, and Fatal if the file is damaged."""
    return _read(state / "node.json")


def reloaded(config: NodeConfig) -> NodeConfig:
    """Return the settings as the agent last saved them, or `config` if they cannot be read."""
    try:
        return load(config.state)
    except NotFound, Fatal, OSError:
        return config


def locked(config: NodeConfig) -> bool:
    """Return whether this node's manager must be unlocked after each start."""
    return (config.state / LOCKED_KEYS).exists() and not (config.state / SEAL_KEY).exists()


def keep_node_key(path: Path) -> None:
    """If `path` is a symlink to the node's private key, replace it with a regular file that holds the key.

    With autolock, the decrypted key is kept only on a tmpfs, and `path` links to it. Raises Fatal if the link's target
    is missing, which is the case until the manager has been unlocked."""
    if not path.is_symlink():
        return
    try:
        data = path.read_bytes()
    except OSError as error:
        raise Fatal(
            f"the node's key {path} is locked ({error.strerror}): unlock the manager with `pyswarm unlock` first"
        ) from None
    write_private(path, data)


def log_format(state: Path) -> str:
    """Return the daemons' log format, or the default if the settings cannot be read."""
    try:
        return load(state).log_format
    except NotFound, Fatal:
        return "text"


def keep_copy(config: NodeConfig) -> None:
    """Copy the agent's current settings to the run directory, so that `recovered` can find them if the state directory
    is lost."""
    write_private(config.run / "node.json", _text(config))


def recovered(run: Path) -> NodeConfig | None:
    """Return the settings that the agent last ran with; None if it has not run since the machine booted."""
    try:
        return _read(run / "node.json")
    except NotFound, Fatal:
        return None


def find_state(run: Path) -> Path | None:
    """Return the state directory of the node that uses the directory `run`, if there is one."""
    config = recovered(run)
    return config.state if config and (config.state / "node.json").exists() else None


@dataclass(frozen=True, slots=True)
class RegistrationProblem:
    """Why a node's agent cannot register with a manager."""

    text: str = ""
    """A message for the user; "" if no problem is known."""
    lasting: bool = False
    """Whether the problem persists until the user acts."""


def registration_problem(config: NodeConfig) -> RegistrationProblem:
    """Return why the agent cannot register with a manager. Its `text` is "" if no problem is recorded."""
    try:
        return RegistrationProblem(**json.loads(config.trouble_file.read_text()))
    except OSError, ValueError, TypeError:
        return RegistrationProblem()


def record_registration_problem(config: NodeConfig, found: RegistrationProblem | None) -> None:
    """Record why the agent cannot register; None removes the record."""
    if found is None:
        config.trouble_file.unlink(missing_ok=True)
    else:
        write_private(config.trouble_file, json.dumps(dataclasses.asdict(found)).encode())


def _read(path: Path) -> NodeConfig:
    try:
        raw = json.loads(path.read_text())
        ports = {f.name for f in dataclasses.fields(Ports)}
        raw["ports"] = Ports(**{key: value for key, value in raw["ports"].items() if key in ports})
        for name in ("managers", "insecure_registries", "registry_mirrors", "no_proxy", "generic_resources"):
            raw[name] = tuple(raw.get(name, ()))
        known = {f.name for f in dataclasses.fields(NodeConfig)}
        return NodeConfig(**{key: value for key, value in raw.items() if key in known})
    except FileNotFoundError:
        raise NotFound(
            "this node is not part of a cluster: use `pyswarm init` to start one or `pyswarm join` to join one"
        ) from None
    except (ValueError, TypeError, KeyError, AttributeError) as error:
        raise Fatal(
            f"{path} is damaged ({error}): correct it, or restore a copy. Otherwise a node that is not the "
            "only manager can run `pyswarm leave --force`, which keeps its volumes, and join again"
        ) from None


def save(config: NodeConfig) -> None:
    """Write the settings, atomically."""
    write_private(config.state / "node.json", _text(config))


def update(state: Path, **changes: Any) -> NodeConfig:
    """Apply `changes` to the node's saved settings, and return all settings. A file lock keeps concurrent changes to
    other settings from being lost.

    Raises NotFound if the node is in no cluster, and Fatal if the settings file is damaged. The values are typed `Any`
    because each setting has its own type."""
    with (state / "node.json.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        config = dataclasses.replace(load(state), **changes)
        save(config)
        return config


def _text(config: NodeConfig) -> bytes:
    return json.dumps(dataclasses.asdict(config), indent=1).encode() + b"\n"


def write_private(path: Path, data: bytes) -> None:
    """Write a file that only root can read: atomically, and synced to disk before this returns."""
    durable.write(path, data)
