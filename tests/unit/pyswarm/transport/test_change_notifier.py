"""`Client.wait_for_change` wakes only for changes that match its filters."""

import asyncio

from pyswarm.client import Client
from pyswarm.host.nodeconfig import NodeConfig
from pyswarm.plumbing.concurrency import run_concurrently, until_first
from pyswarm.specs import VolumeSpec
from pyswarm.transport import change_notifier
from tests.unit.cli_manager import CliManager
from tests.unit.timing import DEADLINE


async def test_a_change_between_two_waits_is_not_missed(tmp_path, monkeypatch):
    monkeypatch.setattr(change_notifier, "LATEST", 3600.0)
    socket, ours = NodeConfig(node_id="n", cluster_id="c", run_dir=str(tmp_path)).socket, ("label", "of=us")
    with CliManager(tmp_path):
        async with asyncio.timeout(DEADLINE), Client.local(socket) as client:
            await client.wait_for_change(ours)
            await client.create(VolumeSpec(name="a", labels={"of": "us"}))
            await client.wait_for_change(ours)
            await client.create(VolumeSpec(name="b"))
            async with run_concurrently(client.wait_for_change(ours)) as (waiting,):
                await until_first(waiting, timeout=0.3)
                assert not waiting.done()
