"""Decides which `x-pyswarm.pre_deploy` commands must run before a deploy, and creates the jobs that run them. Does no
I/O."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from manager.core.planner import Transaction
from manager.core.state import Changed, View
from manager.mounts import one_offs
from manager.releases.views import RevisionProgress, updated
from manager.services.desired import new_service, update_service
from manager.stacks import leftovers
from manager.tasks import depends
from pyswarm.api import DeployAction, DeployResponse
from pyswarm.identity.one_off import ONE_OFF_LABEL, one_off
from pyswarm.identity.workloads import recorded_stack
from pyswarm.objects import JobStatus, Service, StackRevision
from pyswarm.specs import Dependency, ServiceSpec


def due(
    changes: Iterable[Changed], specs: Sequence[ServiceSpec], view: View, deployed: Iterable[ServiceSpec]
) -> tuple[str, ...]:
    """Return the names of the services whose `pre_deploy` command must run before these changes are applied, with
    dependencies before their dependents. A command runs when its service is new, or when the service's container
    settings or the command itself have changed. That of a `deployed` service also runs if data was replaced."""
    services = filter(None, (view.service_named(spec.name) for spec in deployed))
    names = {service.spec.name for service in services if service.is_pre_deploy_due}
    for before, after in (change.of(Service) for change in changes):
        if after is None or not after.spec.pre_deploy or not recorded_stack(after.spec):
            continue
        if before is None or _release(before.spec) != _release(after.spec):
            names.add(after.spec.name)
    return in_order(names, specs)


def in_order(names: Iterable[str], specs: Sequence[ServiceSpec]) -> tuple[str, ...]:
    """Return the names with dependencies before their dependents."""
    by_name = {spec.name: spec for spec in specs}
    return tuple(sorted(names, key=lambda name: (len(_dependencies(by_name, name)), name)))


def with_due_actions(view: View, response: DeployResponse) -> DeployResponse:
    """Mark the deployed services whose command must run again, because data was replaced."""

    def marked(action: DeployAction) -> DeployAction:
        service = view.get(Service, action.id)
        if service is None or not service.is_pre_deploy_due or action.action != "unchanged":
            return action
        return replace(action, action="update", migrates=True)

    return replace(response, actions=tuple(map(marked, response.actions)))


def note_success(tx: Transaction, revision: StackRevision) -> None:
    """Record that the revision's present command has run on the data that was there when the revision began."""
    service = tx.view.service_named(RevisionProgress.of(revision).commands[0])
    if service is not None and 0 < service.data_replaced_at <= revision.meta.created_at:
        tx.put(replace(service, data_replaced_at=0.0, pre_deploy_job=""))


def _release(spec: ServiceSpec) -> object:
    return spec.task.container, spec.pre_deploy


def _dependencies(specs: Mapping[str, ServiceSpec], name: str) -> dict[str, Dependency]:
    """Return the direct and indirect `depends_on` entries of the service `name`, by dependency name. If a dependency is
    listed several times, the entry closest to this service in the dependency graph is used."""
    found: dict[str, Dependency] = {}
    names = [name]
    for dependent in names:
        for dependency in specs[dependent].depends_on if dependent in specs else ():
            if dependency.service not in found:
                found[dependency.service] = dependency
                names.append(dependency.service)
    return found


def dependencies_of(names: Iterable[str], specs: Sequence[ServiceSpec]) -> set[str]:
    """Return the services that must run for these services' commands."""
    by_name = {spec.name: spec for spec in specs}
    return {dependency for name in names for dependency in _dependencies(by_name, name)}


def start(tx: Transaction, revision: StackRevision, specs: Sequence[ServiceSpec]) -> StackRevision:
    """Create the job that runs the revision's next `pre_deploy` command, and return the revision with that job
    recorded.

    The command belongs to a service whose dependencies may not exist yet. On a first deploy, for example, a migration
    has no database. Missing dependencies are therefore created too, and stopped ones are started in their present
    version, unless they must wait for another `pre_deploy` command."""
    by_name = {spec.name: spec for spec in specs}
    progress = RevisionProgress.of(revision)
    service = by_name[progress.commands[0]]
    dependencies = _dependencies(by_name, service.name)
    existing = {name: tx.view.service_named(name) for name in dependencies if name in by_name}
    missing = {
        name
        for name, old in existing.items()
        if old is None or (old.spec.stopped and not by_name[name].stopped)
    }
    held = missing.intersection(progress.commands)
    early = sorted(name for name in missing - held if not held & _dependencies(by_name, name).keys())
    for stopped in filter(None, map(existing.get, early)):
        update_service(tx, stopped, replace(stopped.spec, stopped=False))
    started = tuple(new_service(tx, by_name[name]).id for name in early if existing[name] is None)
    leftovers.start_after_removed(tx, started)
    suffix = f"pre-deploy-{revision.number}-{len(progress.commands)}"
    job = describe_job(tx.view, service, specs, suffix, service.pre_deploy)
    job = replace(job, depends_on=tuple(dep for dep in job.depends_on if not _is_failed_step(tx.view, dep)))
    absent = [name for name in by_name if name != service.name and tx.view.service_named(name) is None]
    # The command of a cancelled or failed deploy may still be stopping, and must not work beside this one.
    removed = (old for old in tx.view.services() if old.pending_delete)
    earlier = sorted(old.id for old in removed if old.spec.labels.get(ONE_OFF_LABEL) == service.name)
    created = new_service(tx, job)
    if earlier:
        tx.put(replace(created, replaces=tuple(earlier)))
    return updated(revision, progress.command_started(created.id, started, absent))


def _is_failed_step(view: View, dependency: Dependency) -> bool:
    """Such a step gets its mended version only after the commands, so they must not wait for it."""
    step = view.service_named(dependency.service)
    if step is None or dependency.condition != "service_completed_successfully":
        return False
    return depends.failed(view, step, dependency)


def describe_job(
    view: View, service: ServiceSpec, specs: Sequence[ServiceSpec], suffix: str, command: Sequence[str]
) -> ServiceSpec:
    """Return the job for a command of the service. It waits for those of its dependencies that exist."""
    dependencies = _dependencies({spec.name: spec for spec in specs}, service.name).values()
    awaited = tuple(replace(each, restart=False) for each in dependencies if view.service_named(each.service))
    job = replace(one_off(service, suffix, command), depends_on=awaited)
    # The command gets the volumes that the new version will get, also those that have outlasted `stack rm`.
    current = view.service_named(service.name) or Service(id="")
    return one_offs.with_hand_over(
        service, one_offs.with_volumes_of(view, replace(current, spec=service), job)
    )


def new_job(view: View, service: Service, spec: ServiceSpec, now: float) -> Service:
    """Return the record of a job that the leader runs for the service by itself."""
    job = Service(id=view.new_id(), spec=spec, job_status=JobStatus(iteration=0, last_execution=now))
    return replace(
        job, preview_of=service.preview_of, maintenance=service.maintenance, closure=service.closure
    )


def remove(tx: Transaction, ids: Iterable[str]) -> None:
    """Mark these services for removal. They are `pre_deploy` jobs, or dependencies that were created for such a job."""
    for service in filter(None, [tx.view.get(Service, id) for id in ids]):
        tx.put(replace(service, pending_delete=True))
