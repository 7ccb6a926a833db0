"""Chooses the task for a request's first attempt, by weighted round robin. Does no I/O.

HAProxy's own balancer cannot make this choice, because it must send every retry elsewhere (see `attempts`).
Instead, each server has an arc of a circle, in proportion to its weight, and each request is one step further along.
"""

from collections.abc import Mapping
from itertools import accumulate, pairwise

STEPS_MAP = "steps.map"
"""Has the step of each backend that has a task."""
_CIRCLE = 1 << 32
_GOLDEN_RATIO = (1 + 5**0.5) / 2


def step(weights: Mapping[str, int]) -> int:
    """Return a step that visits equal arcs in order, or spreads requests evenly over unequal ones."""
    return int(_CIRCLE / (len(weights) if len(set(weights.values())) == 1 else _GOLDEN_RATIO))


def arcs(weights: Mapping[str, int]) -> dict[str, str]:
    """Return the entries of a backend's map from ranges of positions to server names."""
    total = sum(weights.values())
    ends = (_CIRCLE * subtotal // total for subtotal in accumulate(weights.values()))
    return {
        f"{start}:{end - 1}": name for name, (start, end) in zip(weights, pairwise((0, *ends)), strict=True)
    }


def arcs_map(backend: str) -> str:
    return f"{backend}.map"


def start(backend: str) -> str:
    """Return the global setting for the first position. It is past the start of an arc, as steps are rounded down."""
    return f"set-var proc.{backend} int({1 << 16})"


def take_turn(backend: str) -> str:
    """Return the rule that takes a step, stores the position in `txn.turn`, and uses the server there."""
    position = f"str({backend}),map_str_int({STEPS_MAP}),add(proc.{backend}),mod({_CIRCLE})"
    return _use_server(backend, f"{position},set-var(proc.{backend}),set-var(txn.turn)")


def avoid_turn(backend: str) -> str:
    """Return the rule that uses the server opposite `txn.turn`: another one, unless it has most of the weight."""
    return _use_server(backend, f"var(txn.turn),add({_CIRCLE // 2}),mod({_CIRCLE})")


def _use_server(backend: str, position: str) -> str:
    return f"use-server %[{position},map_int({arcs_map(backend)})] if TRUE"
