"""Applies a preview's current settings to its routes. No spec holds the result, so no branch can change it.
Does no I/O."""

from __future__ import annotations

from dataclasses import replace

from manager.state import View
from pyswarm.objects import PreviewSettings, Secret, Service
from pyswarm.specs import Route
from pyswarm.stack_names import stack_of

_ROBOTS = "X-Robots-Tag"


def served_route(view: View, service: Service, route: Route) -> Route:
    """Return the route as the proxies serve it."""
    preview = view.stack(stack_of(service)).preview if service.preview_of else None
    if preview is None:
        return route
    settings, secret = preview.settings, passwords(view, preview.settings)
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
