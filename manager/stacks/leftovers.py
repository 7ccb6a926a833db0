"""Finds the services that a deploy no longer defines, and keeps them off their successors' volumes. Does no I/O."""

from collections.abc import Iterable, Sequence
from dataclasses import replace

from manager.core.planner import Transaction
from pyswarm.api import DeployRequest
from pyswarm.errors import Invalid
from pyswarm.identity.workloads import recorded_stack
from pyswarm.objects import Service
from pyswarm.rules.data.mounts import share_data, written_sources
from pyswarm.specs import ServiceSpec


def refuse_shared_volumes(
    leftovers: Iterable[ServiceSpec], created: Sequence[ServiceSpec], advice: str
) -> None:
    """Raise Invalid if a new service would write to a volume beside a leftover, as it would after a rename."""
    for old in leftovers:
        if old.stopped or (old.mode.kind == "replicated" and not old.mode.replicas and not old.autoscale):
            continue
        for new in created:
            if shared := written_sources(old, "volume") & written_sources(new, "volume"):
                raise Invalid(
                    f"service {old.name} is no longer in the stack's files, and would write to volume {min(shared)} "
                    f"together with the new service {new.name}: {advice}"
                )


def warning(spec: ServiceSpec) -> str:
    return f"service {spec.name} is no longer in the stack's files, and keeps running: --prune removes it"


def advise(tx: Transaction, request: DeployRequest) -> dict[str, str]:
    """Return what to do about each leftover, by its id, if it has an address that the deploy needs."""
    defined = {spec.name for spec in request.services}
    return {
        service.id: f"{service.spec.name} is no longer in the stack's files, so deploy with --prune, which removes it"
        for service in tx.view.stack(request.stack).members(Service)
        if service.spec.name not in defined and any(map(recorded_stack, request.services))
    }


def start_after_removed(tx: Transaction, ids: Iterable[str]) -> None:
    """Make these services wait for their stack's removed services that write to the same volumes or directories."""
    removed = [old for old in tx.view.services() if old.pending_delete and recorded_stack(old.spec)]
    for service in filter(None, [tx.view.get(Service, id) for id in ids]):
        replaces = sorted(
            old.id
            for old in removed
            if recorded_stack(old.spec) == recorded_stack(service.spec) and share_data(old.spec, service.spec)
        )
        if replaces:
            tx.put(replace(service, replaces=tuple(replaces)))
