"""JSON for the cluster: its settings, its CA and `docker info`."""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any

from engine_api.structs.fields import (
    Json,
    as_bool,
    as_driver,
    as_each,
    as_int,
    as_labels,
    as_object,
    as_text,
    as_texts,
    driver_json,
    go_struct,
    head,
    nanos,
    read,
    read_extras,
    refuse,
    seconds,
    strings,
    written,
)
from pyswarm.api import InfoResponse
from pyswarm.docker.gotemplate import Struct
from pyswarm.errors import (
    Invalid,
)
from pyswarm.objects import (
    Cluster,
    Node,
    NodeDescription,
)
from pyswarm.rules.networks.address_pools import new_cluster_pools
from pyswarm.specs import (
    ClusterSpec,
    ExternalCA,
    RaftSettings,
)

_CLUSTER_EXTRA = (
    ("rebalance", "Rebalance"),
    ("heartbeat_grace", "HeartbeatGrace"),
    ("ingress_node_selector", "IngressNodeSelector"),
)


_EXTERNAL_CA = (("protocol", "Protocol"), ("url", "URL"), ("ca_cert", "CACert"))
_RAFT = (
    ("snapshot_interval", "SnapshotInterval"),
    ("keep_old_snapshots", "KeepOldSnapshots"),
    ("slow_follower_entries", "LogEntriesForSlowFollowers"),
)
_TICKS: Mapping[str, int] = {"ElectionTick": 10, "HeartbeatTick": 1}
"""The Raft tick settings that are reported to Docker's clients. They are fixed at Docker Swarm's values. Docker Swarm
does not allow changing them in an existing swarm either."""


def cluster_spec_json(spec: ClusterSpec) -> Struct:
    """Convert the cluster spec to the Engine API's swarm Spec."""
    return go_struct(
        "swarm.Spec",
        {
            "Name": spec.name,
            "Labels": strings(spec.labels),
            "Orchestration": go_struct(
                "swarm.OrchestrationConfig", {"TaskHistoryRetentionLimit": spec.task_history_limit}
            ),
            "Raft": go_struct("swarm.RaftConfig", {**written(spec.raft, _RAFT), **_TICKS}),
            "Dispatcher": go_struct(
                "swarm.DispatcherConfig", {"HeartbeatPeriod": nanos(spec.heartbeat_period)}
            ),
            "CAConfig": go_struct(
                "swarm.CAConfig",
                {"NodeCertExpiry": nanos(spec.node_cert_expiry)},
                {
                    "ExternalCAs": [_external_ca(ca) for ca in spec.external_cas],
                    "ForceRotate": spec.ca_force_rotate,
                },
            ),
            "TaskDefaults": go_struct(
                "swarm.TaskDefaults", {}, {"LogDriver": driver_json(spec.default_log_driver)}
            ),
            "EncryptionConfig": go_struct("swarm.EncryptionConfig", {"AutoLockManagers": spec.autolock}),
        },
        written(spec, _CLUSTER_EXTRA),
    )


def _external_ca(ca: ExternalCA) -> Struct:
    return go_struct("swarm.ExternalCA", written(ca, _EXTERNAL_CA[:2]), written(ca, _EXTERNAL_CA[2:]))


def cluster(obj: Cluster, *, join_tokens: tuple[str, str] | None = None) -> Struct:
    """Convert the cluster to the response of `GET /swarm`. `join_tokens` are the full (worker, manager) tokens."""
    tokens = {}
    if join_tokens is not None:
        worker, manager = join_tokens
        tokens = {"JoinTokens": go_struct("swarm.JoinTokens", {"Worker": worker, "Manager": manager})}
    return go_struct(
        "swarm.Swarm",
        {
            **head(obj.id, obj.meta),
            "Spec": cluster_spec_json(obj.spec),
            "TLSInfo": go_struct(
                "swarm.TLSInfo",
                {},
                {"TrustRoot": obj.root_ca.cert, "CertIssuerSubject": "", "CertIssuerPublicKey": ""},
            ),
            "RootRotationInProgress": obj.root_ca.rotation is not None,
            "DefaultAddrPool": list(obj.spec.default_address_pool),
            "SubnetSize": obj.spec.subnet_size,
            "DataPathPort": obj.spec.data_path_port,
            **tokens,
        },
    )


