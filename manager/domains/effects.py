"""Describes what a change does to domains and their certificates."""

from collections.abc import Iterator

from manager.core.effects import Draft, quote_name
from manager.core.staged import Staged, list_removed_services
from pyswarm.identity.mentions import about
from pyswarm.objects import Certificate, Service
from pyswarm.rules.tasks.states import live
from pyswarm.rules.tasks.up_to_date import Matcher
from pyswarm.status.phrases import phrase


def describe_removed_routes(staged: Staged) -> Iterator[Draft]:
    for service in list_removed_services(staged):
        for route in service.spec.domains:
            yield Draft("goes", about(f"Domain `{route.address}`", service))
    for before, service in staged.updated(Service):
        removed = {route.address for route in before.spec.domains} - {
            route.address for route in service.spec.domains
        }
        for address in sorted(removed):
            text = f"Domain `{address}`: `{service.spec.name}` no longer gets its requests"
            yield Draft("goes", about(text, service))
        tasks = list(filter(live, staged.view.tasks_of_service(service.id)))
        if removed and tasks and all(map(Matcher(staged.view, service).clean, tasks)):
            yield Draft("stays", phrase("Service {}, which keeps running", quote_name(service)))


def describe_renewals(staged: Staged) -> Iterator[Draft]:
    for _, certificate in staged.updated(Certificate):
        yield Draft(
            "changes",
            f"A new certificate for `{certificate.id}` is ordered now. Certificates are renewed automatically, and "
            "certificate authorities limit the rate of orders, so do this only after you have fixed a failure's cause",
        )
