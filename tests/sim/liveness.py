"""The phase of lasting faults: dead, drained and paused nodes stay that way, and everything that is possible without
them must happen in time.

Nothing may wait for something that cannot happen. So while the faults persist, removed objects must be gone, and every
update must have progressed as far as it can. Each slot must have its task, and each job its completions, wherever a
node can run them, and their dependents must have started. Every waiting command must have ended: successfully if all is
healthy, and otherwise with a reason.
"""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass, field

from pyswarm.objects import NodeState, Service, Task, TaskState
from pyswarm.rules.services.convergence.deadline import ProgressDeadline
from pyswarm.rules.services.convergence.progress import assess
from pyswarm.rules.tasks.up_to_date import Known
from pyswarm.specs import Dependency
from pyswarm.status.codes import Code
from tests.sim import faults
from tests.sim.cluster import SimCluster
from tests.sim.invariants import (
    Violated,
    World,
    alive,
    check_job,
    live,
    meets_constraints,
    require,
    running,
    schedulable,
    show,
    slot_of,
    unplaceable,
    wanted,
)

PROGRESS_TIMEOUT = 1600.0
"""The virtual seconds within which a cluster with dead nodes must progress as far as it can."""
CHECK_INTERVAL = 11.0
REQUESTS: tuple[faults.Step, ...] = (
    faults.deploy,
    faults.change_image,
    faults.change_image,
    faults.scale,
    faults.force_update,
    faults.roll_back,
    faults.remove_service,
    faults.remove_stack,
    faults.change_availability,
    faults.constrain,
)


async def lose_drain_target(sim: SimCluster) -> None:
    """A node is drained, and the one that takes its volumes dies."""
    volumes = sorted((v for v in sim.server.world.volumes.values() if v.node_id), key=lambda v: v.spec.name)
    if not volumes:
        await faults.change_image(sim)
        return
    home = sim.rng.choice(volumes).node_id
    sim.record(f"node {home} drain")
    await sim.submit(lambda tx: faults.set_availability(tx, home, "drain"))
    eligible_targets = {v.move.to for v in sim.server.world.volumes.values() if v.move and v.node_id == home}
    for node_id in sorted(eligible_targets - sim.dead):
        if len(sim.agents) - len(sim.dead) > 1:
            kill_node(sim, node_id)


def kill_node(sim: SimCluster, node_id: str) -> None:
    sim.record(f"node {node_id} dies until the faults end")
    sim.dead.add(node_id)
    sim.agents[node_id].crash()


async def run_with_lasting_faults(sim: SimCluster, requests: Sequence[faults.Step] = REQUESTS) -> None:
    """Kill some nodes for a long time while users keep sending requests, and check that each request finishes."""
    nodes = sorted(sim.agents)
    for node_id in sim.rng.sample(nodes, min(sim.rng.choice((0, 1, 1, 2)), len(nodes) - 1)):
        kill_node(sim, node_id)
    for _ in range(3):
        await sim.rng.choice((*requests, lose_drain_target))(sim)
        sim.raise_errors()
        await asyncio.sleep(sim.rng.choice((0.0, 2.0, 40.0)))
    if sim.rng.random() < 0.3:
        await faults.depose_leader(sim)
    sim.record("the users wait")
    commands = WaitingCommands(sim)
    deadline = asyncio.get_running_loop().time() + PROGRESS_TIMEOUT
    while True:
        await asyncio.sleep(CHECK_INTERVAL)
        sim.raise_errors()
        try:
            commands.poll()
            check_progress(sim.server.world)
            return
        except Violated:
            if asyncio.get_running_loop().time() > deadline:
                raise
        if sim.rng.random() < 0.05:
            await faults.depose_leader(sim)


