"""Reconciles replicated services, so that each service has the requested number of replicas and each replica has a live
task."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from manager.services.modes.scale_down import slots_to_remove
from manager.services.rollouts import drain, update
from manager.tasks.records import has_only_replica
from manager.tasks.slots import ServiceContext, Slot, create_without_start, fill, group, settle
from pyswarm.identity.workloads import keeps_replica_containers

MAX_NEW_TASKS = 500
"""The maximum number of tasks created in one pass of the control loop. The rest follow in the next pass, which keeps
transactions bounded."""


def reconcile(context: ServiceContext) -> None:
    """Add or remove slots to match the replica count, reconcile each slot's tasks, and advance any update or drain."""
    every = group(context.view.tasks_of_service(context.service.id))
    slots = {key: slot for key, slot in every.items() if slot.tasks}
    excess = len(slots) - context.service.replicas
    if excess > 0:
        for slot in slots_to_remove(context.view, context.service, list(slots.values()), excess):
            context.remove(slot)
            del slots[slot.key]
    for slot in slots.values():
        _update_only_replica(context, slot)
        settle(context, slot)
    if context.service.spec.stopped:
        if keeps_replica_containers(context.service.spec):
            for slot in (*slots.values(), *new_slots(context, every, -excess)):
                create_without_start(context, slot)
        return
    for slot in new_slots(context, every, -excess):
        fill(context, slot)
    update.advance(context, list(slots.values()))
    drain.advance(context, list(slots.values()))


def _update_only_replica(context: ServiceContext, slot: Slot) -> None:
    """Keep `Task.only_replica` current, since scaling does not replace a task."""
    only_replica = has_only_replica(context.service)
    for task in slot.live:
        if task.only_replica != only_replica:
            context.put(slot, replace(task, only_replica=only_replica))


def new_slots(context: ServiceContext, every: Mapping[str, Slot], count: int) -> list[Slot]:
    """Return `count` empty slots for new replicas of a service, using the lowest free replica numbers.

    At most MAX_NEW_TASKS slots are returned. If `count` is larger, another reconcile pass is scheduled for the rest.
    """
    slots: list[Slot] = []
    number = 0
    while len(slots) < min(count, MAX_NEW_TASKS):
        number += 1
        slot = Slot.empty(context.service, number)
        slot = every.get(slot.key, slot)
        if not slot.tasks:
            slots.append(slot)
    if count > MAX_NEW_TASKS:
        context.wake_at(context.service_key, context.now)
    return slots
