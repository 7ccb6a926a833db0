"""Chooses which replicas (slots) to remove when a service is scaled down, by reversing the scheduler's ranking."""

from __future__ import annotations

from collections.abc import Sequence

from manager.core.state import View
from manager.scheduler.place import removal_order
from manager.tasks.slots import Slot
from pyswarm.identity.workloads import HAS_COMPOSE_NAMES, is_project_service
from pyswarm.objects import Service, Task
from pyswarm.rules.tasks.states import running


def slots_to_remove(view: View, service: Service, slots: Sequence[Slot], count: int) -> list[Slot]:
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