@dataclass(slots=True)
class WaitingCommands:
    """A command for each service that waits until it has converged, as `service update` does."""

    sim: SimCluster
    deadlines: dict[str, ProgressDeadline] = field(default_factory=dict[str, ProgressDeadline])
    ended: dict[str, str] = field(default_factory=dict[str, str])
    """How each service's command ended."""

    def poll(self) -> None:
        """Let each command check its service. Raises Violated if one is still waiting, or fails although the service is
        healthy."""
        world, now = self.sim.server.world, self.sim.clock.now()
        known = Known(world.nodes, world.services)
        by_service = world.by_service()
        for service in list(world.services.values()):
            found = assess(service, by_service.get(service.id, ()), now, known)
            deadline = self.deadlines.setdefault(service.id, ProgressDeadline(now))
            reason = deadline.over([found], [service], now)
            if found.verdict != "going" or reason or found.works:
                self.ended.setdefault(service.id, reason or found.verdict)
            if _is_unfinished_step(service, by_service.get(service.id, ()), world):
                require(
                    found.verdict != "stable", f"the step {service.spec.name} converged before it completed"
                )
            elif _matches_spec(service, by_service.get(service.id, ()), world):
                require(
                    found.verdict == "stable",
                    f"{service.spec.name} matches its spec, but its command still waits: {found}",
                )
        for service in world.services.values():
            require(service.id in self.ended, f"the command for {service.spec.name} never ends")


def _is_unfinished_step(service: Service, tasks: Sequence[Task], world: World) -> bool:
    """Return whether another service awaits this one's completion, and a first run of it is under way."""
    is_awaited = any(
        (dependency.service, dependency.condition) == (service.spec.name, "service_completed_successfully")
        for other in world.services.values()
        for dependency in other.spec.depends_on
    )
    if not is_awaited or service.spec.mode.kind.endswith("job"):
        return False
    completed = {task.slot or task.node_id for task in tasks if task.status.state == TaskState.COMPLETE}
    return any(
        live(task) and running(task) and (task.slot or task.node_id) not in completed for task in tasks
    )


def _desired_count(service: Service, world: World) -> int:
    """Return the number of tasks that a replicated or global service should have now."""
    if service.spec.mode.kind == "replicated":
        return service.replicas
    constraints = service.spec.task.placement.constraints
    return sum(schedulable(world, n.id) and meets_constraints(constraints, n) for n in world.nodes.values())


def _matches_spec(service: Service, tasks: Sequence[Task], world: World) -> bool:
    """Return whether a service runs exactly as its spec says, on all participating nodes."""
    if service.spec.mode.kind.endswith("job") or service.spec.depends_on or service.pending_delete:
        return False
    if service.update_status is not None and service.update_status.state != "completed":
        return False
    up = [task for task in tasks if live(task)]
    if service.spec.mode.kind == "global":
        if any(
            _on_paused_node(t, world) and not running(t) and not _stuck_on_old_spec(t, service, world)
            for t in up
        ):
            return False  # it is on its way there
        up = [
            task for task in up if not _on_paused_node(task, world)
        ]  # tasks on a paused node stay unchanged
    return (
        len(up) == _desired_count(service, world)
        and all(running(t) and (schedulable(world, t.node_id) or _on_paused_node(t, world)) for t in up)
        and all(t.spec.container == service.spec.task.container for t in up)
        and not any(not wanted(t) and alive(t.status.state) and schedulable(world, t.node_id) for t in tasks)
    )


def _on_paused_node(task: Task, world: World) -> bool:
    node = world.nodes.get(task.node_id)
    return node is not None and node.status.state == NodeState.READY and node.spec.availability == "pause"


def check_progress(world: World) -> None:
    """Check that everything that does not need a dead node has happened."""
    by_service = world.by_service()
    for network in world.networks.values():
        used = any(n.target == network.id for s in world.services.values() for n in s.spec.task.networks)
        require(
            not network.pending_delete or used, f"network {network.spec.name} was removed, but still exists"
        )
    for volume in world.volumes.values():
        to = volume.move and world.nodes.get(volume.move.to)
        lost = to is not None and to.status.state == NodeState.DOWN
        require(not lost, f"volume {volume.spec.name} waits for a node that is down")
    for task in world.tasks.values():
        node = world.nodes.get(task.node_id)
        up = node is not None and node.status.state == NodeState.READY
        require(
            wanted(task) or not alive(task.status.state) or not up,
            f"told to stop, but still alive: {show(task)}",
        )
    for service in world.services.values():
        require(not service.pending_delete, f"{service.spec.name} was removed and is still there")
        tasks = by_service.get(service.id, [])
        if service.spec.mode.kind.endswith("job"):
            check_job(service, tasks, world)
        elif _stays_up(service):
            _check_update_finished(service, tasks, world)
            _check_slots_filled(service, tasks, world)


