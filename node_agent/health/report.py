"""What a node tells the managers of its own health, for `node ls`, `why` and the metrics."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import Any

from node_agent import health
from node_agent.health import checks, facts
from pyswarm.api.node_commands import Examine
from pyswarm.clock import Clock
from pyswarm.host.nodeconfig import NodeConfig
from pyswarm.objects import Finding

WHILE_WELL = 3600.0
WHILE_ILL = 60.0
"""Seconds from one thorough look to the next: it starts a dozen programs."""
AT_HAND = ("disk", "memory", "certificate")
"""Checks that cost nothing. They alone keep tasks away: a node that runs containers disproves the others' worst."""


class Standing:
    """The findings that hold now. Nameservers and ports are asked only once `doctor` has found them silent."""

    def __init__(self, config: Callable[[], NodeConfig], clock: Clock) -> None:
        self._config = config
        self._clock = clock
        self._due = clock.monotonic() + WHILE_WELL
        self._thorough: Sequence[Finding] = ()
        self._doubted: set[str] = set()
        self._offset = 0.0

    def findings(self) -> tuple[Finding, ...]:
        state = facts.at_hand(self._config(), self._clock.now())
        mild = (*checks.clock(replace(state, clock_offset=self._offset)), *self._thorough)
        return (*checks.findings(state), *(replace(each, severe=False) for each in mild))

    def examine(self, asked: Examine) -> Sequence[Mapping[str, Any]]:
        """`doctor`'s answer. What it finds is looked at again soon, and stands if it has lasted."""
        found = health.examine(self._config(), self._clock.now(), asked)
        self._doubted |= {each["check"] for each in found}
        if found:
            self._due = min(self._due, self._clock.monotonic() + WHILE_ILL)
        return found

    async def look(self, clock_offset: float) -> None:
        """Bring them up to date. `clock_offset`: seconds that this machine is ahead of the managers."""
        self._offset = clock_offset
        if self._clock.monotonic() < self._due:
            return
        now, managers = self._clock.now(), self._config().managers
        ways = [facts.Way(**each) for each in health.ways_to(managers)] if "ports" in self._doubted else ()
        state = await asyncio.to_thread(
            facts.gather, self._config(), now, now, ways, resolving="dns" in self._doubted
        )
        self._thorough = [each for each in checks.findings(state) if each.check not in AT_HAND]
        self._doubted = {each.check for each in self._thorough}
        self._due = self._clock.monotonic() + (WHILE_ILL if self._thorough else WHILE_WELL)
