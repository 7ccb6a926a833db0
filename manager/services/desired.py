"""Turns users' requests into changes of the desired state.

Each function runs inside a transaction: it reads the cluster state, validates the request, and stages the changed
objects. Nothing here waits or does I/O, so a whole stack is one transaction: either all of it is valid, or nothing
changes."""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from functools import partial
from itertools import chain

from manager.core.built_in import DEFAULT_NETWORK
from manager.core.free_names import RemovalPending, check_free, is_gone
from manager.core.planner import Transaction
from manager.core.state import View
from manager.domains import handover
from manager.domains.changes import check_domains
from manager.domains.routing.previews import read_routed_specs
from manager.mounts import mounted_volumes, one_offs
from manager.networks.allocator import check_ports
from manager.services.autoscale import carried_status
from manager.services.holds import start_on_command, start_project_service
from manager.services.rollouts.canary import promoted
from manager.tasks.jobs_state import only_retrying
from manager.tasks.retry import retry_failed
from pyswarm.errors import Conflict, Invalid, NotFound
from pyswarm.identity.stack_names import stack_of
from pyswarm.identity.workloads import (
    CAN_BE_RENAMED,
    is_project_service,
    keeps_replica_containers,
)
from pyswarm.images.references import registry_of
from pyswarm.objects import (
    Config,
    JobStatus,
    Maintenance,
    Network,
    Secret,
    Service,
    UpdateStatus,
)
from pyswarm.rules import validate
from pyswarm.rules.databases.dump_setting import describe_kept_dumps, keep_dumps
from pyswarm.rules.domains.exposure import keep_in_rollback, keep_in_service
from pyswarm.rules.domains.private_domains import describe_kept_guards
from pyswarm.rules.services import canary
from pyswarm.rules.stacks.rollback import restored_spec
from pyswarm.specs import (
    JOB_KINDS,
    FileReference,
    NetworkAttachmentSpec,
    ServiceSpec,
    domain_secrets,
)
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason, with_update_reason


def resolved(view: View, spec: ServiceSpec) -> ServiceSpec:
    """Return the spec with the names of networks, secrets and configs replaced by ids. Raises NotFound, listing every
    missing name."""
    missing: list[str] = []
    container = spec.task.container
    secrets = _resolve_files(view, Secret, container.secrets, missing)
    configs = _resolve_files(view, Config, container.configs, missing)
    networks = _resolve_networks(view, spec, missing)
    unknown = (name for name in domain_secrets(spec) if view.by_name(Secret, name) is None)
    missing += [f"secret {name} not found: create it first" for name in unknown]
    if missing:
        raise NotFound(f"service {spec.name}: " + "; ".join(missing))
    container = replace(container, secrets=secrets, configs=configs)
    return replace(spec, task=replace(spec.task, container=container, networks=networks))


def _resolve_files(
    view: View, cls: type[Secret] | type[Config], files: Iterable[FileReference], missing: list[str]
) -> tuple[FileReference, ...]:
    out: list[FileReference] = []
    for file in files:
        found = view.get(cls, file.source_id) if file.source_id else None
        found = found or view.by_name(cls, file.source_name)
        if found is None:
            kind_name = cls.__name__.lower()
            missing.append(f"{kind_name} {file.source_name or file.source_id} not found: create it first")
            continue
        out.append(replace(file, source_id=found.id, source_name=found.spec.name))
    return tuple(out)


def _resolve_networks(view: View, spec: ServiceSpec, missing: list[str]) -> tuple[NetworkAttachmentSpec, ...]:
    wanted = spec.task.networks
    if not wanted and not spec.task.container.network_mode:
        default = view.by_name(Network, DEFAULT_NETWORK)
        return (NetworkAttachmentSpec(target=default.id),) if default is not None else ()
    out: list[NetworkAttachmentSpec] = []
    for attachment in wanted:
        network = view.get(Network, attachment.target) or view.by_name(Network, attachment.target)
        if network is None or network.pending_delete:
            missing.append(f"network {attachment.target} not found")
        elif network.spec.ingress:
            missing.append(
                f"network {network.spec.name} is the ingress network, which services cannot join directly: "
                "publish a port instead"
            )
        elif any(a.target == network.id for a in out):
            missing.append(f"network {network.spec.name} is listed twice")
        else:
            out.append(replace(attachment, target=network.id))
    return tuple(out)


def check_addresses(tx: Transaction, service: Service, leftovers: Mapping[str, str] | None = None) -> None:
    """Raise Conflict if another service has one of this service's published ports or domains.

    A deploy passes the result of `manager.stacks.leftovers.advise` as `leftovers`."""
    check_ports(tx.view, service, leftovers)
    check_domains(tx, service, leftovers or {})


def create_service(tx: Transaction, spec: ServiceSpec, id: str = "") -> Service:
    """Create a service. Raises Conflict if its name or a published port is taken. `id` makes a repeated request
    idempotent."""
    service = new_service(tx, spec, id)
    handover.begin(tx, [service])
    check_addresses(tx, service)
    return service


