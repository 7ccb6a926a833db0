"""Makes a rehearsed release answer for its domains, none of which has worked in its new copy before. Does no I/O."""

from dataclasses import replace

from manager.core.planner import Transaction
from manager.releases import history
from manager.releases.contents import services_of
from manager.releases.outcome import health
from pyswarm.api import DeployRequest
from pyswarm.rules.tasks.rehearsals import remove_suffix


def require_domains(tx: Transaction, original: str, deploy: DeployRequest, number: int) -> None:
    """Fail the copy's revision unless its routes work. One that fails in the original is not its fault."""
    excused = health(tx.view, services_of(tx.view, original), tx.now).failing_routes
    addresses = {route.address for spec in deploy.services for route in spec.domains}
    required = sorted(address for address in addresses if remove_suffix(address) not in excused)
    tx.put(replace(history.find(tx.view, deploy.stack, number), working_routes=tuple(required)))
