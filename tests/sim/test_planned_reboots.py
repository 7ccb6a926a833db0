"""Random histories in which an administrator also reboots nodes. `REBOOT_SEEDS=N` runs more of them."""

import asyncio
import os

import pytest

from manager.nodes.reboot_requests import stage_reboots
from manager.nodes.reboots import TIME_LIMIT
from pyswarm.api import RebootNodesRequest
from tests.sim import clock
from tests.sim.agent import cancel_all
from tests.sim.cluster import SimCluster
from tests.sim.faults import STEPS
from tests.sim.history import converge, take_steps


async def request_reboots(sim: SimCluster) -> None:
    node_ids = tuple(sim.rng.sample(sorted(sim.agents), 2))
    sim.record(f"reboot {node_ids}")
    await sim.submit(lambda tx: stage_reboots(tx, RebootNodesRequest(node_ids=node_ids)))


async def play_machines(sim: SimCluster) -> None:
    """Reboot each machine that is due, and check that only one node has its turn."""
    while True:
        await asyncio.sleep(1.0)
        pending = [node for node in sim.server.world.nodes.values() if node.has_reboot_pending]
        begun = [node for node in pending if node.reboot.phase != "queued"]
        if len(begun) > 1:
            sim.fail(AssertionError(f"several nodes have their turn: {[node.id for node in begun]}"))
        for node in begun:
            agent = sim.agents.get(node.id)
            if agent and node.reboot.phase == "rebooting" and agent.boot_id == node.reboot.boot_id:
                sim.record(f"node {node.id} reboots")
                agent.crash()
                agent.boot_id = sim.ids.new_id()
                await asyncio.sleep(sim.rng.uniform(5.0, 90.0))
                if node.id in sim.agents and not agent.up:
                    agent.start()


@pytest.mark.parametrize("seed", range(int(os.environ.get("REBOOT_SEEDS", "2"))))
def test_reboots_keep_the_invariants_and_end(seed: int) -> None:
    sim = SimCluster(seed)

    async def history() -> None:
        await sim.start()
        machines = asyncio.create_task(play_machines(sim))
        try:
            await take_steps(sim, (*STEPS, (15, request_reboots)), 25)
            sim.end_faults()
            async with asyncio.timeout(4 * TIME_LIMIT * len(sim.agents)):
                while any(node.has_reboot_pending for node in sim.server.world.nodes.values()):  # noqa: ASYNC110
                    await asyncio.sleep(10.0)
            await converge(sim)
        finally:
            print(*sim.log, sep="\n")
            await cancel_all([machines])
            await sim.stop()

    clock.run(history())
