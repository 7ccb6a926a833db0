"""Collects the health problems that a node reports to the managers. They appear in `pyswarm node ls`, `pyswarm why` and
the metrics."""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import Any

from node_agent import health
from node_agent.health import checks, facts
from pyswarm.api.node_commands import Examine
from pyswarm.host.nodeconfig import NodeConfig
from pyswarm.host.tested_versions import UNTESTED
from pyswarm.objects import Finding
from pyswarm.objects.nodes import DATA_DISK_CHECK
from pyswarm.plumbing.clock import Clock

HEALTHY_PERIOD = 3600.0
UNHEALTHY_PERIOD = 60.0
"""Seconds between full health checks: HEALTHY_PERIOD on a node without problems, UNHEALTHY_PERIOD on a node with
problems. A full check starts a dozen programs.
"""
CHEAP_CHECKS = ("disk", DATA_DISK_CHECK, "memory", "certificate", "records")
"""The health checks that are cheap to run. Only a problem found by one of these can keep new tasks off the node.

Problems found by the other checks are always reported as mere warnings: if such a problem were severe, the node could
not be running containers in the first place.
"""


class HealthMonitor:
    """Keeps the list of this node's current health problems, and updates it with a periodic health check.

    The periodic check normally skips two tests: whether the nameservers answer, and whether the managers' ports are
    reachable. If `pyswarm doctor` finds that one of them fails, the periodic check repeats that test until it passes.
    """

    def __init__(self, config: Callable[[], NodeConfig], clock: Clock) -> None:
        self._config = config
        self._clock = clock
        self._due = clock.monotonic() + HEALTHY_PERIOD
        self._full_findings: Sequence[Finding] = ()
        self._suspect_checks: set[str] = set()
        self._offset = 0.0

    def findings(self) -> tuple[Finding, ...]:
        state = facts.gather_cheap(self._config(), self._clock.now())
        minor = (*checks.clock(replace(state, clock_offset=self._offset)), *self._full_findings)
        return (*checks.findings(state), *(replace(each, severe=False) for each in minor))

    def examine(self, request: Examine) -> Sequence[Mapping[str, Any]]:
        """Run the health checks for `pyswarm doctor`.

        The problems found are checked again soon, and are reported to the managers if they persist.
        """
        found = health.examine(self._config(), self._clock.now(), request)
        if failed := {each["check"] for each in found} - {UNTESTED}:
            self._suspect_checks |= failed
            self._due = min(self._due, self._clock.monotonic() + UNHEALTHY_PERIOD)
        return found

    async def check_if_due(self, clock_offset: float) -> None:
        """Run the full health check if it is due.

        `clock_offset` is the number of seconds by which this machine's clock is ahead of the managers'.
        """
        self._offset = clock_offset
        if self._clock.monotonic() < self._due:
            return
        now, managers = self._clock.now(), self._config().managers
        connections = (
            [facts.ConnectionTest(**each) for each in health.connection_tests(managers)]
            if "ports" in self._suspect_checks
            else ()
        )
        state = await asyncio.to_thread(
            facts.gather, self._config(), now, now, connections, resolving="dns" in self._suspect_checks
        )
        self._full_findings = [
            finding
            for finding in checks.findings(replace(state, manager=()))
            if finding.check not in CHEAP_CHECKS
        ]
        self._suspect_checks = {finding.check for finding in self._full_findings}
        self._due = self._clock.monotonic() + (UNHEALTHY_PERIOD if self._full_findings else HEALTHY_PERIOD)
