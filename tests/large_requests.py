"""Stacks that are large in one respect each, and a leader to which an operator sends them."""

from collections.abc import AsyncGenerator, Callable, Iterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace

from manager.auth.counts import LIMITS, MAX_FILTERS, MAX_SEARCHES
from manager.control.authorization import Authorizer
from manager.core.planner import Transaction
from manager.dispatcher.assignments import Tracker
from manager.leader.parts import all_reconcilers
from pyswarm import __version__, api, specs
from pyswarm.api import DeployRequest, methods
from pyswarm.objects import Grant, Network, Node, NodeDescription, NodeState, NodeStatus, TaskState, User
from pyswarm.transport import wire
from pyswarm.transport.rpc import Peer, decode_request
from tests.unit.leader import Leader, leading

STACK = "big"
LABELS = {specs.STACK_LABEL: STACK}
OPERATOR = Peer("user", "u1", "c1")
NODES = ("m1", "w1", "w2")
ENTRIES = LIMITS["list entries"] - 10
REPORTS = 200
"""The task statuses that arrive together."""


def names(count: int, prefix: str = "x") -> tuple[str, ...]:
    return tuple(f"{STACK}_{prefix}{number}" for number in range(count))


def service(number: int = 0, *, container=None, task=None, **fields) -> specs.ServiceSpec:
    container = specs.ContainerSpec(image="app", **container or {})
    fields = {"labels": LABELS, "task": specs.TaskSpec(container=container, **task or {})} | fields
    return specs.ServiceSpec(name=f"{STACK}_s{number}", **fields)


def stack(*services: specs.ServiceSpec, **objects) -> DeployRequest:
    return DeployRequest(stack=STACK, services=services, prune=True, resolve_image="never", **objects)


def declared(cls, count: int, **fields) -> tuple:
    return tuple(cls(name=name, labels=LABELS, **fields) for name in names(count))


def spread(items, size: int) -> Iterator[tuple[int, tuple]]:
    """Number the groups of `size` items, one for each service."""
    items = tuple(items)
    return enumerate(items[start : start + size] for start in range(0, len(items), size))


def domains(count: int, each: int = 1000, host: str = "h{}.example.test", path: str = "/") -> DeployRequest:
    routes = (specs.Route(host=host.format(n), path=path.format(n), port=80) for n in range(count))
    return stack(*(service(n, domains=group) for n, group in spread(routes, each)))


def ports(count: int, each: int = 65_536, mode="ingress", first: int = 5000) -> DeployRequest:
    published = (
        specs.PortConfig(target_port=1 + n, published_port=first and first + n, publish_mode=mode)
        for n in range(count)
    )
    return stack(
        *(service(n, endpoint=specs.EndpointSpec(ports=group)) for n, group in spread(published, each))
    )


def networks(count: int, each: int = 65_536) -> DeployRequest:
    attachments = (specs.NetworkAttachmentSpec(target=name) for name in names(count))
    services = (service(n, task={"networks": group}) for n, group in spread(attachments, each))
    return stack(*services, networks=declared(specs.NetworkSpec, count))


def aliases(count: int) -> DeployRequest:
    attachment = specs.NetworkAttachmentSpec(target=names(1)[0], aliases=names(count))
    return stack(service(task={"networks": (attachment,)}), networks=declared(specs.NetworkSpec, 1))


def volumes(count: int, each: int = 65_536) -> DeployRequest:
    mounted = (specs.Mount(type="volume", source=name, target=f"/{name}") for name in names(count))
    services = (service(n, container={"mounts": group}) for n, group in spread(mounted, each))
    return stack(*services, volumes=declared(specs.VolumeSpec, count))


def shared_volume(count: int) -> DeployRequest:
    one = volumes(1)
    return replace(one, services=tuple(replace(one.services[0], name=name) for name in names(count)))


def mounts(count: int, kind) -> DeployRequest:
    return stack(
        service(container={"mounts": tuple(specs.Mount(type=kind, target=f"/{n}") for n in names(count))})
    )


