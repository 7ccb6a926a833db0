"""Decides which bundles are in use, and which ones a service may mount. Does no I/O."""

from collections.abc import Iterable, Sequence
from dataclasses import replace

from manager.core.planner import Transaction
from manager.core.state import View
from manager.data.restore_points.definitions import list_all_revisions
from pyswarm.errors import Invalid
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import (
    ChunkSummary,
    Object,
    Service,
    StackRevision,
    StoredBundle,
    Task,
    alive,
)
from pyswarm.rules.bundles.names import exceeded_limit
from pyswarm.specs import TaskSpec


def mounted_bundles(specs: Iterable[TaskSpec]) -> set[str]:
    return {mount.bundle for spec in specs for mount in spec.container.mounts if mount.bundle}


def bundles_of_node(view: View, node_id: str) -> set[str]:
    """Return the bundles of the node's tasks, and of the replacements for which it runs a preflight check."""
    tasks = view.tasks_of_node(node_id)
    successors = filter(None, (view.get(Task, task.preflight_for) for task in tasks))
    return mounted_bundles(task.spec for task in (*tasks, *successors))


def unused_bundles(view: View, now: float) -> list[StoredBundle]:
    """Return the bundles that no upload, revision, restore point, service, previous spec or live task needs."""
    recorded = {id for revision in list_all_revisions(view) for id in revision.bundles}
    candidates = [b for b in view.all(StoredBundle) if b.id not in recorded and b.reserved_until <= now]
    if not candidates:
        return []
    specs = [spec.task for s in view.services() for spec in (s.spec, s.previous_spec) if spec is not None]
    mounted = mounted_bundles([*specs, *(task.spec for task in view.tasks() if alive(task.status.state))])
    return [bundle for bundle in candidates if bundle.id not in mounted]


def claim_bundles(tx: Transaction) -> None:
    """End the reservations of the bundles that a request starts to use.

    Raises Invalid unless they are fully uploaded, belong to the stack that uses them, and are within the limits."""
    for changed in tuple(tx.changes):
        stack, ids = _references(changed.after)
        if not ids or (stack, ids) == _references(changed.before):
            continue
        bundles = [_uploaded(tx.view, stack, id) for id in sorted(ids)]
        check_limits(stack, [chunk for bundle in bundles for chunk in bundle.chunks])
        for bundle in bundles:
            if bundle.reserved_until:
                tx.put(replace(bundle, reserved_until=0.0))


def check_limits(stack: str, chunks: Sequence[ChunkSummary]) -> None:
    totals = sum(c.entries for c in chunks), sum(c.size for c in chunks), sum(c.stored for c in chunks)
    if limit := exceeded_limit(*totals):
        raise Invalid(f"stack {stack} ships more than {limit}: leave a path out with `--bind PATH=data`")


def _references(obj: Object | None) -> tuple[str, set[str]]:
    if isinstance(obj, Service):
        return stack_of(obj), mounted_bundles([obj.spec.task])
    return (obj.stack, set(obj.bundles)) if isinstance(obj, StackRevision) else ("", set())


def _uploaded(view: View, stack: str, id: str) -> StoredBundle:
    bundle, preview = view.get(StoredBundle, id), view.stack(stack).preview
    owners = (stack, preview.of) if preview and preview.is_copy else (stack,)
    if bundle is None or bundle.stack not in owners or not all(chunk.stored for chunk in bundle.chunks):
        owner = f"stack {stack}" if stack else "a service outside a stack"
        raise Invalid(
            t"{owner} has no bundle {id[:12]}: ship the files with `pyswarm stack deploy` from the project's directory"
        )
    return bundle
