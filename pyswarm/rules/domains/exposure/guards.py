"""Compares and combines the guards of two routes."""

from collections.abc import Callable, Collection, Sequence
from dataclasses import replace
from ipaddress import ip_network
from typing import Literal

from pyswarm.rules.domains.exposure.matching import is_below, list_prefixes, prefix_of
from pyswarm.specs import EVERYONE, Route

Guard = Literal["sign_in", "open_paths", "basic_auth", "allow"]
"""The name of a field of `Route`."""
Covers = Callable[[str, Sequence[str]], bool]
"""Tells whether a guard's list admits all that one entry admits."""


def list_guards(route: Route) -> list[Guard]:
    values: dict[Guard, object] = {
        "sign_in": route.sign_in,
        "basic_auth": route.passwords,
        "allow": route.limits_addresses,
    }
    return [guard for guard, value in values.items() if value]


def needs_login(route: Route, prefix: str) -> bool:
    if route.passwords:  # `open_paths` lifts only `sign_in`
        return True
    return bool(route.sign_in) and not is_below(prefix, route.open_paths)


# ------------------------------------------------------------------------------------------- comparing


def list_lowered(old: Route, new: Route, prefix: str) -> list[Guard]:
    """Return the guards by which `old` refuses a request for `prefix` that `new` admits.

    Addresses and logins are compared separately: neither makes up for the other."""
    lowered: list[Guard] = []
    if _admits_more_addresses(old, new):
        lowered.append("allow")
    if login := _find_lowered_login(old, new, prefix):
        lowered.append(login)
    return lowered


def _admits_more_addresses(old: Route, new: Route) -> bool:
    if not old.limits_addresses:
        return False
    if not new.limits_addresses:
        return True
    return not all(is_within(network, old.allow) for network in new.allow)


def _find_lowered_login(old: Route, new: Route, prefix: str) -> Guard | None:
    if not needs_login(old, prefix):
        return None
    if new.sign_in and not needs_login(new, prefix):
        return "open_paths"
    if old.sign_in:
        # Passwords do not replace `sign_in`, because anyone may know them.
        is_kept = new.sign_in and all(is_admitted(entry, old.sign_in) for entry in new.sign_in)
        return None if is_kept else "sign_in"
    # `old` has only passwords. A route does not say who knows them, so any login replaces them.
    return None if needs_login(new, prefix) else "basic_auth"


def is_within(entry: str, allowed: Sequence[str]) -> bool:
    """Return whether one of the `allowed` networks contains the whole network `entry`."""
    try:
        inner = ip_network(entry, strict=False)
        networks = [ip_network(text, strict=False) for text in allowed]
    except ValueError:
        return True  # validation refuses the change, so it opens nothing
    return any(inner[0] in network and inner[-1] in network for network in networks)


def is_admitted(entry: str, admitted: Sequence[str]) -> bool:
    """Return whether a `sign_in` list admits a user or group. A group's members are not known here."""
    return entry in admitted or EVERYONE in admitted


# ------------------------------------------------------------------------------------------- combining


def intersect(
    first: Sequence[str], second: Sequence[str], covers: Covers, *, exempt: Collection[str] = ()
) -> tuple[str, ...]:
    """Return the entries that both lists admit. The `exempt` entries of `first` stay in any case."""
    from_first = [entry for entry in first if entry in exempt or covers(entry, second)]
    from_second = [entry for entry in second if covers(entry, first) and not covers(entry, from_first)]
    return (*from_first, *from_second)


def narrow_allowed(outer: Route, inner: Route) -> Route:
    """Return `inner` for only the client addresses that both routes admit."""
    if not outer.limits_addresses:
        return inner
    if not inner.limits_addresses:
        return _copy_allowed(inner, outer)
    shared = intersect(outer.allow, inner.allow, is_within)
    return replace(inner, allow=shared, allows_nobody=not shared)


def narrow_sign_in(outer: tuple[str, ...], inner: tuple[str, ...]) -> tuple[str, ...]:
    """Return the entries that both `sign_in` lists admit, or `outer` if there are none."""
    return intersect(outer, inner, is_admitted) or outer


def add_guards(route: Route, model: Route) -> Route:
    """Return the route with each guard of `model` that refuses a request which the route admits."""
    for prefix in list_prefixes(route):
        for guard in list_lowered(model, route, prefix):
            route = copy_guard(route, model, guard, prefix)
    return route


def copy_guard(route: Route, model: Route, guard: Guard, prefix: str) -> Route:
    """Return the route with one guard of `model` in force for `prefix`."""
    if guard == "allow":
        return _copy_allowed(route, model)
    if guard == "open_paths":
        still_open = (path for path in route.open_paths if not prefix.startswith(prefix_of(path)))
        return replace(route, open_paths=tuple(still_open))
    return _copy_login(route, model)


def _copy_allowed(route: Route, model: Route) -> Route:
    return replace(route, allow=model.allow, allows_nobody=model.allows_nobody)


def _copy_login(route: Route, model: Route) -> Route:
    if route.tls == "off":  # the cookie needs HTTPS, and a password must not start to travel in clear
        route = replace(route, tls=model.tls, certificate=model.certificate, key=model.key)
    # The model must not open paths that the route's own login protects. `sign_in` sets `basic_auth` too.
    open_paths = route.open_paths if route.basic_auth else model.open_paths
    return replace(route, sign_in=model.sign_in, basic_auth=model.basic_auth, open_paths=open_paths)


def narrow_route(
    wider: Route, new: Route, before: Collection[Route], after: Collection[Route]
) -> Route | None:
    """Return `wider` for the address of `new` alone, or None if it redirects or a request would lose a guard."""
    if wider.redirect:
        return None

    hosts, addresses = (wider.host, new.host), (wider.address, new.address)
    guarded = [route for route in (*before, *after) if route.host in hosts and list_guards(route)]
    staying = {route.address for route in after if route.host == new.host}
    for route in guarded:
        if (
            is_below(route.path, [new.path])
            and route.address not in addresses
            and route.address not in staying
        ):
            return None  # the narrowed route would get this route's requests, without its guards

    models = [route for route in guarded if route.address in addresses]
    logins = {(route.basic_auth, route.sign_in, route.open_paths) for route in models if route.basic_auth}
    if len(logins) > 1:
        return None  # one login would overwrite the other
    narrowed = replace(wider, host=new.host, path=new.path)
    if new.path != wider.path:  # the service must see the same paths as before
        narrowed = replace(narrowed, strip_prefix=False, wider_prefix=wider.stripped_prefix)
    for model in models:
        narrowed = add_guards(narrow_allowed(model, narrowed), model)
    # The result may be stored in a spec, and no Compose file can declare `allows_nobody`.
    return None if narrowed.allows_nobody else narrowed