def files(count: int, cls, field: str) -> DeployRequest:
    references = tuple(specs.FileReference(source_name=name, target=f"/{name}") for name in names(count))
    return stack(service(container={field: references}), **{field: declared(cls, count, data=b"content")})


def dependencies(count: int, each: int) -> DeployRequest:
    needed = tuple(specs.Dependency(service=name) for name in names(count, "s"))
    return stack(*(service(n, depends_on=needed[max(0, n - each) : n]) for n in range(count)))


def placed(**placement) -> DeployRequest:
    return stack(service(task={"placement": specs.Placement(**placement)}))


def replicated(request: DeployRequest, count: int) -> DeployRequest:
    mode, all_at_once = specs.ServiceMode(replicas=count), specs.UpdateConfig(parallelism=0)
    return replace(
        request, services=tuple(replace(spec, mode=mode, update=all_at_once) for spec in request.services)
    )


STACKS: dict[str, tuple[int, Callable[[int], DeployRequest]]] = {
    "services": (LIMITS["services"], lambda n: stack(*map(service, range(n)))),
    "domains": (LIMITS["domains"], domains),
    "wildcards": (LIMITS["domains"], lambda n: domains(n, host="*.h{}.example.test")),
    "paths": (LIMITS["domains"], lambda n: domains(n, host="example.test", path="/p{}")),
    "services-with-domains": (LIMITS["services"], lambda n: domains(n, 1)),
    "ports": (LIMITS["ports"], ports),
    "host-ports": (LIMITS["ports"], lambda n: ports(n, mode="host")),
    "assigned-ports": (2768, lambda n: ports(n, first=0)),
    "services-with-ports": (LIMITS["services"], lambda n: ports(n, 1)),
    "networks": (LIMITS["networks"], networks),
    "services-with-networks": (LIMITS["services"], lambda n: networks(n, 1)),
    "aliases": (ENTRIES, aliases),
    "volumes": (LIMITS["volumes"], volumes),
    "services-with-volumes": (LIMITS["services"], lambda n: volumes(n, 1)),
    "services-with-one-volume": (LIMITS["services"], shared_volume),
    "anonymous-volumes": (LIMITS["mounts"], lambda n: mounts(n, "volume")),
    "tmpfs": (LIMITS["mounts"], lambda n: mounts(n, "tmpfs")),
    "secrets": (LIMITS["secrets"], lambda n: files(n, specs.SecretSpec, "secrets")),
    "configs": (LIMITS["configs"], lambda n: files(n, specs.ConfigSpec, "configs")),
    "labels": (ENTRIES, lambda n: stack(service(labels=dict.fromkeys(names(n), "") | LABELS))),
    "environment": (ENTRIES, lambda n: stack(service(container={"env": tuple(f"{v}=1" for v in names(n))}))),
    "constraints": (
        LIMITS["placement rules"],
        lambda n: placed(constraints=tuple(f"node.labels.{v}!=1" for v in names(n))),
    ),
    "preferences": (
        LIMITS["placement rules"],
        lambda n: placed(
            preferences=tuple(specs.SpreadPreference(spread_descriptor=f"node.labels.{v}") for v in names(n))
        ),
    ),
    "dependencies": (LIMITS["services"], lambda n: dependencies(n, 4)),
    "replicas": (LIMITS["replicas"], lambda n: replicated(stack(service()), n)),
    "services-with-replicas": (
        LIMITS["replicas"] // 100,
        lambda n: replicated(stack(*map(service, range(n))), 100),
    ),
    "replicas-with-volumes": (
        LIMITS["attachments of replicas"] // 100,
        lambda n: replicated(volumes(100), n),
    ),
    "replicas-with-networks": (
        LIMITS["attachments of replicas"] // 100,
        lambda n: replicated(networks(100), n),
    ),
    "replicas-with-labels": (LIMITS["replicas"], lambda n: replicated(STACKS["labels"][1](99), n)),
}
"""The largest allowed size of each kind of stack, and a function that makes one of any size."""


