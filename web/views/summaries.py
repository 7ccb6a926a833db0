"""Convert the summaries of `pyswarm status` to JSON for the browser, which shows them without judging them again."""

from __future__ import annotations

from dataclasses import asdict
from typing import Any

from pyswarm.diagnosis.explanations import Answer
from pyswarm.diagnosis.stacks import ServiceSummary, StackSummary, State
from pyswarm.docker import human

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
        "kept_data": stack.kept_data,
        "problems": [
            asdict(problem)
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


def problem_lines(service: ServiceSummary, answer: Answer) -> tuple[str, ...]:
    """Return the effect of a service's problem, then its cause, then what happens to its data, each said once."""
    if service.problem is None:
        return answer.said
    cause = f"{human.capitalize_word(service.problem.cause.rstrip('.'))}."
    if answer.well:
        return (cause,)
    still_serves = service.state == State.UPDATE_FAILED
    effect = "The update failed, and the earlier version still runs." if still_serves else answer.said[0]
    return tuple(dict.fromkeys((effect, cause, *answer.of_data)))
