"""List domains with their certificates and traffic, add and remove them, and renew a certificate."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace

from aiohttp import web

from pyswarm import specs
from pyswarm.api import Domain
from pyswarm.diagnosis import dns
from pyswarm.diagnosis import domains as described
from pyswarm.errors import Conflict, NotFound
from pyswarm.objects import Service
from pyswarm.remote.change_risks import check_change
from pyswarm.risks.questions import list_questions
from pyswarm.validation.constraints import node_matches
from pyswarm.validation.domains import UI_SERVICE_ID, split_address
from web import dismissal
from web.forms import Form
from web.request import Call, Route, json_response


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
    )
    return {name: getattr(domain, name) for name in copied_fields} | {
        "web_ui": domain.service_id == UI_SERVICE_ID,
        "certificate": described.certificate(domain),
        "expires": described.expiry(domain, now),
        "dns_state": dns.domain_state(domain),
        "dns_addresses": domain.dns_addresses,
        "dns_records": dns.by_type(domain.dns_addresses if domain.dns_zone else node_addresses),
        "needs_attention": described.needs_attention(domain),
        "problem": described.problem(domain),
        "remedy": described.remedy(domain, now),
        "fingerprint": dismissal.serialize(dismissal.for_domain(domain)),
    }


async def _change(
    call: Call, service: Service, change: Callable[[Sequence[specs.Route]], Sequence[specs.Route]]
) -> list[str]:
    """Change the service's domains, and return the warnings that the user has accepted."""
    from deployer.outside_changes import change_domains

    wanted = replace(service.spec, domains=tuple(change(service.spec.domains)))
    warnings = list_questions(await check_change(call.client, service.spec, wanted))
    call.confirm(warnings)
    await change_domains(call.client, service, change)
    return warnings


async def add(call: Call) -> web.StreamResponse:
    from deployer.outside_changes import fetch_exposed_port

    form, service = Form(await call.body()), await call.get_object(Service)
    host, path = split_address(form.text("address").strip().removeprefix("https://"))
    port = int(form.number("port")) or await fetch_exposed_port(call.client, service.spec)
    route = specs.Route(host=host, path=path, port=port)
    if any(each.address == route.address for each in service.spec.domains):
        raise Conflict(f"service {service.spec.name} already has the domain {route.address}")
    route = route.with_sign_in([specs.EVERYONE] if form.flag("sign_in") else [])
    warnings = await _change(call, service, lambda routes: (*routes, route))
    return json_response({"url": route.url, "warnings": warnings})


async def remove(call: Call) -> web.StreamResponse:
    address, service = call.text("address"), await call.get_object(Service)
    if all(route.address != address for route in service.spec.domains):
        raise NotFound(f"service {service.spec.name} has no domain {address}")
    await _change(call, service, lambda routes: [each for each in routes if each.address != address])
    return json_response({})


async def renew(call: Call) -> web.StreamResponse:
    await call.client.renew_certificate(call.part("host"))
    return json_response({})


ROUTES = (
    Route("GET", "/api/domains", domains),
    Route("POST", "/api/services/{id}/domains", add, needs="operator"),
    Route("DELETE", "/api/services/{id}/domains", remove, needs="operator"),
    Route("POST", "/api/domains/{host}/renew", renew, needs="operator"),
)
