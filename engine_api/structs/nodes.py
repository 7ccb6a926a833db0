"""JSON for tasks and nodes."""

from collections.abc import Mapping, Sequence
from typing import Any

from engine_api.structs.fields import (
    as_choice,
    as_labels,
    as_object,
    as_text,
    driver_json,
    go_struct,
    head,
    moment,
    strings,
)
from engine_api.structs.services import port_json
from engine_api.structs.tasks import amounts_json, generic_json, platform_json, task_spec
from pyswarm.docker import container_state
from pyswarm.docker.gotemplate import Struct
from pyswarm.identity.container_ids import container_id
from pyswarm.objects import (
    Network,
    Node,
    NodeState,
    Task,
)
from pyswarm.specs import (
    NodeSpec,
)


def _task_status(task: Task) -> Struct:
    status = task.status
    container = None
    if status.container_id:
        container = go_struct(
            "*swarm.ContainerStatus",
            {
                "ContainerID": container_id(task) if status.container_id == task.id else status.container_id,
                "PID": status.pid,
                "ExitCode": container_state.exit_code(status),
            },
        )
    message = task.waiting_for or status.message
    return go_struct(
        "swarm.TaskStatus",
        {"Timestamp": moment(status.timestamp), "State": status.state.name.lower(), "Message": message}
        | ({"Err": status.err} if status.err else {})
        | ({"ContainerStatus": container} if container else {})
        | {"PortStatus": go_struct("swarm.PortStatus", {}, {"Ports": [port_json(p) for p in status.ports]})},
        {"Err": status.err, "ContainerStatus": container},
    )


def task(obj: Task, networks: Mapping[str, Network] | None = None) -> Struct:
    """Convert a task to the Engine API's format. `networks`, keyed by id, fills in the networks of its attachments."""
    known = networks or {}
    attachments = [
        go_struct(
            "swarm.NetworkAttachment",
            {},
            {
                "Network": (
                    _attached_network(known[attachment.network_id])
                    if attachment.network_id in known
                    else go_struct("swarm.Network", {"ID": attachment.network_id})
                ),
                "Addresses": list(attachment.addresses),
            },
        )
        for attachment in obj.networks
    ]
    iteration = None
    if obj.job_iteration is not None:
        iteration = go_struct("*swarm.Version", {"Index": obj.job_iteration})
    shown: dict[str, Any] = {
        **head(obj.id, obj.meta),
        "Labels": {},
        "Spec": task_spec(obj.spec),
        "ServiceID": obj.service_id,
    }
    shown |= {"Slot": obj.slot} if obj.slot else {}
    shown |= {"NodeID": obj.node_id} if obj.node_id else {}
    shown |= {"Status": _task_status(obj), "DesiredState": obj.desired_state.name.lower()}
    return go_struct(
        "swarm.Task",
        shown,
        {
            "Name": "",
            **({} if obj.slot else {"Slot": 0}),
            **({} if obj.node_id else {"NodeID": ""}),
            "NetworksAttachments": attachments,
            "GenericResources": generic_json(obj.assigned_generic),
            "JobIteration": iteration,
        },
        {"Volumes": None},
    )


def _attached_network(obj: Network) -> Struct:
    spec = obj.spec
    described = go_struct(
        "swarm.NetworkSpec",
        {"Name": spec.name, "Labels": strings(spec.labels)},
        {
            "DriverConfiguration": driver_json(spec.driver),
            "Internal": spec.internal,
            "Attachable": spec.attachable,
            "Ingress": spec.ingress,
            "Scope": spec.scope,
        },
    )
    configs = [{"Subnet": pool.subnet, "Gateway": pool.gateway} for pool in obj.pools]
    return go_struct(
        "swarm.Network",
        {**head(obj.id, obj.meta), "Spec": described, "DriverState": driver_json(spec.driver)},
        {"IPAMOptions": go_struct("*swarm.IPAMOptions", {"Driver": {"Name": "default"}, "Configs": configs})},
    )


def _plugins(names: Sequence[str]) -> list[Struct]:
    pairs = sorted(name.partition("/")[::2] for name in names)
    return [go_struct("swarm.PluginDescription", {"Type": kind, "Name": name}) for kind, name in pairs]


def node_spec_json(spec: NodeSpec) -> Struct:
    """Convert a node spec to the Engine API's NodeSpec."""
    return go_struct(
        "swarm.NodeSpec",
        ({"Name": spec.name} if spec.name else {})
        | {"Labels": strings(spec.labels), "Role": spec.role, "Availability": spec.availability},
        {"Name": spec.name},
    )


def node_spec(body: object, base: NodeSpec | None = None) -> NodeSpec:
    """Parse the body of a node update. Omitted fields keep the value in `base`. Raises Invalid."""
    spec, old = as_object(body, "body"), base or NodeSpec()
    states = ("active", "pause", "drain")
    return NodeSpec(
        name=as_text(spec.get("Name"), "Name"),
        labels=as_labels(spec.get("Labels"), "Labels"),
        role=as_choice(spec.get("Role"), "Role", ("worker", "manager"), old.role),
        availability=as_choice(spec.get("Availability"), "Availability", states, old.availability),
    )


def node(obj: Node) -> Struct:
    """Convert a node to the Engine API's format."""
    description, manager = obj.description, None
    if obj.manager_status is not None:
        status = obj.manager_status
        manager = go_struct(
            "*swarm.ManagerStatus",
            {"Leader": True} if status.leader else {},
            {"Leader": status.leader, "Reachability": status.reachability, "Addr": status.addr},
        )
    engine = go_struct(
        "swarm.EngineDescription",
        {},
        {
            "EngineVersion": description.engine_version,
            "Labels": strings(description.engine_labels),
            "Plugins": _plugins(description.plugins),
        },
    )
    described = go_struct(
        "swarm.NodeDescription",
        {
            "Hostname": description.hostname,
            "Platform": platform_json(description.platform),
            "Resources": amounts_json(description.resources, "swarm.Resources", False),
            "Engine": engine,
            "TLSInfo": go_struct(
                "swarm.TLSInfo",
                {},
                {"TrustRoot": description.root_ca, "CertIssuerSubject": "", "CertIssuerPublicKey": ""},
            ),
        },
    )
    state = "disconnected" if obj.status.state == NodeState.DISCONNECTED else obj.status.state.name.lower()
    return go_struct(
        "swarm.Node",
        {
            **head(obj.id, obj.meta),
            "Spec": node_spec_json(obj.spec),
            "Description": described,
            "Status": go_struct(
                "swarm.NodeStatus",
                {"State": state},
                {"Message": obj.status.message, "Addr": obj.status.addr},
            ),
        },
        {"ManagerStatus": manager},
    )
