"""Chooses the task for a request's first attempt, by weighted round robin. Does no I/O.

HAProxy's own balancer cannot make this choice, because it must send every retry elsewhere (see `attempts`).
Instead, each server has an arc of a circle, in proportion to its weight, and each request is one step further along.
"""

from collections.abc import Collection, Iterator, Mapping
from itertools import accumulate, cycle, pairwise

STEPS_MAP = "steps.map"
"""Has the step of each backend that has a task."""
_CIRCLE = 1 << 32
_GOLDEN_RATIO = (1 + 5**0.5) / 2


def step(weights: Mapping[str, int]) -> int:
    """Return a step that visits equal arcs in order, or spreads requests evenly over unequal ones."""
    return int(_CIRCLE / (len(weights) if len(set(weights.values())) == 1 else _GOLDEN_RATIO))


def arcs(weights: Mapping[str, int], outdated: Collection[str]) -> dict[str, str]:
    """Return the entries of a backend's map from ranges of positions to server names.

    If only some servers are `outdated`, each name is followed by one of the other version, as in `s1:s3`."""
    old = [name for name in weights if name in outdated]
    new = [name for name in weights if name not in outdated]
    partners = dict(zip(old, cycle(new))) | dict(zip(new, cycle(old)))
    values = [f"{name}:{partners[name]}" if partners else name for name in weights]
    total = sum(weights.values())
    ends = (_CIRCLE * subtotal // total for subtotal in accumulate(weights.values()))
    return {
        f"{start}:{end - 1}": value for value, (start, end) in zip(values, pairwise((0, *ends)), strict=True)
    }


def arcs_map(backend: str) -> str:
    return f"{backend}.map"


def start(backend: str) -> str:
    """Return the global setting for the first position. It is past the start of an arc, as steps are rounded down."""
    return f"set-var proc.{backend} int({1 << 16})"


def take_turn(backend: str, relay: str, condition: str) -> Iterator[str]:
    """Yield the rules that take a step, store the position in `txn.turn` and its entry in `txn.tasks`, and use the
    server there. If the entry names two servers and `condition` holds, they use the server `relay` instead."""
    position = f"str({backend}),map_str_int({STEPS_MAP}),add(proc.{backend}),mod({_CIRCLE})"
    entry = f"{position},set-var(proc.{backend}),set-var(txn.turn),map_int({arcs_map(backend)})"
    # The step is part of this rule, because a request that a sticky cookie has placed must not take one.
    yield f"use-server {relay} if {{ {entry},set-var(txn.tasks) -m sub : }} {condition}"
    yield "use-server %[var(txn.tasks),field(1,:)] if TRUE"


def avoid_turn(backend: str) -> str:
    """Return the rule that uses the server opposite `txn.turn`: another one, unless it has most of the weight."""
    position = f"var(txn.turn),add({_CIRCLE // 2}),mod({_CIRCLE})"
    return f"use-server %[{position},map_int({arcs_map(backend)}),field(1,:)] if TRUE"
