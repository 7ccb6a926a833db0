"""Health checks of this machine: `facts` gathers its state, and `checks` evaluates it."""

from collections.abc import Mapping, Sequence
from typing import Any

from node_agent.health import checks, facts
from pyswarm.api.node_commands import Examine, Way
from pyswarm.host.nodeconfig import NodeConfig
from pyswarm.host.tested_versions import TESTED, untested
from pyswarm.objects import Finding
from pyswarm.plumbing import hostport


def examine(config: NodeConfig | None, now: float, request: Examine) -> Sequence[Mapping[str, Any]]:
    """Check this machine's health for `pyswarm doctor`, and return the findings.

    `now` is this machine's time.
    """
    connections = [facts.ConnectionTest(**each) for each in request.ways]
    state = facts.gather(config, now, request.now, connections, resolving=True)
    others = facts.versions(name for name in TESTED if name not in state.programs)
    found = (*checks.findings(state), *untested({**state.programs, **others}))
    return [as_struct(finding) for finding in found]


def as_struct(finding: Finding) -> Mapping[str, Any]:
    """Return the fields that `doctor` prints."""
    return {name: getattr(finding, name) for name in ("check", "text", "remedy", "severe")}


def connection_tests(managers: Sequence[str]) -> tuple[Way, ...]:
    """Return one connectivity check for each manager's API address. `managers` holds the addresses as `HOST:PORT`."""
    addresses = map(hostport.split, managers)
    return tuple(
        Way(name=host, address=host, port=port, what="the managers' API") for host, port in addresses
    )