def new_service(tx: Transaction, spec: ServiceSpec, id: str = "") -> Service:
    """Create a service without checking for conflicts of its published ports. The caller does that check after it has
    staged all services of the request."""
    validate.service(spec)
    check_free(tx.view, Service, spec.name)
    job = JobStatus(iteration=0, last_execution=tx.now) if spec.mode.kind in JOB_KINDS else None
    service = Service(id=id or tx.view.new_id(), spec=resolved(tx.view, spec), job_status=job)
    if preview := tx.view.stack(stack_of(spec)).preview:
        service = replace(service, preview_of=preview.of)
    service = replace(service, maintenance=_find_maintenance(tx, stack_of(spec)))
    tx.put(service)
    mounted_volumes.create_missing(tx, spec)
    return service


def _find_maintenance(tx: Transaction, stack: str) -> Maintenance | None:
    """Return the stack's state for a new service, also if this request has just removed all others."""
    if not stack:
        return None
    earlier = (change.before for change in tx.changes if isinstance(change.before, Service))
    services = chain(tx.view.stack(stack).members(Service), earlier)
    return next((s.maintenance for s in services if not s.pending_delete and stack_of(s) == stack), None)


def update_service(
    tx: Transaction, service: Service, spec: ServiceSpec, *, force: bool = False, commanded: bool = False
) -> Service:
    """Update a service's spec. Raises Conflict if a published port is taken.

    The service gets a new version even if the spec is unchanged, so that the client can see that its update was
    accepted. `commanded` is as in UpdateRequest.
    """
    kept = keep_dumps(service.spec, keep_in_service(service.spec.domains, spec))
    tx.kept_guards += describe_kept_guards({spec.name: service.spec}, [spec], [kept])
    tx.kept_guards += describe_kept_dumps(spec, kept)
    changed = changed_service(tx, service, kept, force=force, commanded=commanded)
    if changed is service:
        changed = replace(service, same_updates=service.same_updates + 1)
        tx.put(changed)
    if changed.spec.domains != service.spec.domains:
        handover.begin(tx, [changed])
    check_addresses(tx, changed)
    return changed


def changed_service(
    tx: Transaction, service: Service, spec: ServiceSpec, *, force: bool = False, commanded: bool = False
) -> Service:
    validate.service(spec, service.spec)
    if service.pending_delete:
        raise RemovalPending(f"service {service.spec.name} is being removed", partial(is_gone, service))
    if spec.name != service.spec.name:
        if not CAN_BE_RENAMED.holds(service.spec):
            raise Invalid(
                f"service {service.spec.name}: services cannot be renamed: create a new service {spec.name}, "
                "and remove the old one"
            )
        check_free(tx.view, Service, spec.name)
    if spec.mode.kind != service.spec.mode.kind:
        raise Invalid(
            f"service {spec.name}: the mode cannot change from {service.spec.mode.kind} to {spec.mode.kind}: "
            "remove the service and create it again"
        )
    spec = with_login(resolved(tx.view, spec), service)
    if force:
        spec = replace(spec, task=replace(spec.task, force_update=service.spec.task.force_update + 1))
    if spec != service.spec:
        changed = _with_new_spec(tx, service, spec)
        if spec.task.container.mounts != service.spec.task.container.mounts:
            mounted_volumes.create_missing(tx, spec)
        if keeps_replica_containers(spec) and not spec.stopped:
            if commanded:
                start_on_command(tx, changed)
            elif service.spec.stopped:
                start_project_service(tx, changed)
        # New ingress ports or a new login replace no task, but can be what a failed one needs to start.
        if (
            spec.endpoint != service.spec.endpoint
            or spec.task.registry_auth != service.spec.task.registry_auth
        ):
            retry_failed(tx, changed)
        return changed
    if service.update_status is None or service.update_status.state != "rollback_completed":
        return service
    # The user now requests the spec that the rollback restored. The previous deploy's failure must not fail this one.
    accepted = replace(service, update_status=None)
    tx.put(accepted)
    return accepted


def _with_new_spec(
    tx: Transaction, service: Service, spec: ServiceSpec, rollback: UpdateStatus | None = None
) -> Service:
    """Replace the service's spec with `spec`, and save the old spec as `previous_spec` for a later rollback.

    The old spec is not saved if its own rolling update never completed. `previous_spec` then remains the last version
    that worked, and takes over this change if a rollback keeps it. So it always shows where a rollback leads.

    If this change is itself a rollback, `rollback` is the update status to set, and the old spec is always saved.
    """
    changed = replace(
        service,
        spec=spec,
        spec_version=service.spec_version + 1,
        update_status=rollback,
        autoscale_status=carried_status(service, spec, tx.now),
        job_status=_next_run(tx, service, spec, rolling_back=rollback is not None),
    )
    if (
        spec.task.container != service.spec.task.container
    ):  # scaling or a restart does not excuse a canary's errors
        changed = replace(changed, canary_requests=0, canary_errors=0)
    # Stopping or starting a project's containers makes no version to roll back to.
    is_same_version = is_project_service(spec) and replace(service.spec, stopped=spec.stopped) == spec
    # Nor does starting a scheduled job by hand.
    as_run = replace(service.spec, task=replace(service.spec.task, force_update=spec.task.force_update))
    is_run_now = spec.cron is not None and rollback is None and as_run == spec
    if not (is_same_version or is_run_now):
        changed = _with_previous_spec(changed, service, rolling_back=rollback is not None)
    tx.put(changed)
    return changed


