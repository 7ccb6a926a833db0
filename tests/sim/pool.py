"""Runs simulations on all cores. Each depends only on its seed, so they need no coordination."""

from __future__ import annotations

import gc
import multiprocessing
import os
from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import Future, ProcessPoolExecutor
from functools import partial

from tests.sim.history import STEPS_PER_HISTORY, Outcome, play
from tests.sim.mutants import hunt

CHUNK = 10
"""Histories that a process plays before it asks for more."""


class Pool:
    """A pool of processes that run simulations: `with Pool() as pool: ...`"""

    def __init__(self, jobs: int | None = None) -> None:
        context = multiprocessing.get_context("spawn")
        self._executor = ProcessPoolExecutor(
            jobs or os.cpu_count(), mp_context=context, initializer=_prepared
        )

    def __enter__(self) -> Pool:
        return self

    def __exit__(self, *error: object) -> None:
        self._executor.shutdown(cancel_futures=True)

    def play(self, seeds: Sequence[int], steps: int = STEPS_PER_HISTORY) -> Iterator[Outcome]:
        """The outcome of each seed, in order."""
        return self._executor.map(partial(_played, steps), seeds, chunksize=CHUNK)

    def hunt(self, names: Iterable[str], seeds: Sequence[int]) -> dict[str, Future[Outcome | None]]:
        """Return, for each bug, the error of the first history that found it, or None if the bug survives."""
        return {name: self._executor.submit(_hunted, name, seeds) for name in names}


def _prepared() -> None:
    """Turn off garbage collection, which would take a sixth of the time. A history ends before its garbage matters."""
    gc.freeze()
    gc.disable()


def _played(steps: int, seed: int) -> Outcome:
    try:
        return _packed(play(seed, steps))
    finally:
        gc.collect()


def _hunted(name: str, seeds: Sequence[int]) -> Outcome | None:
    gc.enable()  # the search for one bug may take hundreds of histories
    try:
        found = hunt(name, seeds)
    finally:
        gc.disable()
    return _packed(found) if found is not None else None


def _packed(outcome: Outcome) -> Outcome:
    """An outcome that can travel between processes: its error as plain text."""
    if outcome.error is not None:
        outcome.error = AssertionError(f"{type(outcome.error).__name__}: {outcome.error}")
    return outcome
