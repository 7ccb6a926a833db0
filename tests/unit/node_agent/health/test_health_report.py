"""A `doctor` finding stays in the node's description until the problem is gone."""

from dataclasses import replace
from types import SimpleNamespace

from node_agent.health import facts
from node_agent.health.report import HEALTHY_PERIOD, UNHEALTHY_PERIOD, HealthMonitor
from pyswarm.api.node_commands import Examine
from pyswarm.host.nodeconfig import NodeConfig


async def test_findings_are_reported_until_their_problem_is_fixed(monkeypatch):
    healthy = facts.MachineState(now=0.0, nameservers=("192.0.2.1",))
    machine, now = replace(healthy, silent_nameservers=("192.0.2.1",)), 0.0

    def gather(*_, resolving):
        return machine if resolving else replace(machine, silent_nameservers=())

    async def after(seconds, offset=0.0):
        nonlocal now
        now += seconds
        await standing.check_if_due(offset)
        return [(each.check, each.severe) for each in standing.findings()]

    monkeypatch.setattr(facts, "gather", gather)
    monkeypatch.setattr(facts, "gather_cheap", lambda *_: healthy)
    standing = HealthMonitor(
        lambda: NodeConfig(node_id="n", cluster_id="c"),
        SimpleNamespace(now=lambda: now, monotonic=lambda: now),
    )
    assert await after(HEALTHY_PERIOD) == []
    assert [each["check"] for each in standing.examine(Examine(now=now))] == ["dns"]
    assert await after(UNHEALTHY_PERIOD) == await after(UNHEALTHY_PERIOD) == [("dns", False)]
    machine = healthy
    assert await after(UNHEALTHY_PERIOD) == []
    machine = replace(healthy, programs={"runc": "8.0"})
    assert {each["check"] for each in standing.examine(Examine(now=now))} == {"untested"}
    assert await after(HEALTHY_PERIOD) == []
    machine = replace(healthy, programs={"runc": ""})
    assert await after(UNHEALTHY_PERIOD, offset=-100.0) == [("clock", False)]
    assert await after(HEALTHY_PERIOD) == [("packages", False)]