def _with_previous_spec(changed: Service, service: Service, *, rolling_back: bool) -> Service:
    unfinished = service.update_status is not None and service.update_status.state in ("updating", "paused")
    if rolling_back or not unfinished or service.previous_spec is None:
        return replace(changed, previous_spec=service.spec, previous_spec_version=service.spec_version)
    previous = restored_spec(service.previous_spec, [(service.spec, changed.spec)])
    return replace(changed, previous_spec=previous)


def with_login(spec: ServiceSpec, service: Service | None) -> ServiceSpec:
    """Return the spec with the service's existing registry credentials, unless the spec has its own credentials or uses
    another registry."""
    if service is None or spec.task.registry_auth or not service.spec.task.registry_auth:
        return spec
    if registry_of(spec.task.container.image) != registry_of(service.spec.task.container.image):
        return spec
    return replace(spec, task=replace(spec.task, registry_auth=service.spec.task.registry_auth))


def with_one_off_login(view: View, spec: ServiceSpec) -> ServiceSpec:
    """Return the spec of a one-off job (`stack run`) with the registry credentials of the service that the job is based
    on. The client cannot supply these credentials, because clients cannot read them back from a service.

    The credentials are copied only if the job and the service are in the same stack. Otherwise a user could obtain the
    credentials of a service that the user has no permission to update."""
    return with_login(spec, one_offs.origin_of(view, spec))


def with_previous_login(spec: ServiceSpec, view: View) -> ServiceSpec:
    """Return the spec with the registry credentials that its service had before the last update. See `with_login`."""
    service = view.by_name(Service, spec.name)
    if service is None or service.previous_spec is None:
        return spec
    return with_login(spec, replace(service, spec=service.previous_spec))


def _next_run(
    tx: Transaction, service: Service, spec: ServiceSpec, *, rolling_back: bool
) -> JobStatus | None:
    """Return the `JobStatus` that a job should have once its spec is updated to `spec`, or None if the service is not a
    job.

    An update makes a job without a schedule run again. A cron job runs immediately only if the update is forced. If the
    update changes the cron schedule, times in the new schedule that have already passed are not caught up."""
    job, before, after = service.job_status, service.spec.cron, spec.cron
    if job is None:
        return None
    next_run = replace(
        job, iteration=job.iteration + 1, last_execution=tx.now, scheduled_since=0.0, missed=None
    )
    if after is None:
        return next_run if before is None else replace(job, paused_at=0.0, rehearsed_since=0.0)
    if spec.task.force_update > service.spec.task.force_update and not rolling_back:
        if after.concurrency == "forbid" and not only_retrying(tx.view.tasks_of_service(service.id)):
            raise Conflict(
                f"service {spec.name}: the job is still running and its concurrency is `forbid`: try again when "
                "the run has finished"
            )
        return next_run
    if (
        before is None
        or service.spec.stopped
        or (before.schedule, before.time_zone) != (after.schedule, after.time_zone)
    ):
        return replace(job, scheduled_since=tx.now)
    return job


def promote_service(tx: Transaction, service: Service) -> Service:
    """Promote the service's canary, so that the update continues with all tasks. Raises Invalid if the update is not in
    its canary phase."""
    if canary.current(service) is None:
        raise Invalid(
            f"service {service.spec.name} has no canary to promote: no update of it is in the canary phase"
        )
    changed = promoted(service, tx.now)
    tx.put(changed)
    return changed


def rollback_service(tx: Transaction, service: Service) -> Service:
    """Roll a service back by swapping its current and previous specs. Raises NotFound if the previous spec uses a
    removed object, and Conflict if one of its published ports is now taken."""
    if service.previous_spec is None:
        raise Invalid(f"service {service.spec.name} has no previous version to roll back to")
    update = UpdateStatus(state="rollback_started", started_at=tx.now)
    update = with_update_reason(update, reason(Code.ROLLBACK_REQUESTED), None, tx.now)
    update = replace(update, rollback_reason=update.reason)
    running, wanted = read_routed_specs(tx.view), [service.previous_spec]
    kept = keep_in_rollback(running, wanted)
    tx.kept_guards += describe_kept_guards(running, wanted, kept)
    spec = keep_dumps(service.spec, kept[0])
    tx.kept_guards += describe_kept_dumps(kept[0], spec)
    changed = _with_new_spec(tx, service, resolved(tx.view, spec), update)
    mounted_volumes.create_missing(tx, changed.spec)
    check_addresses(tx, changed)
    return changed
