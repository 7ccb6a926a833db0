"""Finds the risks that a client shows before it changes one service. For a stack, the leader's dry run has them."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace
from typing import TYPE_CHECKING

from pyswarm.objects import Reason
from pyswarm.remote.volume_warnings import check_writers
from pyswarm.risks.private_domains import describe_openings
from pyswarm.specs import ServiceSpec

if TYPE_CHECKING:
    from pyswarm.client import Client


async def check_change(client: Client, old: ServiceSpec | None, new: ServiceSpec | None) -> list[Reason]:
    """Return the added writers and the openings. `old` is None for a new service, `new` for a missing previous spec."""
    risks, old = await check_writers(client, new), old or ServiceSpec()
    if new and (old.domains != new.domains or (new.domains and old.endpoint != new.endpoint)):
        risks += await check_openings(client, [new])
    return risks


async def check_openings(
    client: Client, specs: Collection[ServiceSpec] = (), removed: Collection[str] = ()
) -> list[Reason]:
    """Return what opens if these services are written, and those with the `removed` names or ids are removed."""
    services = await client.services()
    staying = [s for s in services if s.spec.name not in removed and not s.id.startswith(tuple(removed))]
    after = {spec.name: spec for spec in (*(service.spec for service in staying), *specs)}
    claimed = {route.address for spec in after.values() for route in spec.domains}
    for service in staying:  # without its successor, a route stays with the service that was handing it over
        spec, returning = (
            after[service.spec.name],
            (r for r in service.outgoing_routes if r.address not in claimed),
        )
        after[spec.name] = replace(spec, domains=(*spec.domains, *returning))
    return describe_openings({service.spec.name: service.spec for service in services}, after)