def info(found: InfoResponse, own: Node | None, state: str = "active", *, manager: bool = True) -> Struct:
    """Return the cluster-related fields of the response to `GET /info`.

    `found` is a manager's description of the cluster, and `own` is that manager's node. `state` is the value for
    Docker's `LocalNodeState` field. If this machine cannot reach a manager, `state` is "inactive" or "locked", or
    "active" on a worker.
    """
    description = own.description if own else NodeDescription()
    swarm = Struct(
        {
            "NodeID": found.node_id,
            "NodeAddr": found.node_addr,
            "LocalNodeState": state,
            "ControlAvailable": manager,
            "Error": "",
            "RemoteManagers": [{"Addr": address} for address in found.manager_addresses],
            "Nodes": found.nodes,
            "Managers": found.managers,
            "Cluster": Struct(cluster(found.cluster) if found.cluster else {}),
        }
    )
    return Struct(
        {
            "ID": found.node_id,
            "Name": description.hostname,
            "Containers": found.tasks,
            "ContainersRunning": found.tasks_running - found.tasks_paused,
            "ContainersPaused": found.tasks_paused,
            "ContainersStopped": max(0, found.tasks - found.tasks_running),
            "ServerVersion": found.version,
            "RaftVersion": found.raft_version,
            "IsLeader": found.is_leader,
            "Services": found.services,
            "NCPU": description.resources.nano_cpus // 1_000_000_000,
            "MemTotal": description.resources.memory,
            "OSType": "linux",
            "OperatingSystem": description.os_name,
            "Architecture": description.platform.architecture,
            "KernelVersion": description.kernel,
            "DockerRootDir": found.state_dir,
            "RunDir": found.run_dir,
            "Driver": "overlay",
            "LoggingDriver": "json-file",
            "CgroupVersion": description.cgroup.partition("/")[0].removeprefix("v"),
            "CgroupDriver": description.cgroup.partition("/")[2],
            "Labels": [f"{k}={v}" for k, v in sorted(description.engine_labels.items())],
            "Swarm": swarm,
        }
    )


def cluster_spec(body: object, base: ClusterSpec | None = None) -> ClusterSpec:
    """Parse the body of a swarm update. Omitted fields keep the value in `base`. Raises Invalid."""
    spec, old = as_object(body, "body"), base or ClusterSpec()

    def part(name: str, field: str) -> Any:
        return as_object(spec.get(name), name).get(field)

    for name, value in _TICKS.items():
        if part("Raft", name) not in (None, 0, value):
            raise Invalid(f"Raft.{name} cannot be changed: etcd uses its own timing")
    external = old.external_cas
    if spec.get("CAConfig") is not None:
        external = as_each(part("CAConfig", "ExternalCAs"), "CAConfig.ExternalCAs", _read_external_ca)
    history = part("Orchestration", "TaskHistoryRetentionLimit")
    heartbeat = part("Dispatcher", "HeartbeatPeriod")
    expiry = part("CAConfig", "NodeCertExpiry")
    lock = part("EncryptionConfig", "AutoLockManagers")
    log_driver = part("TaskDefaults", "LogDriver")
    return replace(
        old,
        name=as_text(spec.get("Name"), "Name") or old.name,
        labels=as_labels(spec.get("Labels"), "Labels"),
        task_history_limit=old.task_history_limit if history is None else as_int(history, "Orchestration"),
        heartbeat_period=(seconds(heartbeat, "Dispatcher.HeartbeatPeriod") or old.heartbeat_period),
        node_cert_expiry=(seconds(expiry, "CAConfig.NodeCertExpiry") or old.node_cert_expiry),
        autolock=old.autolock if lock is None else as_bool(lock, "EncryptionConfig.AutoLockManagers"),
        default_log_driver=as_driver(log_driver, "TaskDefaults.LogDriver"),
        external_cas=external,
        ca_force_rotate=as_int(part("CAConfig", "ForceRotate"), "CAConfig.ForceRotate")
        or old.ca_force_rotate,
        raft=_raft(as_object(spec.get("Raft"), "Raft"), old.raft),
        **read_extras(ClusterSpec, spec, _CLUSTER_EXTRA, "Spec"),
    )


