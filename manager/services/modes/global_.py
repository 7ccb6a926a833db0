"""Global services (global mode, like a DaemonSet): one task on every node that is ready, active and meets the
constraints."""

from collections.abc import Container

from manager.services.rollouts import shutdowns, update
from manager.tasks.slots import ServiceContext, Slot, fill, group, release, settle, shut_down_exited
from pyswarm.objects import Node, TaskState
from pyswarm.rules.tasks.constraints import keeps_tasks, takes_new_tasks


def reconcile(context: ServiceContext) -> None:
    slots = group(context.view.tasks_of_service(context.service.id))
    slots.update((slot.key, slot) for slot in missing_slots(context, slots))
    active: list[Slot] = []
    paused_slots: list[Slot] = []
    for slot in slots.values():
        (active if reconcile_node(context, slot) else paused_slots).append(slot)
    update.advance(context, active, paused_slots)


def missing_slots(context: ServiceContext, slots: Container[str]) -> list[Slot]:
    """Return a new, empty slot for each node that should run the global service but has no slot yet.

    A slot holds the service's tasks on one node. `slots` has the keys of the existing slots."""
    every = ((node, Slot.empty(context.service, node_id=node.id)) for node in context.view.nodes())
    return [slot for node, slot in every if slot.key not in slots and takes_new_tasks(node, context.service)]


def reconcile_node(context: ServiceContext, slot: Slot) -> bool:
    """Reconcile a global service's task on one node. Returns False if the node should have no task, or accepts no new
    tasks."""
    node = context.view.get(Node, slot.node_id)
    if node is None:
        context.remove(slot)
        return False
    if not keeps_tasks(node, context.service):
        if not any(shutdowns.awaits_dependents(context.view, task) for task in slot.live):
            context.shut_down(slot)
        return False
    if not takes_new_tasks(node, context.service):
        shut_down_exited(context, slot)
        if any(task.status.state >= TaskState.ASSIGNED for task in slot.live):
            release(context, slot)  # a task that is already assigned may start once its predecessor is gone
        return False
    if slot.tasks:
        settle(context, slot)
    else:
        fill(context, slot)
    return True
