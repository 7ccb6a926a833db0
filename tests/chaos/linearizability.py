"""Checks whether a history is linearizable: Wing and Gong's search with Lowe's memoization, as in Porcupine.

A history is the clients' operations on one key, with the times of their calls and responses. It is linearizable if
every operation can be assigned an instant between those two times, such that a single copy of the key would have given
the same responses. An operation without a response may have taken effect at any time after its call, or never.

The search tries every possible order. An operation can come next if it was called no later than the earliest response
among the remaining operations. Each combination of completed operations and resulting state is tried only once.
"""

import math
from collections.abc import Callable, Hashable, Iterable, Sequence
from dataclasses import dataclass
from typing import Any

NEVER = math.inf


@dataclass(frozen=True, slots=True)
class Operation:
    """One call by one client. All times are in seconds, from the same clock."""

    client: str
    action: Any
    """The request. It is typed Any because each model has its own request types."""
    answer: Any
    """The response. It is meaningless if the operation is pending."""
    called: float
    answered: float = NEVER

    @property
    def pending(self) -> bool:
        """Whether there was no response, so that the operation may or may not have taken effect."""
        return self.answered == NEVER

    def __str__(self) -> str:
        until = "?" if self.pending else f"{self.answered:.3f}"
        answer = "no answer" if self.pending else f"{self.answer}"
        return f"{self.called:9.3f} .. {until:>9}  {self.client:10} {self.action} -> {answer}"


@dataclass(frozen=True, slots=True)
class Model[StateT: Hashable]:
    """The sequential specification: how a single copy of the key behaves."""

    initial: StateT
    step: Callable[[StateT, Operation], StateT | None]
    """Returns the state after the operation, or None if its response is impossible in this state. Pending operations
    use `effect` instead."""
    effect: Callable[[StateT, Operation], StateT]
    """Returns the state after a pending operation that took effect."""


@dataclass(frozen=True, slots=True)
class Verdict:
    """The result of the search. `placed` is the longest valid order of operations. If the history is not linearizable,
    `stuck` holds the candidates for the next operation, none of which is valid in `state`."""

    linearizable: bool
    placed: tuple[Operation, ...]
    stuck: tuple[Operation, ...] = ()
    state: Hashable = None

    def __str__(self) -> str:
        if self.linearizable:
            return f"linearizable: {len(self.placed)} operations"
        lines = ["not linearizable. The last operations that can be put in order:"]
        lines += [f"    {operation}" for operation in self.placed[-8:]]
        lines += [f"then the state is {self.state}, and none of these can come next:"]
        lines += [f"    {operation}" for operation in self.stuck]
        return "\n".join(lines)


def check[StateT: Hashable](history: Iterable[Operation], model: Model[StateT]) -> Verdict:
    """Check whether one key's history is linearizable. This takes linear time if few operations overlap or are
    pending."""
    operations = sorted(history, key=lambda operation: (operation.called, operation.answered))
    return _Search(operations, model).run()


class _Search[StateT: Hashable]:
    """A depth-first search over (completed operations, state). `done` is a bit set of the operations, in call order."""

    def __init__(self, operations: Sequence[Operation], model: Model[StateT]) -> None:
        self._operations = operations
        self._model = model
        self._answered = sum(1 << i for i, operation in enumerate(operations) if not operation.pending)
        self._seen: set[tuple[int, StateT]] = set()

    def run(self) -> Verdict:
        done, state = 0, self._model.initial
        path: list[tuple[int, int, StateT]] = []
        """For each step: the operation's index, and the completed operations and the state before it."""
        best: tuple[list[int], int, StateT] = ([], 0, state)
        tries = [iter(self._next(done, state))]
        while self._answered & ~done:
            following = next(tries[-1], None)
            if following is None:
                tries.pop()
                if not tries:
                    return self._refuted(*best)
                _, done, state = path.pop()
                continue
            index, after = following
            if (done | 1 << index, after) in self._seen:
                continue
            path.append((index, done, state))
            done, state = done | 1 << index, after
            self._seen.add((done, state))
            tries.append(iter(self._next(done, state)))
            if len(path) > len(best[0]):
                best = ([i for i, _, _ in path], done, state)
        return Verdict(True, tuple(self._operations[i] for i, _, _ in path))

    def _next(self, done: int, state: StateT) -> Iterable[tuple[int, StateT]]:
        """Yield the operations that may come next, each with the state after it."""
        for index in self._candidates(done):
            operation = self._operations[index]
            if operation.pending:
                after = self._model.effect(state, operation)
                if after != state:  # a pending operation without effect can be treated as never run
                    yield index, after
            elif (answered := self._model.step(state, operation)) is not None:
                yield index, answered

    def _candidates(self, done: int) -> list[int]:
        """Return the remaining operations that were called before any remaining operation got its response."""
        found: list[int] = []
        first_answer = NEVER
        index = _lowest_clear(done)
        while index < len(self._operations):
            operation = self._operations[index]
            if operation.called > first_answer:
                break
            if not done >> index & 1:
                found.append(index)
                first_answer = min(first_answer, operation.answered)
            index += 1
        return [i for i in found if self._operations[i].called <= first_answer]

    def _refuted(self, placed: Sequence[int], done: int, state: StateT) -> Verdict:
        return Verdict(
            False,
            tuple(self._operations[i] for i in placed),
            tuple(self._operations[i] for i in self._candidates(done)),
            state,
        )


def _lowest_clear(bits: int) -> int:
    """Return the position of the lowest bit that is not set."""
    return (~bits & (bits + 1)).bit_length() - 1
