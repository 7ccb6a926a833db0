"""Runs simulations on all cores. Each depends only on its seed, so they need no coordination."""

import gc
import multiprocessing
import os
from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import Future, ProcessPoolExecutor
from functools import partial

from tests.sim.history import STEPS_PER_HISTORY, Outcome, Play, play
from tests.sim.mutants import find_failure

CHUNK = 10
"""The number of histories that a process is given at a time."""


class Pool:
    """A pool of processes that run simulations: `with Pool() as pool: ...`"""

    def __init__(self, jobs: int | None = None) -> None:
        context = multiprocessing.get_context("spawn")
        self._executor = ProcessPoolExecutor(
            jobs or os.cpu_count(), mp_context=context, initializer=_initialize_worker
        )

    def __enter__(self) -> Pool:
        return self

    def __exit__(self, *error: object) -> None:
        self._executor.shutdown(cancel_futures=True)

    def play(
        self, seeds: Sequence[int], steps: int = STEPS_PER_HISTORY, play: Play = play
    ) -> Iterator[Outcome]:
        """Return the outcome of each seed, in order."""
        return self._executor.map(partial(_play_in_worker, play, steps), seeds, chunksize=CHUNK)

    def find_failures(self, names: Iterable[str], seeds: Sequence[int]) -> dict[str, Future[Outcome | None]]:
        """Return, for each bug, the error of the first history that found it, or None if the bug survives."""
        return {name: self._executor.submit(_find_failure_in_worker, name, seeds) for name in names}


def _initialize_worker() -> None:
    """Turn off garbage collection, which would take a sixth of the time. A history ends before its garbage matters."""
    gc.freeze()
    gc.disable()


def _play_in_worker(play: Play, steps: int, seed: int) -> Outcome:
    try:
        return _picklable(play(seed, steps))
    finally:
        gc.collect()


def _find_failure_in_worker(name: str, seeds: Sequence[int]) -> Outcome | None:
    gc.enable()  # the search for one bug may take hundreds of histories
    try:
        found = find_failure(name, seeds)
    finally:
        gc.disable()
    return _picklable(found) if found is not None else None


def _picklable(outcome: Outcome) -> Outcome:
    """Make the outcome safe to send between processes, by converting its error to text."""
    if outcome.error is not None:
        outcome.error = AssertionError(f"{type(outcome.error).__name__}: {outcome.error}")
    return outcome
