"""Skips steps in a rollback, because an old version's migration may refuse a newer schema. Does no I/O.

A skipped step gets a task that is born complete, so its dependents start, and it runs again only if it changes."""

from collections.abc import Collection, Iterable, Iterator
from dataclasses import replace

from manager.core.planner import Transaction
from manager.tasks.slots import ServiceContext, Slot, create, group
from pyswarm.api import DeployResponse
from pyswarm.errors import Invalid
from pyswarm.identity.stack_names import member_key, member_name
from pyswarm.objects import Service, TaskState
from pyswarm.rules.services.steps import find_completion
from pyswarm.rules.tasks.constraints import takes_new_tasks
from pyswarm.rules.tasks.states import holds_resources, is_global, is_job, of_service


def resolve_names(stack: str, names: Iterable[str], steps: Collection[str]) -> list[str]:
    """Return the full names of these steps. Raises Invalid if one is not among the stack's `steps`."""
    resolved: set[str] = set()
    for name in names:
        step = next((full for full in (member_name(stack, name), name) if full in steps), None)
        if step is None:
            known = ", ".join(member_key(stack, full) for full in sorted(steps))
            raise Invalid(
                f"stack {stack}: {name} cannot be skipped, because no service of that revision awaits it with "
                f"`service_completed_successfully`: {f'its steps are {known}' if known else 'it has no steps'}"
            )
        resolved.add(step)
    return sorted(resolved)


def apply(tx: Transaction, steps: Collection[str], response: DeployResponse) -> DeployResponse:
    """Skip these steps of a staged rollback, and return its response with that change."""
    for service in filter(None, map(tx.view.service_named, steps)):
        _skip(tx, service)
    actions = (action for action in response.actions if not (action.retry and action.name in steps))
    warnings = (
        f"step {name} is skipped: it counts as completed, and runs when it next changes" for name in steps
    )
    return replace(response, actions=tuple(actions), warnings=(*response.warnings, *warnings))


def _skip(tx: Transaction, service: Service) -> None:
    """Stop the step's runs, and record its current version as completed without running it."""
    context = ServiceContext(tx.view, service, tx.now)
    for slot in _list_slots(context):
        if slot.tasks and find_completion(slot.tasks[::-1], context.clean):
            continue
        for task in slot.live:
            context.set_desired_state(
                slot, task, TaskState.SHUTDOWN if holds_resources(task) else TaskState.REMOVE
            )
        task = create(context, slot)
        status = replace(task.status, state=TaskState.COMPLETE, message="skipped by a rollback")
        desired = TaskState.COMPLETE if is_job(service) else TaskState.SHUTDOWN
        context.put(slot, replace(task, desired_state=desired, status=status, skipped=True))
    for task in context.puts.values():
        tx.put(task)


def _list_slots(context: ServiceContext) -> Iterator[Slot]:
    """Yield each slot that the step needs to complete, whether or not it has had a task."""
    view, service = context.view, context.service
    existing = group(of_service(service, view.tasks_of_service(service.id)))
    if is_global(service):
        slots = [
            Slot.empty(service, node_id=node.id) for node in view.nodes() if takes_new_tasks(node, service)
        ]
    else:
        count = service.spec.mode.total_completions if is_job(service) else service.replicas
        # Scaling down can leave gaps in the numbers.
        numbers = [slot.number for slot in existing.values() if slot.tasks]
        unused = [number for number in range(1, count + 1) if number not in numbers]
        slots = [
            Slot.empty(service, number) for number in (*numbers, *unused[: max(0, count - len(numbers))])
        ]
    return (existing.get(slot.key, slot) for slot in slots)
