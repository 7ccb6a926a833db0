"""Convert the summaries of `pyswarm status` to JSON for the browser, which shows them without judging them again."""

from dataclasses import asdict, replace
from typing import Any

from pyswarm.diagnosis.explanations import Answer
from pyswarm.diagnosis.stacks import ServiceSummary, ServiceVerdict, StackSummary, State
from pyswarm.docker import human
from web.views.fixes import for_advice

# `Any`: JSON.


def of_stack(stack: StackSummary) -> dict[str, Any]:
    """Serialize a stack. Its services, its releases and its repository report their own problems."""
    of_services = {service.problem for service in stack.services}
    return {
        "id": stack.name,
        "level": stack.level,
        "state": stack.state,
        "running": stack.running,
        "desired": stack.desired,
        "revision": stack.revision and asdict(stack.revision),
        "preview": stack.preview and asdict(stack.preview),
        "waiting_branches": stack.waiting_branches,
        "preview_obstacle": stack.preview_obstacle,
        "addresses": [asdict(address) for address in stack.addresses],
        "volumes": [asdict(volume) for volume in stack.volumes],
        "maintenance": stack.maintenance,
        "closed": stack.closed,
        "problems": [
            {**asdict(problem), "fixes": for_advice([problem.remedy])}
            for problem in stack.problems
            if problem not in of_services and problem.about != stack.name
        ],
    }


def of_service(service: ServiceSummary) -> dict[str, Any]:
    return {
        "level": service.level,
        "state": service.state,
        "running": service.running,
        "desired": service.desired,
        "addresses": [asdict(address) for address in service.addresses],
        **({"schedule": asdict(service.schedule)} if service.schedule else {}),
    }


def answer_of(verdict: ServiceVerdict) -> Answer:
    """Return the diagnosis with only the problem's effect, its cause and what happens to its data, each said once."""
    answer, problem = verdict.answer, verdict.problem
    if problem is None:
        return answer
    cause = f"{human.capitalize_word(problem.cause.rstrip('.'))}."
    still_serves = verdict.state == State.UPDATE_FAILED
    effect = "The update failed, and the earlier version still runs." if still_serves else answer.said[0]
    lines = (cause,) if answer.well else tuple(dict.fromkeys((effect, cause, *answer.of_data)))
    return replace(answer, said=lines, todo=(problem.remedy,) if problem.remedy else ())
