"""The rules for a replacement that gives a stack a copy of another's data: who may ask, its risks and its
steps."""

from collections.abc import Iterator
from dataclasses import replace

from manager.auth.rbac import Access
from manager.core.planner import Transaction
from manager.core.staged import Staged
from manager.core.state import View
from manager.tasks.slots import ServiceContext, create, group
from pyswarm.errors import Invalid, NoSuchObject, PermissionDenied
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Closure, DueScrub, Reason, Service, StackOrder, Volume
from pyswarm.plumbing.grouping import group_by
from pyswarm.rules.data.mounts import database_sources
from pyswarm.rules.services.steps import find_steps
from pyswarm.rules.tasks.closure import describe_closure
from pyswarm.rules.tasks.states import is_job, of_service
from pyswarm.rules.volumes.volume_owners import display_name
from pyswarm.status.risks import RiskCode, new_risk

DATABASE_WAIT = 120.0
"""Seconds for which due `pre_deploy` commands wait for a database that cannot start."""


def authorize_refresh(view: View, access: Access, stack: str, source: str) -> None:
    """Raise unless these are two deployed stacks, and the user is an operator of both."""
    for name in (stack, source):
        if not name or not access.may("operator", name):
            raise PermissionDenied(
                f"{access.name} may not copy the data of stack {source} to stack {stack}: this requires the operator "
                "role for both"
            )
    access.authorize_data(source)
    if stack == source:
        raise Invalid(
            f"stack {stack} cannot be refreshed from itself: name another stack, or leave out --from"
        )
    for name in (stack, source):
        if not view.revisions(name):
            raise NoSuchObject("stack", name)


def hold_for_migration(tx: Transaction, stack: str) -> None:
    """Keep the apps from starting on the copied data until their commands have ended. Those need the databases."""
    for service in list(tx.view.stack(stack).members(Service)):
        if service.spec.pre_deploy and not (is_job(service) or database_sources(service)):
            tx.put(
                replace(
                    service, data_replaced_at=tx.now, pre_deploy_job="", held_until=tx.now + DATABASE_WAIT
                )
            )


def describe_scrub(view: View, stack: str) -> DueScrub | None:
    """Return the mark for the data that the stack gets from another, or None if it has no scrub."""
    names = sorted(
        s.spec.name for s in view.stack(stack).members(Service) if s.spec.scrub and not s.pending_delete
    )
    return DueScrub(services=tuple(names)) if names else None


def list_steps(view: View, stack: str) -> list[Service]:
    """Return the stack's services whose completion others await, which is how a Compose file migrates."""
    services = [service for service in view.stack(stack).members(Service) if not service.pending_delete]
    names = find_steps(service.spec for service in services)
    return [s for s in services if s.spec.name in names and s.spec.cron is None and not s.spec.stopped]


def repeat_steps(tx: Transaction, stack: str) -> list[str]:
    """Give each step a new run, and return their ids. They have completed only on the data that is replaced."""
    steps = list_steps(tx.view, stack)
    for step in steps:
        if job := step.job_status:
            tx.put(replace(step, job_status=replace(job, iteration=job.iteration + 1, last_execution=tx.now)))
            continue
        context = ServiceContext(tx.view, step, tx.now)
        for slot in group(of_service(step, tx.view.tasks_of_service(step.id))).values():
            if slot.tasks and not slot.live:
                tx.put(create(context, slot))
    return [step.id for step in steps]


def find_refreshed_stacks(staged: Staged) -> Iterator[Reason]:
    committed = [
        (after.replacement, after)
        for before, after in staged.changed(Volume)
        if after
        and after.replacement
        and after.replacement.source_stack
        and after.replacement.state == "committed"
        if before is None or before.replacement is None or before.replacement.state != "committed"
    ]
    for (stack, source), pairs in group_by(
        committed, lambda pair: (pair[0].stack, pair[0].source_stack)
    ).items():
        services = staged.view.stack(stack).members(Service)
        hosts = sorted({route.host for service in services for route in service.spec.domains})
        serving = f", which serves {', '.join(hosts[:3])}," if hosts else ""
        names = ", ".join(sorted(display_name(volume) for _, volume in pairs))
        text = f"stack {stack}{serving} gets a copy of the data of {source} in place of its own in {names}"
        yield new_risk(RiskCode.DATA_REPLACED, text, stack=stack, source=source)


def find_closed_stacks(staged: Staged) -> Iterator[Reason]:
    """Warn if one volume's new data closes a stack that runs. A refresh says that in its plan."""
    operations = (volume for _, volume in staged.changed(Volume) if volume and volume.operation)
    stacks = {stack_of(v) for v in operations if not (v.replacement and v.replacement.source_stack)}
    for before, record in staged.changed(StackOrder):
        if (
            record
            and record.id in stacks
            and record.copy.is_closed
            and not (before and before.copy.is_closed)
        ):
            text = f"stack {record.id}: {describe_closure(record.id, Closure(original=record.copy.original))}"
            yield new_risk(RiskCode.STACK_CLOSED, text.removesuffix("."), stack=record.id)
