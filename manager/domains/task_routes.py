"""Renews `Task.routes` when a service's routes change and its tasks stay. Does no I/O."""

from collections.abc import Collection, Iterable
from dataclasses import replace

from manager.core.state import Changed, Key, Plan, View
from pyswarm.objects import Service, TaskState
from pyswarm.rules.tasks.route_ports import resolve_routes
from pyswarm.rules.tasks.up_to_date import up_to_date


class TaskRoutesReconciler:
    def keys(self, change: Changed, view: View) -> Iterable[Key]:
        return (
            [("task_routes", change.obj.id)] if isinstance(change.obj, Service) and change.obj.routes else []
        )

    def everything(self, view: View) -> Iterable[Key]:
        return [("task_routes", service.id) for service in view.services_with_domains()]

    def plan(self, view: View, keys: Collection[Key], now: float) -> Plan:
        plan = Plan()
        for service in filter(None, (view.get(Service, id) for _, id in keys)):
            routes = resolve_routes(service.routed_spec)
            for task in view.tasks_of_service(service.id):
                if (
                    task.status.state <= TaskState.RUNNING
                    and task.routes != routes
                    and up_to_date(service, task)
                ):
                    plan.puts.append(replace(task, routes=routes))
        return plan
