"""Limits how much of the cluster's state operators can make the managers keep. Does no I/O.

One measure covers labels, variables, and the numbers of objects and replicas: the encoded size of a stack's objects and
of the tasks that its services may have. Objects outside stacks count as one stack."""

from collections import Counter
from collections.abc import Iterable

from manager.core.state import Changed, View
from pyswarm.errors import Invalid
from pyswarm.identity.mentions import display_name
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import (
    KINDS,
    Certificate,
    Cluster,
    DefinitionFile,
    DnsName,
    Node,
    Object,
    RestorePoint,
    Service,
    StackDefinition,
    StackOrder,
    StackRevision,
    StoredBundle,
    Task,
    kind_of,
)

OBJECT_BYTES = 2 << 20
STACK_BYTES = 256 << 20
CLUSTER_BYTES = 1 << 30
"""With the file store, this stays well below etcd's quota."""
OVERHEAD = 2 << 10
"""The bytes that each object and each task counts beyond its encoded size."""

_UNCOUNTED = (Cluster, Node, Task, StoredBundle)
"""Tasks count with their service, and bundles have `manager.bundles.shares`."""
_RECORDS = (StackRevision, StackOrder, RestorePoint, StackDefinition, DefinitionFile)
"""These count, but are never refused: scaling down writes them too."""


def check(view: View, changes: Iterable[Changed]) -> None:
    """Raise Invalid if the changes, which `view` includes, grow an object, a stack or the cluster past its limit.
    Whatever is over a limit can still shrink."""
    nodes = sum(1 for _ in view.nodes())
    growth = Counter[str]()
    for changed in changes:
        before, after = changed.before, changed.after
        if isinstance(changed.obj, _UNCOUNTED + _RECORDS):
            continue
        if before is not None:
            growth[stack_of(before)] -= _cost(view, before, nodes)
        if after is None:
            continue
        growth[stack_of(after)] += _cost(view, after, nodes)
        if view.size(after) > OBJECT_BYTES and (before is None or view.size(after) > view.size(before)):
            raise Invalid(
                f"{kind_of(after)} {display_name(after)[:100]} is larger than {OBJECT_BYTES >> 20} MiB: move large "
                "labels and values into configs or images"
            )
    if grown := sorted(+growth):
        _check_totals(view, grown, nodes)


def _check_totals(view: View, grown: Iterable[str], nodes: int) -> None:
    totals = Counter[str]()
    for kind in KINDS.values():
        for obj in view.all(kind) if kind not in _UNCOUNTED else ():
            totals[_payer(view, obj)] += _cost(view, obj, nodes)
    remedy = "MiB of the cluster's state: use fewer replicas, or fewer or smaller objects"
    for stack in grown:
        if totals[stack] > STACK_BYTES:
            owner = f"stack {stack[:100]}" if stack else "the objects outside stacks"
            raise Invalid(f"{owner} would take more than {STACK_BYTES >> 20} {remedy}")
    if totals.total() > CLUSTER_BYTES:
        raise Invalid(f"all stacks together would take more than {CLUSTER_BYTES >> 20} {remedy}")


def _payer(view: View, obj: Object) -> str:
    """Return the stack that an object counts towards. Certificates and DNS names count with their domains."""
    if isinstance(obj, Certificate):
        return next(map(stack_of, view.services_at_host(obj.id)), "")
    return obj.stack if isinstance(obj, DnsName) else stack_of(obj)


def _cost(view: View, obj: Object, nodes: int) -> int:
    """Return the bytes that an object counts. Each replica keeps a copy of its spec in every task of its history."""
    size = view.size(obj)
    if not isinstance(obj, Service):
        return OVERHEAD + size
    copies = max(view.settings.task_history_limit, 1)
    return (1 + _most_replicas(obj, nodes)) * (OVERHEAD + copies * size)


def _most_replicas(service: Service, nodes: int) -> int:
    mode, autoscale = service.spec.mode, service.spec.autoscale
    match mode.kind:
        case "replicated":
            return autoscale.max if autoscale is not None else mode.replicas
        case "replicated-job":
            return max(mode.total_completions, mode.max_concurrent)
        case "global" | "global-job":
            return nodes
