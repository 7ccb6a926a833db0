"""Reads and describes the outcome that the leader has stored for a drain. Does no I/O."""

from collections.abc import Iterable, Mapping

from pyswarm.objects import DrainedState, DrainPhase, NodeDrain
from pyswarm.rules.services.convergence.replacements import Replacement, ReplacementState

_PROBLEMS: Mapping[ReplacementState, str] = {
    ReplacementState.BLOCKED: "cannot start on another node",
    ReplacementState.WAS_BROKEN: "was not awaited, because it did not work before the drain",
    ReplacementState.FAILED: "does not work on its new node",
}
MAX_NAMED = 5
"""The most replicas whose problems a diagnosis lists."""
_STATES: Mapping[DrainedState, ReplacementState] = {
    "starting": ReplacementState.STARTING,
    "blocked": ReplacementState.BLOCKED,
    "was_broken": ReplacementState.WAS_BROKEN,
    "failed": ReplacementState.FAILED,
}
_PHASES: Mapping[DrainPhase, str] = {
    "moving": "Its drain is still moving replicas.",
    "done": "Its drain could not move every replica.",
    "failed": "Its drain has failed.",
}


def list_replacements(drain: NodeDrain) -> list[Replacement]:
    """Return the replacements that are starting or have been given up."""
    return [
        Replacement(
            replica.name, _STATES[replica.state], str(replica.reason or ""), replica.awaits_dependency
        )
        for replica in drain.replicas
        if replica.state in _STATES
    ]


def describe_problems(replacements: Iterable[Replacement]) -> list[str]:
    """Return a line for each replica that has been given up."""
    lines: list[str] = []
    for replacement in replacements:
        if replacement.state in _PROBLEMS:
            problem = f"{replacement.replica} {_PROBLEMS[replacement.state]}"
            lines.append(f"{problem}: {replacement.cause}" if replacement.cause else problem)
    return lines


def describe_drain(drain: NodeDrain | None) -> list[str]:
    """Return sentences on a node's drain, with its phase first; none if no replica is left to report."""
    if drain is None or not drain.replicas:
        return []
    failed_first = sorted(
        list_replacements(drain), key=lambda item: item.state is not ReplacementState.FAILED
    )
    problems = describe_problems(failed_first)
    sentences = [_PHASES[drain.phase], *(f"{problem.rstrip('.')}." for problem in problems[:MAX_NAMED])]
    if len(problems) > MAX_NAMED:
        sentences.append(f"Replicas that are not listed: {len(problems) - MAX_NAMED}.")
    return sentences
