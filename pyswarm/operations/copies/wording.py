"""Describes a temporary copy's plan, for the terminal and the web UI."""

from collections.abc import Iterator
from datetime import tzinfo

from pyswarm.api import CopyPlan, CopyStackRequest
from pyswarm.identity.stack_names import member_key
from pyswarm.next_steps import advised
from pyswarm.operations.backups.restore_wording import describe_origin
from pyswarm.rules.backups.times import format_time


def describe_time(plan: CopyPlan, zone: tzinfo | None = None) -> str:
    return (
        f"as of {format_time(plan.past.at, zone)}, from {describe_origin(plan.past)}"
        if plan.past
        else "as it is now"
    )


def describe_details(plan: CopyPlan, request: CopyStackRequest, zone: tzinfo | None = None) -> Iterator[str]:
    original = request.original
    if plan.past and int(request.at) > int(plan.past.at):
        yield f"That is the latest time up to {format_time(request.at, zone)} that can be reached."
    services = ", ".join(member_key(request.stack, name) for name in plan.services)
    yield f"Runs {services} from revision {plan.code.revision}, closed to the outside. {original} is not changed."
    yield from (f"{text}." for text in plan.left_out)
    if plan.scrubbing:
        yield "Scrubs the data first. For the rows as they were, use --no-scrub."
    if request.excluded:
        yield f"Leaves {', '.join(request.excluded)} empty."
    yield from describe_withheld(plan, original)


def describe_withheld(plan: CopyPlan, original: str) -> Iterator[str]:
    if names := (*plan.withheld_variables, *plan.withheld_files):
        yield (
            f"Gets new or empty values for {', '.join(names)}. To pass one on to all temporary copies, first run "
            f"`pyswarm stack env set {original} --copies --from {original} NAME`."
        )


def advise(plan: CopyPlan, name: str) -> Iterator[str]:
    """Say how to use a copy that has started."""
    for service in (name for name in plan.databases if name in plan.services):
        yield advised(
            t"Query it in `pyswarm exec -it {service} sh`, or run `pyswarm database dump {service}`"
        )
    yield advised(t"It is removed in a day. To keep it, run `pyswarm stack keep {name}`")
    yield advised(t"To remove it now, run `pyswarm stack rm {name}`")