def _raft(body: Json, old: RaftSettings) -> RaftSettings:
    """Apply the Raft settings in the body. 0 means unchanged, except for KeepOldSnapshots, where it is a valid
    value."""
    changes = {
        attribute: as_int(body[name], f"Raft.{name}")
        for attribute, name in _RAFT
        if body.get(name) is not None and (body[name] or attribute == "keep_old_snapshots")
    }
    return replace(old, **changes)


def new_cluster_spec(body: object, present: ClusterSpec) -> ClusterSpec:
    """Parse the body of `POST /swarm/init` into a new cluster spec. Raises Invalid.

    This is used when a node starts a new swarm after `docker swarm leave`. `present` is the spec that will be replaced.
    """
    request = as_object(body, "body")
    spec = as_object(request.get("Spec"), "Spec")
    pools = as_texts(request.get("DefaultAddrPool"), "DefaultAddrPool")
    subnet_size = as_int(request.get("SubnetSize"), "SubnetSize") or ClusterSpec().subnet_size
    return replace(
        cluster_spec(
            spec, ClusterSpec(autolock=as_bool(request.get("AutoLockManagers"), "AutoLockManagers"))
        ),
        default_address_pool=pools or new_cluster_pools(subnet_size),
        subnet_size=subnet_size,
        data_path_port=as_int(request.get("DataPathPort"), "DataPathPort") or present.data_path_port,
    )


def _read_external_ca(value: object, where: str) -> ExternalCA:
    body = as_object(value, where)
    refuse(body, where, {"Options": "cfssl takes no options"})
    arguments = read(ExternalCA, body, _EXTERNAL_CA, where)
    arguments["protocol"] = arguments["protocol"] or "cfssl"
    return ExternalCA(**arguments)


@dataclass(frozen=True, slots=True)
class NewRoot:
    """The root CA to rotate to, in PEM. If both fields are empty, a new one is generated."""

    cert: str = ""
    key: str = ""


def new_root(body: object, present: ClusterSpec | None = None) -> NewRoot | None:
    """Return the new root CA that the `body` of a swarm update requests, or None to keep the current one. A client
    requests a new root CA by supplying a certificate or key, or by changing the number in `CAConfig.ForceRotate`.
    Raises Invalid."""
    ca = as_object(as_object(body, "body").get("CAConfig"), "CAConfig")
    root = NewRoot(
        cert=as_text(ca.get("SigningCACert"), "CAConfig.SigningCACert"),
        key=as_text(ca.get("SigningCAKey"), "CAConfig.SigningCAKey"),
    )
    number = as_int(ca.get("ForceRotate"), "CAConfig.ForceRotate")
    known = present.ca_force_rotate if present is not None else 0
    return root if root != NewRoot() or number not in (0, known) else None


def unlock_key(body: object) -> str:
    """Parse the key from the body of `POST /swarm/unlock`. Raises Invalid."""
    return as_text(as_object(body, "body").get("UnlockKey"), "UnlockKey")


@dataclass(frozen=True, slots=True)
class Login:
    """Credentials for a registry. `server` names the registry in the form that Docker's configuration files use."""

    server: str
    name: str
    password: str
    identity_token: str = ""


def login(body: object) -> Login:
    """Parse the credentials from the body of `POST /auth`. Raises Invalid."""
    spec = as_object(body, "body")
    return Login(
        server=as_text(spec.get("serveraddress"), "serveraddress"),
        name=as_text(spec.get("username"), "username"),
        password=as_text(spec.get("password"), "password"),
        identity_token=as_text(spec.get("identitytoken"), "identitytoken"),
    )
