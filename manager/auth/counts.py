"""Limits the numbers of things in an operator's stack, so that no request stalls the leader. Does no I/O.

`benchmarks/largest_requests.py` measures stacks at these limits. A number that is already over its limit may
stay or shrink."""

from collections import Counter
from collections.abc import Callable, Iterable, Sequence, Sized
from functools import partial

from manager.core.state import Changed, View
from pyswarm import api
from pyswarm.errors import Invalid
from pyswarm.identity.stack_names import stack_of
from pyswarm.identity.workloads import HAS_REVISIONS
from pyswarm.objects import SLOT_OF_LABEL, Config, Network, Object, Secret, Service, Volume, unique_name
from pyswarm.plumbing.message import Message
from pyswarm.rules.stacks.generated_values import MAX_VARIABLES
from pyswarm.specs import (
    ConfigSpec,
    NetworkSpec,
    SecretSpec,
    ServiceSpec,
    VolumeSpec,
    base_name,
)

Spec = ServiceSpec | NetworkSpec | VolumeSpec | SecretSpec | ConfigSpec

LIMITS = {
    "services": 150,
    "networks": 250,
    "volumes": 500,
    "secrets": 500,
    "configs": 500,
    "domains": 2_000,
    "ports": 16_384,
    "mounts": 2_000,
    "dependencies": 1_000,
    "placement rules": 2_000,
    "replicas": 1_000,
    "attachments of replicas": 5_000,
    "list entries": 30_000,
    "list entries of replicas": 100_000,
}
MAX_FILTERS = 5_000
MAX_SEARCHES = 250
"""The filters that are tried on every object."""
MAX_NAMES = 100_000
_KINDS = {NetworkSpec: "networks", VolumeSpec: "volumes", SecretSpec: "secrets", ConfigSpec: "configs"}


def check_request(view: View, request: object, visible: Callable[[Object], bool]) -> None:
    """Raise Invalid if the request alone exceeds a limit. Call it before any other work on the request."""
    match request:
        case api.DeployRequest(stack=stack):
            specs = (
                *request.services,
                *request.networks,
                *request.volumes,
                *request.secrets,
                *request.configs,
            )
            _check(f"stack {stack}", specs, lambda: _specs(filter(visible, _objects(view)), stack))
            _check_length("built images", request.built_images, MAX_FILTERS)
            _check_length("unbuilt images", request.unbuilt_images, MAX_FILTERS)
        case api.CreateRequest(spec=box) | api.UpdateRequest(spec=box):
            for spec in filter(None, (box.service, box.network, box.volume, box.secret, box.config)):
                stored = (obj for obj in _objects(view) if unique_name(obj) == spec.name and visible(obj))
                _check(spec.name, [spec], partial(_specs, stored))
        case api.ListRequest(filters=filters):
            _check_length("filters", filters, MAX_FILTERS)
            searches = [item for item in filters if item.key not in ("id", "node", "service")]
            _check_length("filters other than id, node and service", searches, MAX_SEARCHES)
        case api.EventsRequest(filters=filters):
            _check_length("filters", filters, MAX_SEARCHES)
        case api.LogsRequest():
            _check_length("ids", request.services + request.tasks + request.nodes + request.stacks, MAX_NAMES)
        case api.StatsRequest(tasks=names) | api.FiguresRequest(services=names):
            _check_length("ids", names, MAX_NAMES)
        case api.RebootNodesRequest():
            _check_length("ids", request.node_ids, MAX_NAMES)
        case api.ReplacementRequest():
            _check_length("volumes and services", request.volumes + request.paused, MAX_FILTERS)
            _check_length("volumes", request.code.older_files if request.code else (), MAX_FILTERS)
            for spec in filter(None, (request.spec, request.upgraded_from)):
                check_request(view, api.CreateRequest(spec=api.SpecBox(service=spec)), visible)
        case api.PlanRestoreRequest() | api.PlanRefreshRequest():
            _check_length("volumes", request.only + request.excluded, MAX_FILTERS)
        case api.CopyVolumesRequest():
            _check_length("volumes", request.scratch, MAX_FILTERS)
        case api.CheckRestoreRequest():
            _check_length("volumes", request.volumes, MAX_NAMES)
        case api.GenerateVariablesRequest():
            _check_length("variables", request.recipes, MAX_VARIABLES)
        case api.PassVariablesRequest():
            _check_length("variables", request.names, MAX_NAMES)
        case api.ChangeVariablesRequest():
            _check_length("variables", (*request.values, *request.unset), MAX_NAMES)
        case _:
            pass


