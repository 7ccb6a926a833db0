"""`x-pyswarm.pre_deploy`: which commands a deploy must run first, and the jobs that run them. Does no I/O."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from manager.control.desired import new_service
from manager.planner import Transaction
from manager.state import Changed
from pyswarm.objects import Service, StackRevision
from pyswarm.one_off import one_off
from pyswarm.specs import Dependency, ServiceSpec
from pyswarm.status.revisions import recorded_stack


def due(changes: Iterable[Changed], specs: Sequence[ServiceSpec]) -> tuple[str, ...]:
    """Return the services whose command must run before these changes, each after those that it depends on. A command
    runs when its service is new, or when its container or the command itself has changed."""
    names: set[str] = set()
    for before, after in (change.of(Service) for change in changes):
        if after is None or not after.spec.pre_deploy or not recorded_stack(after.spec):
            continue
        if before is None or _release(before.spec) != _release(after.spec):
            names.add(after.spec.name)
    by_name = {spec.name: spec for spec in specs}
    return tuple(sorted(names, key=lambda name: (len(_dependencies(by_name, name)), name)))


def _release(spec: ServiceSpec) -> object:
    return spec.task.container, spec.pre_deploy


def _dependencies(specs: Mapping[str, ServiceSpec], name: str) -> dict[str, Dependency]:
    """Return the direct and indirect dependencies of a service. The nearest dependent decides each one's condition."""
    found: dict[str, Dependency] = {}
    names = [name]
    for dependent in names:
        for dependency in specs[dependent].depends_on if dependent in specs else ():
            if dependency.service not in found:
                found[dependency.service] = dependency
                names.append(dependency.service)
    return found


def start(tx: Transaction, revision: StackRevision, specs: Sequence[ServiceSpec]) -> StackRevision:
    """Create the job for the revision's next command, and return the revision that waits for it.

    A first migration needs its database, so dependencies that do not exist yet are created too, unless they must wait
    for a command themselves."""
    by_name = {spec.name: spec for spec in specs}
    service = by_name[revision.pre_deploy[0]]
    dependencies = _dependencies(by_name, service.name)
    missing = {name for name in dependencies if name in by_name and tx.view.service_named(name) is None}
    held = missing & set(revision.pre_deploy)
    early = sorted(name for name in missing - held if not held & _dependencies(by_name, name).keys())
    started = tuple(new_service(tx, by_name[name]).id for name in early)
    awaited = (each for each in dependencies.values() if tx.view.service_named(each.service) is not None)
    job = one_off(service, f"pre-deploy-{revision.number}-{len(revision.pre_deploy)}", service.pre_deploy)
    job = replace(job, depends_on=tuple(replace(each, restart=False) for each in awaited))
    return replace(revision, job=new_service(tx, job).id, started_early=(*revision.started_early, *started))


def remove(tx: Transaction, ids: Iterable[str]) -> None:
    """Remove the services that were created for a command."""
    for service in filter(None, [tx.view.get(Service, id) for id in ids]):
        tx.put(replace(service, pending_delete=True))
