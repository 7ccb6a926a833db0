"""Finds the risks that a client shows before it changes one service. For a stack, the leader's dry run has them."""

from __future__ import annotations

from collections.abc import Collection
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
    staying = (s.spec for s in services if s.spec.name not in removed and not s.id.startswith(tuple(removed)))
    return describe_openings({s.spec.name: s.spec for s in services}, {s.name: s for s in (*staying, *specs)})
