"""The node's description follows the machine."""

import asyncio
from unittest.mock import Mock

from node_agent import description_monitor
from pyswarm.objects import NodeDescription


async def test_missing_controllers_stay_in_the_description(tmp_path, monkeypatch):
    monkeypatch.setattr(description_monitor, "MACHINE_PERIOD", 0.01)
    monkeypatch.setattr(description_monitor, "with_trust", lambda description, config: description)
    (tmp_path / "volumes").mkdir()
    unused = ("connection", "runtime", "network", "health", "reserve", "power", "clock")
    monitor = description_monitor.DescriptionMonitor(
        NodeDescription(missing_controllers=("memory",)),
        settings=Mock(current=Mock(generic_resources=(), engine_labels={})),
        paths=Mock(state=tmp_path),
        data_disks=Mock(),
        stalls=Mock(findings=()),
        storage=Mock(uses=Mock(kept=Mock(findings=()))),
        **dict.fromkeys(unused, Mock()),
    )
    await monitor._stored.refresh()
    reported = asyncio.Event()
    monkeypatch.setattr(monitor.reports, "update", reported.set)
    async with asyncio.TaskGroup() as group:
        following = group.create_task(monitor.follow_machine())
        await reported.wait()
        following.cancel()
    assert monitor.describe().kernel
    assert monitor.describe().missing_controllers == ("memory",)
