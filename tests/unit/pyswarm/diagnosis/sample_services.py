"""Sample nodes, services and tasks, and the assessment of their convergence."""

from collections.abc import Mapping, Sequence
from typing import Any

from pyswarm.objects import Node, NodeDescription, NodeState, NodeStatus, Service, Task, TaskState, TaskStatus
from pyswarm.rules.services.convergence.progress import Progress
from pyswarm.rules.services.convergence.progress import assess as assess_service
from pyswarm.rules.tasks.up_to_date import Known
from pyswarm.specs import ContainerSpec, RestartPolicy, ServiceMode, ServiceSpec, TaskSpec

READY = NodeStatus(state=NodeState.READY)
NODES = {id: Node(id=id, description=NodeDescription(hostname=id), status=READY) for id in ("n1", "n2")}


def assess(
    of: Service, tasks: Sequence[Task], now: float, nodes: Mapping[str, Node] = NODES, **more: Any
) -> Progress:
    return assess_service(of, tasks, now, Known(dict(nodes), {of.id: of}), **more)


RUNNING, COMPLETE, FAILED = TaskState.RUNNING, TaskState.COMPLETE, TaskState.FAILED


def service(mode: ServiceMode | None = None, *, restart: RestartPolicy | None = None, **more: Any) -> Service:
    spec = ServiceSpec(
        name="web",
        mode=mode or ServiceMode(replicas=2),
        task=TaskSpec(container=ContainerSpec(image="a"), restart=restart or RestartPolicy()),
    )
    return Service(id="s", spec=spec, **more)


def task(
    slot: int,
    state: TaskState,
    desired: TaskState = RUNNING,
    *,
    of: Service | None = None,
    age: int = 0,
    version: int = 1,
    node: str = "",
    **more: Any,
) -> Task:
    own = ("restarts", "window_restarts", "waiting_for", "job_iteration", "not_before", "backoff")
    return Task(
        id=f"t{slot}{age}{node}",
        meta=(of or service()).meta.__class__(created_at=100.0 - age),
        service_id="s",
        service_name="web",
        slot=slot,
        node_id=node,
        spec=(of or service()).spec.task,
        spec_version=version,
        status=TaskStatus(state=state, **{k: v for k, v in more.items() if k not in own}),
        desired_state=desired,
        **{k: v for k, v in more.items() if k in own},
    )
