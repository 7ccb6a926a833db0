"""Runs the `pre_deploy` commands that are due because a stack's data was replaced. Does no I/O.

They run one at a time, dependencies first. If one fails or is removed, it and the later ones stay due for the next
deploy. A failed job stays until then, for its output. Copied data then gets its `scrubs`."""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace

from manager.core.state import Changed, Key, Plan, View
from manager.data.replacements.refreshes import DATABASE_WAIT
from manager.releases import pre_deploy, scrubs
from manager.releases.outcome import health
from manager.tasks.unscrubbed import find_hold, is_database_server
from pyswarm.identity.stack_names import stack_of
from pyswarm.identity.workloads import ONE_OFF, workload_of
from pyswarm.objects import Service, Volume
from pyswarm.rules.data.mounts import database_sources
from pyswarm.rules.tasks.states import is_job, live, running
from pyswarm.rules.volumes.volume_state import is_committed

CHECK_PERIOD = 0.5


class DueCommands:
    """The reconciler that runs due commands, and clears `Service.held_until`."""

    def keys(self, change: Changed, view: View) -> Iterable[Key]:
        has_scrub = any(volume and volume.scrub for volume in change.of(Volume))
        return [("stack", stack_of(change.obj))] if has_scrub or isinstance(change.obj, Service) else ()

    def everything(self, view: View) -> Iterable[Key]:
        return {("stack", stack_of(service)) for service in view.services()}

    def plan(self, view: View, keys: Collection[Key], now: float) -> Plan:
        plan = Plan()
        for _, stack in keys:
            if stack:
                _advance(view, stack, plan, now)
        return plan


def _advance(view: View, stack: str, plan: Plan, now: float) -> None:
    services = list(view.stack(stack).members(Service))
    due = [service for service in services if service.is_pre_deploy_due and not service.spec.volumes_per_slot]
    begun = {service.pre_deploy_job for service in due if service.pre_deploy_job}
    jobs = [job for job in services if workload_of(job.spec) is ONE_OFF and "-pre-deploy-" in job.spec.name]
    unwanted = {job.spec.name for job in jobs if job.spec.name.endswith("-due")} - begun
    active = unwanted | {job.spec.name for job in jobs if _is_active(view, job)}
    is_deploying = any(revision.state == "pre_deploy" for revision in view.revisions(stack))
    is_scrubbing = any(_is_active(view, job) for job in scrubs.list_jobs(view, stack))
    for job in jobs:
        if not job.spec.name.endswith("-due"):  # the job of a deploy or of a 0.10.0 client waits for its turn
            if bool(job.held_until) != (bool(begun & active) or is_scrubbing):
                plan.put(replace(job, held_until=0.0 if job.held_until else now))
        elif not job.pending_delete:
            # A deploy runs the due commands itself, but half a migration may be worse than none.
            is_overtaken = is_deploying and not any(map(running, view.tasks_of_service(job.id)))
            if job.spec.name in unwanted or is_overtaken:
                plan.put(replace(job, pending_delete=True))
    is_waiting = bool(active) or is_deploying
    has_failed = bool(begun) and not is_waiting
    for service in services:
        if service.held_until and service not in jobs and (has_failed or not service.is_pre_deploy_due):
            plan.put(replace(service, held_until=0.0))
    is_unscrubbed = bool(view.unscrubbed_volumes(stack))
    may_scrub = is_unscrubbed and not (due or is_waiting or _awaits_data(view, stack, services, now))
    scrubs.advance(view, stack, plan, now, may_start=may_scrub)
    if is_unscrubbed:
        plan.wake_at(("stack", stack), now + CHECK_PERIOD)
    if due and not has_failed:
        if is_waiting or is_scrubbing or _awaits_data(view, stack, services, now):
            plan.wake_at(("stack", stack), now + CHECK_PERIOD)
        else:
            _start_first(view, due, services, plan, now)


def _is_active(view: View, job: Service) -> bool:
    """A removed job's record lasts until its task has stopped."""
    tasks = view.tasks_of_service(job.id)
    return job.pending_delete or not tasks or any(map(live, tasks))


def _awaits_data(view: View, stack: str, services: Sequence[Service], now: float) -> bool:
    """An app may be unhealthy until its migration has run, so the commands wait only for the databases."""
    if (view.cluster and view.cluster.restoring) or any(map(is_committed, view.stack(stack).members(Volume))):
        return True
    servers = [s for s in services if database_sources(s) and not (is_job(s) or s.pending_delete)]
    replaced_at = [service.data_replaced_at for service in services]
    if unscrubbed := view.unscrubbed_volumes(stack):
        servers = [s for s in services if is_database_server(view, s) and not find_hold(view, s)]
        replaced_at += [at for volume in unscrubbed for at in volume.replaced_at]
    state = health(view, servers, now)
    awaited = {server.spec.name for server in servers} - state.proven
    if now >= max(replaced_at, default=0.0) + DATABASE_WAIT:
        awaited -= {*state.failing, *state.held}  # the commands may not need them
    return bool(awaited)


def _start_first(
    view: View, due: Sequence[Service], services: Sequence[Service], plan: Plan, now: float
) -> None:
    specs, by_name = [service.spec for service in services], {service.spec.name: service for service in due}
    service = by_name[pre_deploy.in_order(by_name, specs)[0]]
    suffix = f"pre-deploy-{service.id[-6:]}-due"
    spec = pre_deploy.describe_job(view, service.spec, specs, suffix, service.spec.pre_deploy)
    plan.put(pre_deploy.new_job(view, service, spec, now))
    plan.put(replace(service, pre_deploy_job=spec.name))
