"""List domains with their certificates and traffic, add, edit and remove them, and renew a certificate."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace

from aiohttp import web

from pyswarm import specs
from pyswarm.api import Domain
from pyswarm.errors import Conflict, Invalid, NotFound
from pyswarm.objects import Service
from pyswarm.rules.domains import descriptions as described
from pyswarm.rules.domains import dns_status
from pyswarm.rules.domains.syntax import UI_SERVICE_ID, split_address
from pyswarm.rules.tasks.constraints import node_matches
from pyswarm.rules.tasks.readiness import FIRST_RANDOM_PORT, describe_ports, find_open_ports
from pyswarm.rules.tasks.route_ports import first_http, image_port, published_port
from web.forms import Form
from web.request import Call, Route, json_response
from web.views import dismissal
lazy from deployer.outside_changes import change_domains, fetch_exposed_port


async def domains(call: Call) -> web.StreamResponse:
    now, selector = call.clock.now(), (await call.client.cluster()).spec.ingress_node_selector
    nodes = (node for node in await call.client.nodes() if node_matches(selector, node))
    addresses = sorted(
        {address for node in nodes for address in node.external_addrs or [node.status.addr] if address}
    )
    return json_response([_domain(domain, addresses, now) for domain in await call.client.domains()])


def _domain(domain: Domain, node_addresses: Sequence[str], now: float) -> Mapping[str, object]:
    copied_fields = (
        "host",
        "address",
        "url",
        "service",
        "state",
        "tls",
        "tasks",
        "requests",
        "errors",
        "latency",
        "sign_in",
        "is_redirect",
    )
    return {name: getattr(domain, name) for name in copied_fields} | {
        "web_ui": domain.service_id == UI_SERVICE_ID,
        "certificate": described.certificate(domain),
        "expires": described.expiry(domain, now),
        "dns_state": dns_status.domain_state(domain),
        "dns_addresses": domain.dns_addresses,
        "dns_records": dns_status.by_type(domain.dns_addresses if domain.dns_zone else node_addresses),
        "needs_attention": described.needs_attention(domain),
        "problem": described.problem(domain),
        "remedy": described.remedy(domain, now),
        "fingerprint": dismissal.serialize(dismissal.for_domain(domain)),
    }


async def _change(
    call: Call, service: Service, change: Callable[[Sequence[specs.Route]], Sequence[specs.Route]]
) -> None:
    await change_domains(call.client, service, change)


async def _choose_port(call: Call, service: Service) -> int:
    """Return the port for a form without one: the one that a Compose file would get, unless the service listens
    elsewhere. Raises Invalid if that leaves a choice."""
    exposed = await fetch_exposed_port(call.client, service.spec)
    seen = find_open_ports(service.spec, await call.client.tasks([("service", service.id)]))
    if seen is None or not seen.ports:
        return exposed
    if (exposed or published_port(service.spec) or image_port(seen.task)) in seen.ports:
        return exposed
    candidates = [port for port in seen.ports if port < FIRST_RANDOM_PORT and first_http([port])]
    if len(candidates) != 1:
        raise Invalid(
            f"service {service.spec.name} listens on {describe_ports(seen.ports)}: enter the one for this domain"
        )
    return candidates[0]


async def _read_route(call: Call, form: Form, service: Service, old: specs.Route) -> specs.Route:
    """Return `old` with the form's address, port and sign-in. Its other options are kept."""
    host, path = split_address(form.text("address").strip().removeprefix("https://"))
    port = int(form.number("port")) or await _choose_port(call, service)
    route = replace(old, host=host, path=path, port=port)
    if any(other.address == route.address for other in service.spec.domains if other != old):
        raise Conflict(f"service {service.spec.name} already has the domain {route.address}")
    if form.flag("sign_in"):
        return route.with_sign_in(old.sign_in or [specs.EVERYONE])
    if old.sign_in and "sign_in" in form.fields:
        return replace(route.without_guard(), sign_in=(), open_paths=(), ended=("sign_in",))
    return route


async def add(call: Call) -> web.StreamResponse:
    form, service = Form(await call.body()), await call.get_object(Service)
    route = await _read_route(call, form, service, specs.Route(host=""))
    await _change(call, service, lambda routes: (*routes, route))
    return json_response({"url": route.url})


def _find_route(service: Service, address: str) -> specs.Route:
    if route := next((route for route in service.spec.domains if route.address == address), None):
        return route
    raise NotFound(f"service {service.spec.name} has no domain {address}")


def _follow_rename(route: specs.Route, old: specs.Route, new: specs.Route) -> specs.Route:
    """Return the route, with the new address as its target if it redirects to the old one."""
    scheme, _, target = route.redirect.partition("://")
    if not f"{target}/".startswith(f"{old.address}/"):
        return route
    return replace(route, redirect=f"{scheme}://{new.address}{target.removeprefix(old.address)}")


async def edit(call: Call) -> web.StreamResponse:
    form, service = Form(await call.body()), await call.get_object(Service)
    old = _find_route(service, call.text("address"))
    new = await _read_route(call, form, service, old)

    def change(routes: Sequence[specs.Route]) -> list[specs.Route]:
        if old not in routes:  # writing `new` would undo that change, which may have added a guard
            raise Conflict(f"domain {old.address} was changed in the meantime: edit it again")
        return [new if route == old else _follow_rename(route, old, new) for route in routes]

    await _change(call, service, change)
    return json_response({"url": new.url})


async def remove(call: Call) -> web.StreamResponse:
    service = await call.get_object(Service)
    address = _find_route(service, call.text("address")).address
    await _change(call, service, lambda routes: [each for each in routes if each.address != address])
    return json_response({})


async def renew(call: Call) -> web.StreamResponse:
    await call.client.renew_certificate(call.part("host"))
    return json_response({})


ROUTES = (
    Route("GET", "/api/domains", domains),
    Route("POST", "/api/services/{id}/domains", add, needs="operator"),
    Route("PUT", "/api/services/{id}/domains", edit, needs="operator"),
    Route("DELETE", "/api/services/{id}/domains", remove, needs="operator"),
    Route("POST", "/api/domains/{host}/renew", renew, needs="operator"),
)
