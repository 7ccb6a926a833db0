"""Warns a deploy about jobs that cannot run. Does no I/O."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from manager.state import View
from pyswarm.objects import Service
from pyswarm.status.jobs import cannot_run
from pyswarm.status.up_to_date import Known
from pyswarm.status.wording import advice


def schedule_warnings(view: View, services: Iterable[Service]) -> Iterator[str]:
    """Yield a deploy's warning for each scheduled job that will not run."""
    for service in (service for service in services if service.spec.cron is not None):
        name = service.spec.name
        known = Known({node.id: node for node in view.nodes()}, {s.id: s for s in view.services()})
        if cause := cannot_run(service, (), known):
            yield f"job {name}: {cause}. {advice(cause, name=name)}".removesuffix(".")
