"""Which changes of a VIP make the agent scan the kernel's connections."""

from dataclasses import replace

import pytest

from node_agent.network.conntrack_cleanup import Plans, StaleConnections
from node_agent.network.plan.overlay import EMPTY_PLAN

VIP, BACKEND = "10.0.1.2", "10.0.1.10"


@pytest.mark.parametrize(
    ("before", "after", "scans"),
    [
        ({}, {VIP: ()}, False),
        ({VIP: ()}, {}, False),
        ({}, {VIP: (BACKEND,)}, True),
        ({VIP: ()}, {VIP: (BACKEND,)}, True),
        ({VIP: (BACKEND,)}, {VIP: ()}, True),
        ({VIP: (BACKEND,)}, {}, True),
    ],
)
def test_only_a_change_of_backends_makes_connections_stale(before, after, scans) -> None:
    old, new = (Plans({"n1": replace(EMPTY_PLAN, targets=targets)}) for targets in (before, after))
    stale = StaleConnections()
    stale.note(old, new)
    assert bool(stale) == scans
