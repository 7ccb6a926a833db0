"""Drains a node, and waits until the drain is complete."""

import contextlib
from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import partial

from pyswarm.api import HeldVolumesResponse, Withdrawal
from pyswarm.errors import Conflict, PermissionDenied
from pyswarm.objects import Node, NodeDrain, NodeState
from pyswarm.operations.dns_withdrawal import wait_until_withdrawn
from pyswarm.operations.events import (
    ApplyingRoutes,
    CopyingImages,
    MovingVolumes,
    OnDrainEvent,
    StartingReplacements,
    StoppingTasks,
    ignore,
)
from pyswarm.plumbing.clock import Clock, SystemClock
from pyswarm.remote.changes import changes, read_until
from pyswarm.rules.domains.dns_status import withdrawal
from pyswarm.rules.nodes.drains import describe_problems, list_replacements
from pyswarm.rules.nodes.held_images import name_images
from pyswarm.rules.services.convergence.replacements import Replacement, ReplacementState
from pyswarm.rules.tasks.states import ended_at
from pyswarm.rules.tasks.stopping import describe_kill, kill_warning
from pyswarm.rules.volumes.data_loss import drain_notices
from pyswarm.rules.volumes.held_volumes import (
    held_volumes,
    move_progress,
    move_remedy,
    refusal,
    tasks_to_drain,
)
from pyswarm.specs import NodeSpec
lazy from pyswarm.client import Client

POLL_INTERVAL = 0.5
ROUTES_TIMEOUT = 30.0
"""Seconds after which a node that does not confirm its routes is only named."""


@dataclass(frozen=True, slots=True)
class Drain:
    notices: Sequence[str]
    """What the drain means for the node's data."""
    moves_volumes: bool
    """Whether the machine must keep running until its volumes have moved."""


@dataclass(frozen=True, slots=True)
class _Outcome:
    replacements: Sequence[Replacement]
    """The replacements that do not serve."""
    has_replacements: bool
    staying_volumes: Sequence[str]
    """An explanation if needed volumes stay."""


async def drain_node(
    client: Client, node: Node, *, spec: NodeSpec | None = None, external_addrs: Sequence[str] | None = None
) -> Drain:
    """Begin to drain a node. A new `spec` and `external_addrs` are stored in the same transaction."""
    tasks = await client.tasks([("node", node.id)])
    drained = replace(spec or node.spec, availability="drain")
    if external_addrs is None:
        await client.update(node, drained)
    else:
        await client.set_external_addrs(node, external_addrs, drained)
    nodes, volumes, services = await client.nodes(), await client.volumes(), await client.services()
    return Drain(
        notices=[*drain_notices(node, nodes, volumes, services, tasks)],
        moves_volumes=any(volume.node_id == node.id and volume.move for volume in volumes),
    )


async def wait_until_drained(
    client: Client, node: Node, on_event: OnDrainEvent = ignore, *, clock: Clock | None = None
) -> Sequence[str]:
    """Wait until the machine can be switched off: its tasks, needed volumes and images are elsewhere, the replacements
    serve, the other nodes route to them, and DNS no longer leads to it. Returns warnings about what was not awaited.

    Raises Conflict if such a volume stays on the node, if a replacement fails, or if the drain is cancelled."""
    clock = clock or SystemClock()
    began_at = clock.now()
    outcome = await _wait_until_replaced(client, node.id, on_event)
    replacements, staying_volumes = outcome.replacements, outcome.staying_volumes
    warnings = describe_problems(replacements)
    warnings += await _list_kills(client, node.id, began_at)
    if any(replacement.state is ReplacementState.FAILED for replacement in replacements):
        advice = f"{node.hostname_or_id} stays drained, and `pyswarm why` has the details"
        raise Conflict("\n".join((*warnings, *staying_volumes, advice)))
    with contextlib.suppress(PermissionDenied):  # a viewer may follow a drain without these checks
        warnings += await _wait_for_images(client, node, on_event)
        if outcome.has_replacements:
            warnings += await _wait_for_routes(client, node.id, on_event)

    async def dns_progress() -> Withdrawal:
        state = await client.dns()
        return withdrawal(node.id, state.addresses, state.names, state.now)

    warnings += await wait_until_withdrawn(dns_progress, on_event)
    if staying_volumes:  # last, so that a user who accepts this can switch the machine off too
        raise Conflict("\n".join((*staying_volumes, *warnings)))
    return warnings


