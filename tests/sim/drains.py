"""The steps of histories that drain nodes with several replicas of a slow service, as others rarely do."""

import asyncio

from manager.services.desired import create_service
from pyswarm.specs import ContainerSpec, ServiceMode, ServiceSpec, TaskSpec
from tests.sim import faults
from tests.sim.cluster import SimCluster

SEEDS = range(9_000_000, 10_000_000)
"""The seeds whose histories take these steps."""


async def deploy_slow_service(sim: SimCluster) -> None:
    spec = ServiceSpec(
        name=faults.NAMES[0],
        task=TaskSpec(container=ContainerSpec(image="slow:1")),
        mode=ServiceMode(replicas=2 * len(sim.agents)),
        update=faults.random_update_config(sim.rng),
    )
    sim.record(f"create {spec.name} x{spec.mode.replicas} with {spec.update}")
    await sim.submit(lambda tx: create_service(tx, spec))
    await asyncio.sleep(30.0)


async def drain(sim: SimCluster) -> None:
    """Drain one or two nodes, and activate the others."""
    drained = sim.rng.sample(sorted(sim.agents), sim.rng.choice((1, 1, 2)))
    sim.record(f"drain only {drained}")
    for node_id in sorted(sim.agents):
        availability = "drain" if node_id in drained else "active"
        await sim.submit(lambda tx, id=node_id, to=availability: faults.set_availability(tx, id, to))


STEPS = (
    (4, drain),
    (6, faults.do_nothing),
    (2, faults.kill_container),
    (1, faults.force_update),
    (1, faults.change_image),
    (1, faults.roll_back),
    (1, faults.scale),
    (1, faults.crash_node),
    (1, faults.depose_leader),
)