def _check_length(name: str, entries: Sized, limit: int) -> None:
    if len(entries) > limit:
        raise Invalid(f"the request has more than {limit:,} {name}: split it into smaller requests")


def check_changes(view: View, changes: Sequence[Changed]) -> None:
    """Raise Invalid if the changes, which `view` includes, take a stack past a limit."""
    stacks = {stack_of(spec) for spec in _specs(changed.after for changed in changes)}
    for stack in sorted(stacks - {""}):
        specs = _declared(_objects(view), stack)
        _check(f"stack {stack}", specs, lambda stack=stack: _declared(_objects(view, changes), stack))


def _objects(view: View, undone: Sequence[Changed] = ()) -> Iterable[Object]:
    current = {obj.id: obj for kind in (Service, Network, Volume, Secret, Config) for obj in view.all(kind)}
    return filter(None, (current | {changed.obj.id: changed.before for changed in reversed(undone)}).values())


def _specs(objects: Iterable[Object | None], stack: str | None = None) -> list[Spec]:
    """Return the specs, without those of objects that are being removed or of the volumes of single replicas."""
    specs: list[Spec] = []
    for obj in objects:
        match obj:
            case (
                Service(pending_delete=False, retiring=False)
                | Network(pending_delete=False)
                | Secret()
                | Config()
            ):
                specs.append(obj.spec)
            case Volume(owner=None, node_path="") if SLOT_OF_LABEL not in obj.spec.labels:
                specs.append(obj.spec)
            case _:
                pass
    return [spec for spec in specs if stack in (None, stack_of(spec))]


def _declared(objects: Iterable[Object | None], stack: str) -> list[Spec]:
    """Return the specs that the stack's files would declare: no one-off jobs, and one version of a secret or config."""
    specs: dict[tuple[type, str], Spec] = {}
    for spec in _specs(objects, stack):
        if isinstance(spec, (SecretSpec, ConfigSpec)):
            specs.setdefault((type(spec), base_name(spec)), spec)
        elif not isinstance(spec, ServiceSpec) or HAS_REVISIONS.holds(spec):
            specs[type(spec), spec.name] = spec
    return list(specs.values())


def _check(subject: str, specs: Iterable[Spec], stored: Callable[[], Iterable[Spec]]) -> None:
    """Stop at the first spec that exceeds a limit, so that refusing a huge request is cheap."""
    totals, held = Counter[str](), None
    for name, count in (item for spec in specs for item in _counts(spec).items()):
        totals[name] += count
        if totals[name] <= LIMITS[name]:
            continue
        if held is None:
            held = sum(map(_counts, stored()), Counter[str]())
        if totals[name] > held[name]:
            raise Invalid(
                f"{subject[:100]} would have more than {LIMITS[name]:,} {name}, which is the limit for operators: "
                "split it, or ask an administrator to make the change"
            )


def _counts(spec: Spec) -> Counter[str]:
    own = _of_service(spec) if isinstance(spec, ServiceSpec) else {_KINDS[type(spec)]: 1}
    entries = _entries(spec)
    return Counter(
        {**own, "list entries": entries, "list entries of replicas": entries * own.get("replicas", 0)}
    )


def _of_service(spec: ServiceSpec) -> dict[str, int]:
    task, container, mode = spec.task, spec.task.container, spec.mode
    replicas = {"replicated": mode.replicas, "replicated-job": mode.max_concurrent}.get(mode.kind, 1)
    replicas = max(replicas, spec.autoscale.max if spec.autoscale else 0, 0)
    attachments = (container.mounts, container.secrets, container.configs, task.networks, spec.depends_on)
    return {
        "services": 1,
        "domains": len(spec.domains),
        "ports": len(spec.endpoint.ports),
        "mounts": len(container.mounts),
        "dependencies": len(spec.depends_on),
        "placement rules": len(task.placement.constraints) + len(task.placement.preferences),
        "replicas": replicas,
        "attachments of replicas": max(replicas, 1) * sum(map(len, attachments)),
    }


def _entries(spec: Spec) -> int:
    """Count the entries of all lists and maps in a spec, including those that later versions add."""
    count, pending = 0, list[Message]([spec])
    for message in pending:  # the list grows during the loop
        for value in filter(None, map(message.__getattribute__, message.__dataclass_fields__)):
            if isinstance(value, Message):
                pending.append(value)
            elif not isinstance(value, (str, bytes, int, float)):
                count += len(value)
                if count <= LIMITS["list entries"]:
                    pending += (entry for entry in value if isinstance(entry, Message))
    return count
