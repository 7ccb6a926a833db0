"""Holds a replica stopped, and starts it again, as `docker stop` and `docker start` do. Does no I/O.

The hold is recorded on all tasks of the slot (`Task.held`), and lasts until the slot gets a new task."""

from dataclasses import replace

from manager.core.planner import Transaction
from manager.services.modes.replicated import new_slots
from manager.tasks.slots import ServiceContext, Slot, create, fill, group
from pyswarm.errors import Conflict, Invalid, NotFound
from pyswarm.identity.workloads import STAYS_STOPPED, is_project_service
from pyswarm.objects import Service, Task
from pyswarm.rules.tasks.states import is_job, slot_key, updating


def hold(tx: Transaction, service: Service, task_id: str) -> None:
    """Stop the replica that a task belongs to, and keep it from being replaced. Raises Conflict if an update is about
    to replace it, which would end the hold."""
    if not STAYS_STOPPED.holds(service.spec) or is_job(service) or service.spec.standalone:
        raise Invalid(f"service {service.spec.name} cannot keep a single replica stopped: scale it instead")
    context, slot = _slot_of(tx, service, task_id)
    if updating(service) and not all(map(context.clean, slot.live)):
        raise Conflict(
            f"service {service.spec.name} is being updated, so its container would not stay stopped: "
            "try again when the update has finished"
        )
    context.shut_down(slot)
    for task in slot.tasks:
        tx.put(replace(task, held=True, held_by=tx.by))


def release(tx: Transaction, service: Service, task_id: str, *, commanded: bool = False) -> None:
    """Give the replica that a task belongs to a new task, if it is held or is a Compose project's and has exited."""
    context, slot = _slot_of(tx, service, task_id)
    has_exited = is_project_service(service.spec) and not is_job(service) and slot.tasks and not slot.live
    if not slot.held and not has_exited:
        return
    if service.spec.stopped:
        raise Conflict(f"service {service.spec.name} is stopped: start the service instead")
    if commanded and is_project_service(service.spec):
        tx.put(replace(create(context, slot), commanded=True))
        return
    fill(context, slot)
    for task in context.puts.values():
        tx.put(task)


def release_all(tx: Transaction, service: Service) -> None:
    """Release the held replicas of a changed service, except those that its update is going to replace."""
    if service.spec.stopped or not STAYS_STOPPED.holds(service.spec):
        return
    context = ServiceContext(tx.view, service, tx.now)
    for slot in group(tx.view.tasks_of_service(service.id)).values():
        if slot.held and context.clean(slot.tasks[-1]):
            release(tx, service, slot.tasks[-1].id)


def start_project_service(tx: Transaction, service: Service) -> None:
    """Start the containers of a project's service that was stopped, whatever its restart policy. Outdated ones are left
    to its update."""
    context = ServiceContext(tx.view, service, tx.now)
    for slot in group(tx.view.tasks_of_service(service.id)).values():
        if slot.newest is not None and not slot.live and context.clean(slot.newest):
            # Its reconciler lets it start, once this transaction has also restarted its dependencies.
            tx.put(create(context, slot))


def start_on_command(tx: Transaction, service: Service) -> None:
    """Start each container of a project's service that does not run, and create those that are missing."""
    context = ServiceContext(tx.view, service, tx.now)
    slots = group(tx.view.tasks_of_service(service.id))
    existing = [slot for slot in slots.values() if slot.tasks]
    for slot in (*existing, *new_slots(context, slots, service.replicas - len(existing))):
        if slot.number <= service.replicas and not slot.live:
            tx.put(replace(create(context, slot), commanded=True))


def _slot_of(tx: Transaction, service: Service, task_id: str) -> tuple[ServiceContext, Slot]:
    task = tx.view.get(Task, task_id)
    if task is None or task.service_id != service.id:
        raise NotFound(f"service {service.spec.name} has no task {task_id}")
    return ServiceContext(tx.view, service, tx.now), group(tx.view.tasks_of_slot(task))[slot_key(task)]