def changed(request: DeployRequest) -> DeployRequest:
    """Return the stack with another image and other secrets and configs."""
    return replace(
        request,
        services=tuple(specs.with_container(spec, image="app:2") for spec in request.services),
        secrets=tuple(replace(spec, data=b"new") for spec in request.secrets),
        configs=tuple(replace(spec, data=b"new") for spec in request.configs),
    )


def _filters() -> tuple[api.Filter, ...]:
    """Return the most filters allowed, all of which have to be tried."""
    searches = (api.Filter(key="name", value=name) for name in (*names(MAX_SEARCHES - 1, "none"), STACK))
    return *searches, *(
        api.Filter(key="service", value=name) for name in names(MAX_FILTERS - MAX_SEARCHES, "none")
    )


def life_of(request: DeployRequest) -> dict[str, tuple[methods.Unary, bytes]]:
    """Return the encoded calls that take a stack from its plan to its removal."""
    variables = {entry.partition("=")[0]: "1" for entry in request.services[0].task.container.env[::4]} | {
        "A": "1"
    }
    calls = {
        "plan": (methods.DEPLOY, replace(request, dry_run=True)),
        "deploy": (methods.DEPLOY, request),
        "redeploy": (methods.DEPLOY, changed(request)),
        "list": (methods.LIST, api.ListRequest(kind="task", filters=_filters())),
        "variables": (methods.CHANGE_VARIABLES, api.ChangeVariablesRequest(stack=STACK, values=variables)),
        "remove": (methods.REMOVE_STACK, api.RemoveStackRequest(stack=STACK)),
    }
    return {step: (method, wire.to_bytes(message)) for step, (method, message) in calls.items()}


@dataclass
class Operator:
    leader: Leader
    control: Authorizer

    async def send(self, method: methods.Unary, data: bytes) -> None:
        """Handle a call as the gRPC server does, followed by the first reports of the agents."""
        request = await decode_request(method.request, data)
        wire.to_bytes(await self.control.unary(method, request, OPERATOR))
        for _ in range(3):
            await self.leader.controller.submit(_report)
        await self.leader.parts.supervisor.advance(STACK)


def _report(tx: Transaction) -> None:
    wanted = ((task, min(task.desired_state, TaskState.SHUTDOWN)) for task in tx.view.tasks() if task.node_id)
    for task, state in [(task, state) for task, state in wanted if task.status.state < state][:REPORTS]:
        started = tx.now if state == TaskState.RUNNING else task.status.started_at
        tx.put(replace(task, status=replace(task.status, state=state, started_at=started, timestamp=tx.now)))


def _track_assignments(leader: Leader) -> None:
    """Encode each commit and work out the nodes' updates, as a leader with etcd and connected agents does."""
    tracker, state = Tracker(), leader.controller.state

    def observe(revision, changes) -> None:
        for change in changes:
            tracker.changed(change)
            if change.after is not None:
                wire.encode(change.after)
        tracker.collect(state.view)

    for name in NODES:
        tracker.open(state.view, name)
    leader.controller.observe(observe)


def _node(name: str) -> Node:
    role = "manager" if name == NODES[0] else "worker"
    return Node(
        id=name,
        role=role,
        spec=specs.NodeSpec(role=role),
        description=NodeDescription(hostname=name, engine_version=__version__),
        status=NodeStatus(state=NodeState.READY, addr=f"192.0.2.{1 + NODES.index(name)}"),
    )


@asynccontextmanager
async def operating(publish=lambda revision: None) -> AsyncGenerator[Operator]:
    """Run a leader of three nodes with all reconcilers. See `Controller` for `publish`."""
    ingress = Network(id="ingress", spec=specs.NetworkSpec(name="ingress", ingress=True))
    objects = (*map(_node, NODES), ingress)
    async with leading(*all_reconcilers({}, {}, ()), objects=objects, publish=publish, seconds=600) as leader:
        user = User(id=OPERATOR.node_id, name="olga", grants=(Grant(role="operator", stack=STACK),))
        await leader.put(replace(leader.controller.state.view.cluster, users=(user,)))
        _track_assignments(leader)
        yield Operator(
            leader,
            Authorizer(
                leader.control.servicer, leader.controller, leader.parts.clock, leader.parts.withholding
            ),
        )