def _stays_up(service: Service) -> bool:
    """Return whether the service's containers start and keep running."""
    return service.spec.task.container.image.startswith(("ok", "slow"))


def _check_update_finished(service: Service, tasks: Sequence[Task], world: World) -> None:
    """Check that the service's update has ended, or waits for a missing dependency."""
    name, status = service.spec.name, service.update_status
    if not _may_start(service, world):
        return
    state, message = (status.state, status.message) if status is not None else ("", "")
    require(state not in ("updating", "rollback_started"), f"{name} is still {state}: {message}")
    stalled = status is not None and status.reason is not None and status.reason.find(Code.NO_PROGRESS)
    if "paused" in state and not stalled:
        return
    served = {slot_of(t) for t in tasks if live(t) and running(t)}
    if "paused" in state and any(
        t.rollout in ("replacing", "failed") and live(t) and unplaceable(t) and slot_of(t) not in served
        for t in tasks
    ):
        return  # another slot took the place that was made for it, and no more slots may be without a task
    held_up = [t for t in tasks if _replaceable(t, service, world)]
    require(not held_up, f"{name} is {state or 'at rest'} ({message}), and kept {[show(t) for t in held_up]}")


def _check_slots_filled(service: Service, tasks: Sequence[Task], world: World) -> None:
    """Check that each slot has a running task, or a pending task with a reason."""
    status, restart = service.update_status, service.spec.task.restart
    paused = status is not None and "paused" in status.state
    if paused or restart.condition != "any" or restart.max_attempts or not _may_start(service, world):
        return
    up = [task for task in tasks if live(task)]
    if service.spec.mode.kind == "replicated":
        missing = set(range(1, service.replicas + 1)) - {task.slot for task in up}
        require(len({t.slot for t in up}) == service.replicas, f"{service.spec.name} lacks {missing}")
    else:
        constraints = service.spec.task.placement.constraints
        nodes = {
            n.id
            for n in world.nodes.values()
            if schedulable(world, n.id) and meets_constraints(constraints, n)
        }
        missing = nodes - {task.node_id for task in up}
        require(not missing, f"{service.spec.name} is not on {sorted(missing)}")
    waiting = [
        task
        for task in up
        if not running(task) and not unplaceable(task) and not _stuck_on_old_spec(task, service, world)
    ]
    require(
        not waiting, f"{service.spec.name} has tasks that wait without a reason: {[show(t) for t in waiting]}"
    )


def _stuck_on_old_spec(task: Task, service: Service, world: World) -> bool:
    """Return whether the task has an old spec, and its node cannot run a replacement with the current spec."""
    return _on_paused_node(task, world) and task.spec.container != service.spec.task.container


def _may_start(service: Service, world: World) -> bool:
    """Return whether all dependencies are clearly met: by running tasks of the current spec, or by a completed job."""
    return all(_dependency_met(dependency, world) for dependency in service.spec.depends_on)


def _dependency_met(dependency: Dependency, world: World) -> bool:
    other = next((s for s in world.services.values() if s.spec.name == dependency.service), None)
    if other is None:
        return not dependency.required
    tasks = [task for task in world.tasks.values() if task.service_id == other.id]
    if dependency.condition == "service_completed_successfully":
        if other.spec.mode.kind != "replicated-job" or other.spec.cron is not None:
            return False
        iteration = other.job_status.iteration if other.job_status else 0
        done = {
            t.slot for t in tasks if t.job_iteration == iteration and t.status.state == TaskState.COMPLETE
        }
        return len(done) == other.spec.mode.total_completions
    if other.spec.mode.kind.endswith("job") or not _stays_up(other):
        return False
    status = other.update_status
    at_rest = status is None or status.state == "completed"
    up = [task for task in tasks if live(task)]
    return at_rest and bool(up) and all(running(t) and t.spec == other.spec.task for t in up)


def _replaceable(task: Task, service: Service, world: World) -> bool:
    """Return whether the task has an old spec, and a task of the current spec could replace it."""
    if not live(task) or not running(task) or task.spec.container == service.spec.task.container:
        return False
    had, wants = task.spec.resources.reservations, service.spec.task.resources.reservations
    return (
        schedulable(world, task.node_id)
        and meets_constraints(service.spec.task.placement.constraints, world.nodes[task.node_id])
        and wants.memory <= had.memory
        and wants.nano_cpus <= had.nano_cpus
    )