async def _wait_until_replaced(client: Client, node_id: str, on_event: OnDrainEvent) -> _Outcome:
    """Wait until nothing more leaves the node, and no replacement is starting."""

    async def check() -> _Outcome | None:
        # Tasks are read before volumes: a task's end can start the move of its volume, which must not be missed.
        tasks, node, services = await client.tasks(), await client.get(Node, node_id), await client.services()
        held = held_volumes(node, await client.nodes(), await client.volumes(), services, tasks)
        if not held.drained:
            raise Conflict(f"the drain was cancelled: {held.hostname} was set to {node.spec.availability}")
        drain = node.drain or NodeDrain()
        replacements = list_replacements(drain)
        starting = [
            replacement for replacement in replacements if replacement.state is ReplacementState.STARTING
        ]
        staying = {task_id for volume in held.volumes for task_id in volume.staying_tasks}
        remaining = [task for task in tasks_to_drain(node, tasks) if task.id not in staying]
        if move_progress(held):
            on_event(MovingVolumes(held))
        elif starting:
            on_event(StartingReplacements(starting))
        elif remaining:
            on_event(StoppingTasks(remaining))
        else:
            explanation = [str(_explain_held_volumes(node, held))] if held.volumes else []
            return _Outcome(replacements, drain.has_replacements, explanation)
        return None

    # On a busy cluster, events would have this read all tasks many times a second.
    outcome = await read_until(changes(client, check, poll=POLL_INTERVAL), bool)
    assert outcome is not None, "the wait has no timeout"
    return outcome


async def _list_kills(client: Client, node_id: str, since: float) -> list[str]:
    """Return one warning for each service that had a task on the node killed at its stop."""
    ended = (task for task in await client.tasks([("node", node_id)]) if ended_at(task) >= since)
    kills = {task.service_name: kill for task in ended if (kill := describe_kill(task))}
    return [kill_warning(service, kill) for service, kill in sorted(kills.items())]


async def _wait_for_images(client: Client, node: Node, on_event: OnDrainEvent) -> list[str]:
    async for held in changes(client, partial(client.held_images, node.id), poll=POLL_INTERVAL):
        if held.copying:
            on_event(CopyingImages(held.copying))
        elif held.staying:
            return [f"{node.hostname_or_id} still has the only copy of {name_images(held.staying)}"]
        else:
            break
    return []


async def _wait_for_routes(client: Client, node_id: str, on_event: OnDrainEvent) -> list[str]:
    awaited = {node.id: node.hostname_or_id for node in await client.nodes() if node.id != node_id}
    answers = changes(client, client.confirm_routes, poll=POLL_INTERVAL, timeout=ROUTES_TIMEOUT)
    async for unconfirmed in answers:
        awaited = {id: name for id, name in awaited.items() if id in unconfirmed}
        if not awaited:
            break
        on_event(ApplyingRoutes(sorted(awaited.values())))
    hostnames = sorted(awaited.values())
    return [f"{name} may not route to the moved services: see `pyswarm why {name}`" for name in hostnames]


def _explain_held_volumes(node: Node, held: HeldVolumesResponse) -> Conflict:
    if node.status.state == NodeState.DOWN:
        return refusal(held, held.volumes, f"{held.hostname} is down: the drain continues when it returns")
    return refusal(held, held.volumes, move_remedy(held))
