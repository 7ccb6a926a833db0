"""Applies a preview's current settings to its routes, and a successor's guards to an outgoing route. No spec holds
the result, so no branch can change it. Does no I/O."""

from __future__ import annotations

from dataclasses import replace

from manager.state import View
from pyswarm.objects import PreviewSettings, Secret, Service
from pyswarm.rules.exposure import Specs, add_guards
from pyswarm.specs import Route
from pyswarm.stack_names import stack_of

_ROBOTS = "X-Robots-Tag"


def read_routed_specs(view: View) -> Specs:
    """Return the specs of the services with domains, by name."""
    return {s.spec.name: s.spec for s in view.services_with_domains() if not s.pending_delete}


def served_route(view: View, service: Service, route: Route) -> Route:
    """Return the route as the proxies serve it."""
    if any(outgoing.address == route.address for outgoing in service.outgoing_routes):
        # Added protection does not wait until the successor is ready.
        for successor in view.services_at_address(route.address):
            for incoming in (r for r in successor.spec.domains if r.address == route.address):
                route = add_guards(route, incoming)
    preview = view.stack(stack_of(service)).preview if service.preview_of else None
    return route if preview is None else apply_settings(view, preview.settings, route)


def apply_settings(view: View, settings: PreviewSettings, route: Route) -> Route:
    secret = passwords(view, settings)
    headers = {name: value for name, value in route.response_headers.items() if name.title() != _ROBOTS}
    if settings.sign_in:
        route = replace(route, open_paths=()).with_sign_in(settings.sign_in)
    return replace(
        route,
        response_headers={**headers, _ROBOTS: "noindex, nofollow"},
        # The name of a missing secret admits nobody.
        basic_auth=secret.spec.name if secret else settings.basic_auth or route.basic_auth,
        allow=settings.allow or route.allow,
    )


def passwords(view: View, settings: PreviewSettings) -> Secret | None:
    """Return the newest version of the settings' `basic_auth` secret."""
    return max(
        view.versions(Secret, settings.basic_auth), key=lambda each: each.meta.created_at, default=None
    )
