"""A storm: rapid changes to a second, Compose-style stack, mixed with the faults of `tests.sim.faults`.

Each commit is checked against that stack's lifecycle rules, in `rules.py`."""

import asyncio
import random
from dataclasses import replace

from manager.core.planner import Transaction
from manager.services.desired import create_service, rollback_service, update_service
from pyswarm.identity.workloads import DEFAULTS_LABEL
from pyswarm.objects import Service
from pyswarm.rules.tasks.restarts import IMPLICIT_LABEL
from pyswarm.specs import (
    STACK_LABEL,
    ContainerSpec,
    Dependency,
    RestartPolicy,
    ServiceMode,
    ServiceSpec,
    TaskSpec,
    UpdateConfig,
    with_container,
)
from tests.sim import faults
from tests.sim.history import STEPS_PER_HISTORY, converge, take_steps
from tests.sim.invariants import Violated, lost, require
from tests.sim.liveness import CHECK_INTERVAL, run_with_lasting_faults
from tests.sim.stacks.agent import IMAGES
from tests.sim.stacks.cluster import StackCluster
from tests.sim.stacks.rules import STACK, STEP, own_part

LABELS = {DEFAULTS_LABEL: "compose", STACK_LABEL: STACK}
SERVERS = ("db", "api", "web")
"""Each may depend on the one before it."""
REPLACEMENT_TIMEOUT = 300.0


def _server(rng: random.Random, name: str) -> ServiceSpec:
    earlier = SERVERS[: SERVERS.index(name)][-1:] if rng.random() < 0.7 else ()
    update = UpdateConfig(
        parallelism=rng.choice((0, 1)),
        order=rng.choice(("stop-first", "start-first")),
        failure_action=rng.choice(("pause", "rollback", "rollback", "continue")),
        progress_deadline=60.0,
    )
    return ServiceSpec(
        name=name,
        labels=LABELS,
        task=TaskSpec(
            container=ContainerSpec(image=rng.choice(list(IMAGES))), restart=RestartPolicy(max_delay=30.0)
        ),
        mode=ServiceMode(
            kind="global" if rng.random() < 0.1 else "replicated", replicas=rng.choice((1, 1, 2, 3))
        ),
        update=update,
        rollback=replace(update, failure_action="pause"),
        depends_on=tuple(Dependency(service=other, condition="service_started") for other in earlier),
    )


def _step(rng: random.Random) -> ServiceSpec:
    task = TaskSpec(
        container=ContainerSpec(image=rng.choice(("crash:1", "late:1"))),
        restart=RestartPolicy(condition="on-failure"),
    )
    return ServiceSpec(name=STEP, labels={**LABELS, IMPLICIT_LABEL: "true"}, task=task)


async def deploy(sim: StackCluster) -> None:
    """Create the services that the stack lacks."""
    taken = {service.spec.name for service in sim.server.world.services.values()}
    specs = [*(_server(sim.rng, name) for name in SERVERS), _step(sim.rng)]
    specs = [spec for spec in specs if spec.name not in taken]
    for spec in specs:
        sim.record(f"create {spec.name} {spec.mode.kind} {spec.task.container.image} x{spec.mode.replicas}")
    await sim.submit(lambda tx: [create_service(tx, spec) for spec in specs])


async def _change(sim: StackCluster, what: str, change, names=SERVERS) -> None:
    name = sim.rng.choice(names)
    if all(service.spec.name != name for service in sim.server.world.services.values()):
        await deploy(sim)
        return
    sim.record(f"{what} {name}")

    def mutation(tx: Transaction) -> None:
        service = tx.view.by_name(Service, name)
        if service is not None and not service.pending_delete:
            change(tx, service)

    await sim.submit(mutation)


async def change_image(sim: StackCluster) -> None:
    image = sim.rng.choice((*IMAGES, "crash:1"))
    await _change(
        sim, f"image {image}", lambda tx, s: update_service(tx, s, with_container(s.spec, image=image))
    )


async def scale(sim: StackCluster) -> None:
    count = sim.rng.randint(0, 3)

    def change(tx: Transaction, service: Service) -> None:
        update_service(tx, service, replace(service.spec, mode=replace(service.spec.mode, replicas=count)))

    await _change(sim, f"scale to {count}", change)


async def force_update(sim: StackCluster) -> None:
    await _change(sim, "force", lambda tx, s: update_service(tx, s, s.spec, force=True), (*SERVERS, STEP))


async def roll_back(sim: StackCluster) -> None:
    def change(tx: Transaction, service: Service) -> None:
        if service.previous_spec is not None:
            sim.rules.slow_starts.rolled_back_by_user.add((service.id, service.spec_version))
            rollback_service(tx, service)

    await _change(sim, "rollback", change)


async def remove_stack(sim: StackCluster) -> None:
    """Remove all services in one request. Sometimes a container then hangs in its stop."""
    running = [(agent, task) for _, agent in sorted(sim.agents.items()) for task in agent.running()]
    running = [(agent, task) for agent, task in running if task.service_labels.get(STACK_LABEL) == STACK]
    sim.record("remove the stack")
    if running and sim.rng.random() < 0.4:
        agent, task = sim.rng.choice(running)
        sim.record(f"container of {task.service_name}.{task.slot} on {agent.node_id} hangs")
        agent.stuck.add(task.id)
    await sim.submit(_remove_services)


def _remove_services(tx: Transaction) -> None:
    for service in list(tx.view.services()):
        if service.spec.labels.get(STACK_LABEL) == STACK:
            tx.put(replace(service, pending_delete=True))


async def fail_check(sim: StackCluster) -> None:
    tasks = [
        (agent, local) for _, agent in sorted(sim.agents.items()) for local in agent.tasks_by_id.values()
    ]
    healthy = [(a, t.task) for a, t in tasks if t.container == "started" and t.status.health == "healthy"]
    if healthy:
        agent, task = sim.rng.choice(healthy)
        sim.record(f"check of {task.service_name}.{task.slot} on {agent.node_id} fails")
        agent.sick.setdefault(task.id, 0)


STEPS = (
    (3, deploy),
    (10, change_image),
    (3, scale),
    (2, force_update),
    (2, roll_back),
    (2, remove_stack),
    (3, fail_check),
    (6, faults.change_availability),
    (5, faults.crash_node),
    (3, faults.partition_node),
    (5, faults.kill_container),
    (2, faults.depose_leader),
    (1, faults.partition_leader),
    (1, faults.lose_answer),
    (1, faults.store_down),
    (1, faults.degrade_network),
    (4, faults.do_nothing),
)
REQUESTS = (deploy, change_image, scale, force_update, remove_stack, faults.change_availability)


async def _lasting_faults(sim: StackCluster) -> None:
    """Let nodes die for a long time, and check that the replicas that can do without them get other nodes."""
    await run_with_lasting_faults(sim, REQUESTS)
    deadline = sim.clock.now() + REPLACEMENT_TIMEOUT
    while True:
        try:
            require(all(lost(sim.server.world, id) for id in sim.dead), "a dead node is not marked as down")
            sim.rules.data.check_replaced(own_part(sim.server.world))
            return
        except Violated:
            if sim.clock.now() > deadline:
                raise
        await asyncio.sleep(CHECK_INTERVAL)
        sim.raise_errors()


async def run(sim: StackCluster) -> None:
    await deploy(sim)
    await take_steps(sim, STEPS, STEPS_PER_HISTORY)
    await _lasting_faults(sim)
    await converge(sim)
    await sim.submit(_remove_services)
