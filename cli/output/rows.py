"""Converts services, tasks and nodes to table rows, for every command that lists them."""

from collections.abc import Mapping, Sequence

from cli.output.table import Layout, label_method, row
from pyswarm.docker import human
from pyswarm.docker.container_state import is_lost
from pyswarm.docker.gotemplate import Struct
from pyswarm.objects import Node, Service, Task, TaskState
from pyswarm.rules.services.replica_counts import ServiceCounts
from pyswarm.rules.tasks.pending_reasons import blocking_reason
from pyswarm.rules.tasks.stopping import describe_finishing, describe_kill

SERVICES = Layout(columns=("ID", "Name", "Mode", "Replicas", "Image", "Ports"))
TASKS = Layout(columns=("ID", "Name", "Image", "Node", "DesiredState", "CurrentState", "Error", "Ports"))
NODES = Layout(
    columns=("ID", "Hostname", "Status", "Availability", "ManagerStatus", "EngineVersion"),
    others=("Self", "TLSStatus"),
    headers={"Self": "", "TLSStatus": "TLS STATUS"},
    cells={"ID": "{{.ID}} {{if .Self}}*{{else}} {{end}}"},
)
ERROR_WIDTH = 30


def replicas(service: Service, counts: ServiceCounts) -> str:
    """Format the REPLICAS column: `2/3`, `2/3 (max 1 per node)` or `1/2 (3/5 completed)`."""
    mode, max_replicas = service.spec.mode, service.spec.task.placement.max_replicas
    text = f"{counts.running}/{counts.desired}"
    if mode.kind == "replicated-job":
        return f"{text} ({counts.completed}/{mode.total_completions} completed)"
    if mode.kind == "global-job":
        return f"{text} ({counts.completed}/{counts.desired + counts.completed} completed)"
    if counts.completed:
        return f"{text} ({counts.completed}/{counts.completed + counts.desired} completed)"
    return f"{text} (max {max_replicas} per node)" if max_replicas and mode.kind == "replicated" else text


def services(found: Sequence[Service], counts: Mapping[str, ServiceCounts]) -> list[Struct]:
    """Return the rows of `service ls` and `stack services`, in natural sort order of their names."""
    ordered = sorted(found, key=lambda each: (human.natural(each.spec.name), each.id))
    return [
        row(
            ID=human.short(each.id),
            Name=each.spec.name,
            Mode=each.spec.mode.kind.replace("-", " "),
            Replicas=replicas(each, counts[each.id]),
            Image=human.image(each.spec.task.container.image),
            Ports=human.ports(each.endpoint.ports) if each.endpoint else "",
        )
        for each in ordered
    ]


def task_name(task: Task, resolve: bool = True) -> str:
    """Return `web.1`, or `web.<node id>` for a global service. Without `resolve`, the service's id replaces its
    name."""
    service = (task.service_name or task.service_id) if resolve else task.service_id
    return f"{service}.{task.slot or task.node_id}"


def tasks(
    found: Sequence[Task],
    nodes: Mapping[str, Node],
    now: float,
    *,
    resolve: bool = True,
    full: bool = False,
    indent: bool = True,
    whole_error: bool = False,
) -> list[Struct]:
    """Return the rows of `ps`, sorted by name with each replica's newest task first.

    With `indent`, a replica's older tasks are indented below the newest.
    """
    ordered = sorted(found, key=lambda t: (human.natural(task_name(t, resolve)), -t.meta.created_at, t.id))
    shown: list[Struct] = []
    before = ""
    for task in ordered:
        name = task_name(task, resolve)
        node = nodes.get(task.node_id)
        cause = blocking_reason(task, now) or describe_finishing(task, now) or describe_kill(task)
        error = "its node is down" if is_lost(task.status) else str(cause or "")
        if task.skipped:
            error = "skipped by a rollback"
        shown.append(
            row(
                ID=human.short(task.id, full),
                Name=f" \\_ {name}" if indent and name == before else name,
                Image=human.image(task.spec.container.image, full),
                Node=node.description.hostname if node is not None and resolve else task.node_id,
                DesiredState=human.state(task.desired_state),
                CurrentState=human.current_state(task.status.state, task.status.timestamp, now),
                Error=f'"{error if full or whole_error else human.ellipsis(error, ERROR_WIDTH)}"'
                if error
                else "",
                Ports=human.host_ports(task.status.ports) if task.status.state == TaskState.RUNNING else "",
            )
        )
        before = name
    return shown


def nodes(found: Sequence[Node], self_id: str) -> list[Struct]:
    """Return the rows of `node ls`, in natural sort order of hostnames."""
    ordered = sorted(found, key=lambda node: (human.natural(node.description.hostname), node.id))
    return [_node(node, node.id == self_id) for node in ordered]


def _node(node: Node, is_self: bool) -> Struct:
    manager = ""
    if node.manager_status is not None:
        manager = "Leader" if node.manager_status.leader else node.manager_status.reachability.capitalize()
    return row(
        Label=label_method(node.spec.labels),
        ID=node.id,
        Self=is_self,
        Hostname=node.description.hostname,
        Status=node.status.state.name.capitalize(),
        Availability=node.spec.availability.capitalize(),
        ManagerStatus=manager,
        EngineVersion=node.description.engine_version,
        TLSStatus=_tls_status(node),
    )


def _tls_status(node: Node) -> str:
    """Return Docker's TLS status, which shows whether the node's certificate is signed by the desired root CA."""
    description = node.description
    if not description.root_ca:
        return "Unknown"
    return (
        "Needs Rotation" if node.certificate_wanted not in ("", description.certificate_issuer) else "Ready"
    )
