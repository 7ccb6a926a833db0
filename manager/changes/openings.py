"""Finds what a transaction opens to strangers, whoever wrote it. See `pyswarm.rules.exposure`."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from manager.planner import Transaction
from manager.routing.previews import guard_preview
from pyswarm.api import DeployResponse
from pyswarm.objects import Object, PreviewSettings, Reason, Service, StackPreviews
from pyswarm.risks.private_domains import describe_openings
from pyswarm.rules.exposure import Specs
from pyswarm.specs import Route, ServiceSpec
from pyswarm.stack_names import stack_of


def find_staged(tx: Transaction) -> list[Reason]:
    changed = [
        change.obj
        for change in tx.changes
        if isinstance(change.obj, StackPreviews) or any(s and s.routes for s in change.of(Service))
    ]
    if not changed:
        return []
    after = [*tx.view.services_with_domains(), *tx.view.all(StackPreviews)]
    openings = describe_openings(
        _read_specs(tx, map(tx.original, (*after, *changed))), _read_specs(tx, after)
    )
    for record in tx.view.all(StackPreviews):
        if record.active:
            continue  # its previews were compared above; otherwise the settings stand for those to come
        earlier = tx.original(record)
        if isinstance(earlier, StackPreviews) and earlier.settings and (settings := record.settings):
            openings += describe_openings(
                as_specs(earlier.settings, settings.domain), as_specs(settings, settings.domain)
            )
    return openings


def as_specs(settings: PreviewSettings, domain: str) -> Specs:
    """Return a service that stands for all previews below `domain`, with the guards of these settings."""
    route = Route(host=f"*.{domain}", tls=settings.tls, allow=settings.allow, basic_auth=settings.basic_auth)
    return {"": ServiceSpec(domains=(route.with_sign_in(settings.sign_in),))}


def add_staged(tx: Transaction, response: DeployResponse) -> DeployResponse:
    openings = tuple(find_staged(tx))
    texts = (opening.text for opening in openings if opening.text not in response.warnings)
    return replace(response, openings=openings, warnings=(*response.warnings, *texts))


def _read_specs(tx: Transaction, objects: Iterable[Object | None]) -> Specs:
    """Return the specs of the services, with the guards that they have as previews."""
    objects = list(objects)
    previews = {p.stack: p for obj in objects if isinstance(obj, StackPreviews) for p in obj.previews}
    written = {
        obj.spec.name: obj.spec for obj in objects if isinstance(obj, Service) and not obj.pending_delete
    }
    specs = dict(written)
    for name, spec in written.items():
        if preview := previews.get(stack_of(spec)):
            routes = (guard_preview(tx.view, preview, written, name, route) for route in spec.domains)
            specs[name] = replace(spec, domains=tuple(routes))
    return specs
