"""Reconciles replicated services, so that each service has the requested number of replicas and each replica has a live
task."""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from manager.core.state import View
from manager.scheduler.place import removal_order
from manager.services.rollouts import drain, update
from manager.tasks.records import has_only_replica
from manager.tasks.slots import ServiceContext, Slot, create_without_start, fill, group, settle
from pyswarm.identity.workloads import HAS_COMPOSE_NAMES, is_project_service, keeps_replica_containers
from pyswarm.objects import Service, Task
from pyswarm.rules.tasks.states import running

MAX_NEW_TASKS = 500
"""The maximum number of tasks created in one pass of the control loop. The rest follow in the next pass, which keeps
transactions bounded."""


def reconcile(context: ServiceContext) -> None:
    """Add or remove slots to match the replica count, reconcile each slot's tasks, and advance any update or drain."""
    every = group(context.view.tasks_of_service(context.service.id))
    slots = {key: slot for key, slot in every.items() if slot.tasks}
    excess = len(slots) - context.service.replicas
    if excess > 0:
        for slot in _slots_to_remove(context.view, context.service, list(slots.values()), excess):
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


def _slots_to_remove(view: View, service: Service, slots: Sequence[Slot], count: int) -> list[Slot]:
    """Choose `count` replicas (slots) to remove. Those without a live task go first, and the scheduler's
    `removal_order` ranks the rest.

    In a Compose project and with `volumes_per_slot`, the highest-numbered ones are removed instead, so that the
    remaining ones are numbered 1 to n. Otherwise the first replica goes last if other services may rely on it."""
    if service.spec.volumes_per_slot or is_project_service(service.spec):
        return sorted(slots, key=lambda slot: -slot.number)[:count]
    if count < len(slots):
        slots = [slot for slot in slots if not _is_relied_on(service, slot)]
    idle = [slot for slot in slots if not slot.live]
    if len(idle) >= count:
        return idle[-count:]
    by_task = {_representative(slot).id: slot for slot in slots if slot.live}
    order = removal_order(view, service, [_representative(slot) for slot in by_task.values()])
    return [*idle, *(by_task[task.id] for task in order[: count - len(idle)])]


def _is_relied_on(service: Service, slot: Slot) -> bool:
    """Return whether this is the first replica, and shares its volumes or answers to `PROJECT-SERVICE-1`."""
    answers = HAS_COMPOSE_NAMES.holds(service.spec) and any(map(running, slot.live))
    return slot.number == 1 and (answers or bool(service.spec.task.container.shared_with))


def _representative(slot: Slot) -> Task:
    """Return the task that represents the slot: its running task, or else its newest."""
    tasks = slot.live or slot.tasks
    return next((t for t in reversed(tasks) if running(t)), tasks[-1])
