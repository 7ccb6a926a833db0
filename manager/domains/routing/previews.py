"""Applies a preview's settings and a closed stack's guard to its routes, and a successor's guards to an outgoing route.
No spec holds the result, so no branch can change it. Does no I/O."""

from dataclasses import replace

from manager.core.state import View
from pyswarm.identity.stack_names import member_key, member_name, stack_of
from pyswarm.objects import Preview, PreviewSettings, Secret, Service, User
from pyswarm.rules.domains.exposure import (
    Specs,
    add_guards,
    find_openings,
    list_guards,
    narrow_allowed,
    narrow_sign_in,
)
from pyswarm.rules.tasks.closure import guarded_original
from pyswarm.specs import EVERYONE, GROUP_PREFIX, SIGN_IN_GUARD, Route, ServiceSpec

ROLE_PREFIX = "role:"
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
    if preview := view.stack(stack_of(service)).preview if service.preview_of else None:
        related = (*view.stack(preview.of).members(Service), *view.stack(preview.stack).members(Service))
        route = guard_preview(view, preview, {s.spec.name: s.spec for s in related}, service.spec.name, route)
    original = guarded_original(service.closure)
    return _guard_closed(view, original, route) if original and not route.redirect else route


def _guard_closed(view: View, original: str, route: Route) -> Route:
    """Admit only the users who may see the original, and whom the route admits anyway."""

    def is_listed(user: User) -> bool:
        groups = (GROUP_PREFIX + group for group in (user.sso.groups if user.sso else ()))
        entries = (EVERYONE, user.name, *groups)
        return not route.sign_in or not set(route.sign_in).isdisjoint(entries)

    users = view.cluster.users if view.cluster else ()
    names = [u.name for u in users if is_listed(u) and any(g.covers("viewer", original) for g in u.grants)]
    # The first entry matches no user. It keeps the route private if there is none.
    return replace(route, open_paths=()).with_sign_in([f"{ROLE_PREFIX}{original}", *names])


def guard_preview(view: View, preview: Preview, specs: Specs, name: str, route: Route) -> Route:
    """Return a route of the preview's service `name` with all its guards. `specs` include production's."""
    if not preview.settings.is_private and not list_guards(route):
        route = _inherit_guards(preview, specs, name, route)
    return apply_settings(view, preview.settings, route)


def _inherit_guards(preview: Preview, specs: Specs, name: str, route: Route) -> Route:
    """Guard a route that would open what production keeps private: the branch may be older than that guard."""
    routed = {key: spec for key, spec in specs.items() if spec.domains and stack_of(spec) == preview.stack}
    originals = {
        member_name(preview.stack, member_key(preview.of, key)): spec.domains
        for key, spec in specs.items()
        if spec.domains and stack_of(spec) == preview.of
    }
    # A service that production lacks may be one of production's under a new name.
    candidates = [name] if name in originals else [own for own in originals if own not in routed]
    production = ServiceSpec(
        domains=tuple(r for own in sorted(candidates or originals) for r in originals[own])
    )
    for opening in find_openings({name: production}, routed):
        if opening.new.address == route.address:
            # The branch's code would see production's passwords, so a missing secret takes their place.
            missing = opening.old.basic_auth and SIGN_IN_GUARD
            model = narrow_allowed(route, opening.old)
            model = replace(model, basic_auth=missing, tls="auto", certificate="", key="")
            route = add_guards(route, model.with_sign_in(narrow_sign_in(model.sign_in, route.sign_in)))
    return route


def apply_settings(view: View, settings: PreviewSettings, route: Route) -> Route:
    secret = passwords(view, settings)
    headers = {name: value for name, value in route.response_headers.items() if name.title() != _ROBOTS}
    if settings.sign_in:
        route = replace(route, open_paths=()).with_sign_in(narrow_sign_in(settings.sign_in, route.sign_in))
    route = narrow_allowed(Route(host=route.host, allow=settings.allow), route)
    return replace(
        route,
        ended=tuple(sorted({*route.ended, *settings.ended})),
        response_headers={**headers, _ROBOTS: "noindex, nofollow"},
        # The name of a missing secret admits nobody.
        basic_auth=secret.spec.name if secret else settings.basic_auth or route.basic_auth,
    )


def passwords(view: View, settings: PreviewSettings) -> Secret | None:
    """Return the newest version of the settings' `basic_auth` secret, which is the last one deployed."""
    return max(
        view.versions(Secret, settings.basic_auth), key=lambda each: each.meta.created_at, default=None
    )
