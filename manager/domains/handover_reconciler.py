"""Ends the moves of domains that `manager.domains.handover` starts. Does no I/O."""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import replace
from urllib.parse import urlsplit

from manager.core.state import Changed, Key, Plan, View
from manager.domains.routing.reachability import Reach, Reachability
from pyswarm.objects import ProxyReport, Service
from pyswarm.rules.domains.exposure import match_routes
from pyswarm.rules.services.convergence.progress import monitor
from pyswarm.rules.tasks.states import running_since, wanted
from pyswarm.rules.tasks.up_to_date import up_to_date
from pyswarm.specs import Route

_KEY: Key = ("handover", "")
PERIOD = 1.0
"""Seconds between checks during a move. The proxies' reports are not stored, so they wake no reconciler."""


class HandoverReconciler:
    """Releases an outgoing route when its new service is ready, or restores it if that service has given it up."""

    def __init__(self, reports: Mapping[str, ProxyReport]) -> None:
        self._reports = reports

    def keys(self, change: Changed, view: View) -> Iterable[Key]:
        return self.everything(view) if isinstance(change.obj, Service) else ()

    def everything(self, view: View) -> Iterable[Key]:
        return (_KEY,) if view.services_handing_over() else ()

    def plan(self, view: View, keys: Collection[Key], now: float) -> Plan:
        plan, reachability = Plan(), Reachability(view, self._reports)
        owners = _owners(view)

        def can_release(old: Service, route: Route) -> bool:
            new, new_route = owners[route.address]
            if new.id != old.id and new_route.redirect:  # a redirect is as ready as its destination
                url = urlsplit(new_route.redirect)
                for target in match_routes(
                    (r for _, r in owners.values()), url.hostname or "", f"{url.path}/"
                ):
                    new, new_route = owners[target.address]
            if new.id == old.id or new_route.redirect:
                return True
            return _ready(view, new, reachability.of(new, new_route), reachability.of(old, route), now)

        for old in view.services_handing_over():
            abandoned = tuple(route for route in old.outgoing_routes if route.address not in owners)
            waiting = tuple(r for r in old.outgoing_routes if r.address in owners and not can_release(old, r))
            if waiting:
                plan.wake_at(_KEY, now + PERIOD)
            if waiting != old.outgoing_routes:
                plan.put(_advanced(old, waiting, abandoned))
        return plan


def _owners(view: View) -> dict[str, tuple[Service, Route]]:
    """Return who declares each address. If an automatic rollback has left it in two specs, the move's target wins."""
    owners: dict[str, tuple[Service, Route]] = {}
    for service in view.services_with_domains():
        outgoing = {route.address for route in service.outgoing_routes}
        for route in () if service.pending_delete else service.spec.domains:
            if route.address not in outgoing or route.address not in owners:
                owners[route.address] = service, route
    return owners


def _ready(view: View, service: Service, reach: Reach, previous: Reach, now: float) -> bool:
    """Return whether the service can take a route over: its tasks have outlasted their monitor period, and no node
    would lose the site. One task is enough if the previous service has none."""
    if not reach.tasks or not reach.reached_by >= previous.reached_by:
        return False
    return not previous.tasks or all(
        task.id in reach.tasks and up_to_date(service, task) and now >= running_since(task) + monitor(service)
        for task in filter(wanted, view.tasks_of_service(service.id))
    )


def _advanced(old: Service, waiting: tuple[Route, ...], abandoned: tuple[Route, ...]) -> Service:
    returning = [route for route in abandoned if route.address not in old.split_addresses]
    old = replace(old, split_addresses=tuple(r.address for r in waiting if r.address in old.split_addresses))
    spec = replace(old.spec, domains=(*old.spec.domains, *returning))
    retiring = old.retiring and not spec.domains
    return replace(
        old, spec=spec, outgoing_routes=waiting, retiring=retiring, pending_delete=retiring and not waiting
    )
