"""Keeps a service from starting on new data until its `pre_deploy` command has migrated that.

The client that has replaced the data runs the command. If it is gone, or the command fails, the hold ends by itself."""

from collections.abc import Collection, Iterable
from dataclasses import replace

from manager.core.planner import Transaction
from manager.core.state import Changed, Key, Plan, View
from manager.mounts.one_offs import origin_of
from pyswarm.objects import Service
from pyswarm.rules.data.mounts import database_sources
from pyswarm.rules.tasks.states import is_job, live

HOLD = 120.0
"""Seconds within which the command has to begin."""
CHECK_PERIOD = 5.0


def hold_for_migration(tx: Transaction, stack: str) -> None:
    for service in list(tx.view.stack(stack).members(Service)):
        # The commands need the databases.
        if service.spec.pre_deploy and not (is_job(service) or database_sources(service)):
            tx.put(replace(service, data_replaced_at=tx.now, held_until=tx.now + HOLD))


class MigrationHolds:
    """The reconciler that clears `Service.held_until`."""

    def keys(self, change: Changed, view: View) -> Iterable[Key]:
        obj = change.obj
        return [("service", obj.id)] if isinstance(obj, Service) and obj.held_until else ()

    def everything(self, view: View) -> Iterable[Key]:
        return [("service", service.id) for service in view.services() if service.held_until]

    def plan(self, view: View, keys: Collection[Key], now: float) -> Plan:
        plan = Plan()
        for key in keys:
            service = view.get(Service, key[1])
            if service is None or not service.held_until:
                continue
            if service.is_pre_deploy_due and (now < service.held_until or _is_migrating(view, service)):
                plan.wake_at(key, max(service.held_until, now + CHECK_PERIOD))
            else:
                plan.put(replace(service, held_until=0.0))
        return plan


def _is_migrating(view: View, service: Service) -> bool:
    jobs = (job for job in view.services() if job.spec.task.container.args == service.spec.pre_deploy)
    own = (job for job in jobs if (origin := origin_of(view, job.spec)) and origin.id == service.id)
    return any(live(task) for job in own for task in view.tasks_of_service(job.id))
