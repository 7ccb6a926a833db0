"""List domains with their certificates and traffic, and renew a certificate."""

from __future__ import annotations

from collections.abc import Mapping

from aiohttp import web

from pyswarm.api import Domain
from pyswarm.diagnosis import dns
from pyswarm.diagnosis import domains as described
from pyswarm.validation.domains import UI_SERVICE_ID
from web import dismissal
from web.request import Call, Route, json_response


async def domains(call: Call) -> web.StreamResponse:
    now = call.clock.now()
    return json_response([_domain(domain, now) for domain in await call.client.domains()])


def _domain(domain: Domain, now: float) -> Mapping[str, object]:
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
    )
    return {name: getattr(domain, name) for name in copied_fields} | {
        "web_ui": domain.service_id == UI_SERVICE_ID,
        "certificate": described.certificate(domain),
        "expires": described.expiry(domain, now),
        "dns_state": dns.domain_state(domain),
        "dns_addresses": domain.dns_addresses,
        "needs_attention": described.needs_attention(domain),
        "problem": described.problem(domain),
        "remedy": described.remedy(domain, now),
        "fingerprint": dismissal.serialize(dismissal.for_domain(domain)),
    }


async def renew(call: Call) -> web.StreamResponse:
    await call.client.renew_certificate(call.part("host"))
    return json_response({})


ROUTES = (
    Route("GET", "/api/domains", domains),
    Route("POST", "/api/domains/{host}/renew", renew, needs="operator"),
)
