"""Warns about what lets visitors past a domain's guards. See `pyswarm.rules.exposure`."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from pyswarm.objects import Reason
from pyswarm.rules.exposure import Specs, find_bypasses, find_openings, list_guards
from pyswarm.specs import ServiceSpec
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason


def describe_bypasses(services: Iterable[ServiceSpec]) -> Iterator[Reason]:
    for spec in services:
        for port, route in find_bypasses(spec):
            published = f"port {port.published_port}" if port.published_port else "a port"
            guard = list_guards(route)[0]
            yield reason(
                Code.GUARD_BYPASSED, service=spec.name, port=published, guard=guard, address=route.address
            )


def describe_openings(before: Specs, after: Specs) -> list[Reason]:
    """Return a warning for each address that the change opens, and for each port that now bypasses a guard."""
    opened = (
        reason(Code.DOMAIN_OPENED if o.is_public else Code.GUARD_LOWERED, address=o.address, guard=o.guard)
        for o in find_openings(before, after)
    )
    known = set(describe_bypasses(before.values()))
    return [
        notice
        for notice in dict.fromkeys((*opened, *describe_bypasses(after.values())))
        if notice not in known
    ]
