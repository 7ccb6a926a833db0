"""Keeps a renamed service from starting beside its successor, even for commands that have no Compose file."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial

from deployer.projects.containers import service_containers, short_name
from deployer.projects.observed import Observed
from deployer.projects.steps import Amend, Warn
from pyswarm.docker.labels import FILES_LABEL
from pyswarm.objects import Service
from pyswarm.rules.data.mounts import share_data
from pyswarm.specs import ServiceSpec

SUCCESSOR_LABEL = "pyswarm.successor"
"""Names the service that writes to an orphan's volume. It goes when `up` deploys the orphan again."""


def record_successors(observed: Observed, deployed: Sequence[Service]) -> Iterator[Amend]:
    """Label each service that has left the files, and whose volume one of the `deployed` services writes to."""
    for orphan in observed.orphans():
        # A project may be started in parts, each from its own file. Those parts replace nothing.
        if not set(observed.loaded().files).issuperset(orphan.spec.labels.get(FILES_LABEL, "").split(",")):
            continue
        writers = [service for service in deployed if share_data(service.spec, orphan.spec)]
        if writers:
            yield Amend(orphan, partial(_with_successor, min(map(short_name, writers))))


def select_startable(observed: Observed, names: Sequence[str]) -> tuple[list[Service], list[Warn]]:
    """Return the targets of `start` or `restart`. A stopped service that has a successor must be named."""
    existing = {short_name(service) for service in observed.services}
    declared = observed.project.services if observed.project else ()
    startable: list[Service] = []
    warnings: list[Warn] = []
    for service in observed.targets(names):
        name, successor = short_name(service), service.spec.labels.get(SUCCESSOR_LABEL)
        is_running = any(container.is_running for container in service_containers(service, observed.tasks))
        if names or name in declared or is_running or successor not in existing:
            startable.append(service)
        else:
            text = f"{name} stays stopped: it has left the file, and {successor} uses its volume. Name it to start it"
            warnings.append(Warn(text))
    return startable, warnings


def _with_successor(name: str, spec: ServiceSpec) -> ServiceSpec:
    return replace(spec, labels={**spec.labels, SUCCESSOR_LABEL: name})
