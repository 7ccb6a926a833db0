"""Deliberate faults, each of which a simulation must find with a known seed."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from unittest.mock import patch

from tests.sim.history import Outcome


@dataclass(frozen=True, slots=True)
class Mutant:
    invariant: str
    target: str
    replacement: object
    seed: int

    def find_seed(self, play: Callable[[int], Outcome], seeds: Iterable[int]) -> int | None:
        """Return the first seed whose history violates the invariant with this fault, and passes without it."""
        for seed in seeds:
            with patch(self.target, self.replacement):
                error = play(seed).error
            if str(error).startswith(f"{self.invariant}:") and play(seed).error is None:
                return seed
        return None


def print_seeds(mutants: Mapping[str, Mutant], play: Callable[[int], Outcome]) -> int:
    """Search for each mutant's seed, and return the exit code."""
    survivors = 0
    for name, mutant in mutants.items():
        seed = mutant.find_seed(play, (mutant.seed, *range(2000)))
        survivors += seed is None
        print(f"{name:60}  {'SURVIVES' if seed is None else seed}", flush=True)
    return 1 if survivors else 0
