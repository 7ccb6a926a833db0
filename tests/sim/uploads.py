"""The steps of histories that update services with volumes and an explicit `start-first`, as others never do."""

import asyncio
from dataclasses import replace

from manager.services.desired import create_service
from pyswarm.specs import Mount, ServiceMode, UpdateConfig, with_container
from tests.sim import faults
from tests.sim.cluster import SimCluster

SEEDS = range(10_000_000, 11_000_000)
"""The seeds whose histories take these steps."""


async def deploy_apps(sim: SimCluster) -> None:
    def config(*, rollback: bool) -> UpdateConfig:
        random = faults.random_update_config(sim.rng, rollback)
        is_explicit = sim.rng.random() < (0.5 if rollback else 0.8)
        return replace(random, order="start-first", explicit_order=True) if is_explicit else random

    for name in faults.NAMES[:3]:
        spec = faults.random_spec(sim.rng, name, [])
        spec = replace(
            with_container(spec, image="ok:1", mounts=(Mount(source=f"{name}-uploads", target="/data"),)),
            mode=ServiceMode(replicas=2 if spec.volumes_per_slot else 1),
            update=config(rollback=False),
            rollback=config(rollback=True),
            depends_on=(),
            cron=None,
        )
        sim.record(f"create {name} with {spec.update} and {spec.rollback}")
        await sim.submit(lambda tx, spec=spec: create_service(tx, spec))
    await asyncio.sleep(10.0)


async def create_database(sim: SimCluster) -> None:
    """An app creates an SQLite file, which no running task reports."""
    if names := sorted(sim.disks.written):
        name = sim.rng.choice(names)
        sim.record(f"volume {name} holds a database")
        sim.disks.databases.setdefault(name, sim.clock.now())


async def downgrade_agent(sim: SimCluster) -> None:
    node_id = sim.rng.choice(sorted(sim.agents))
    sim.record(f"{node_id} no longer looks for databases")
    sim.agents[node_id].finds_database = lambda task: None


STEPS = (
    *(step for step in faults.STEPS if step[1] not in (faults.deploy, faults.remove_service)),
    (25, faults.change_image),
    (6, faults.force_update),
    (4, faults.roll_back),
    (4, create_database),
    (1, downgrade_agent),
)
