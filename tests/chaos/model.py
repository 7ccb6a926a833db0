"""The sequential model of one named object: which responses its clients may get. Does no I/O.

The state is the object's value, or "" if it does not exist. Values are never reused, so an update based on a value that
was read is a compare-and-set.

A removed service lingers until its containers have exited. Reads no longer find it, but its name is not free yet, and
removing it again is not an error.
"""

from dataclasses import dataclass
from typing import Literal

from tests.chaos.linearizability import Model, Operation

Value = str


@dataclass(frozen=True, slots=True)
class Create:
    """The response is `done`, `refused` (the name is taken), or `gone` (a removed object still holds the name)."""

    value: Value

    def __str__(self) -> str:
        return f"create {self.value}"


@dataclass(frozen=True, slots=True)
class Change:
    """Overwrite the value that was read. The response is `done`, `gone` (that object was removed, though another may
    have its name) or `refused` (it has changed since). The cluster itself also changes a service, by recording an
    update's progress, so a refusal implies nothing about the value."""

    read: Value
    value: Value

    def __str__(self) -> str:
        return f"change {self.read} to {self.value}"


@dataclass(frozen=True, slots=True)
class Remove:
    """The response is `done` or `gone`."""

    def __str__(self) -> str:
        return "remove"


@dataclass(frozen=True, slots=True)
class Read:
    """The response is the value, or None if the object does not exist."""

    def __str__(self) -> str:
        return "read"


Action = Create | Change | Remove | Read
Outcome = Literal["done", "refused", "gone"]


def step(state: Value, operation: Operation) -> Value | None:
    """Implement `Model.step`. The state "" means that the object does not exist."""
    answer: Outcome | Value | None = operation.answer
    match operation.action, answer:
        case Create(value), "done" if not state:
            return value
        case Create(), "refused" if state:
            return state
        case Change(read, value), "done" if state == read:
            return value
        case Change(), "refused" if state:
            return state
        case Change(read), "gone" if state != read:
            return state
        case Remove(), "gone" if not state:
            return state
        case Remove(), "done" if state:
            return ""
        case Read(), value if (value or "") == state:
            return state
        case _:
            return None


def effect(state: Value, operation: Operation) -> Value:
    """Return the state after a pending operation takes effect."""
    match operation.action:
        case Create(value) if not state:
            return value
        case Change(read, value) if state == read:
            return value
        case Remove():
            return ""
        case _:
            return state


def lingering_step(state: Value, operation: Operation) -> Value | None:
    """Like `step`, for an object that lingers after its removal."""
    match operation.action, operation.answer:
        case (Create(), "gone") | (Change(), "refused") | (Remove(), "done") if not state:
            return state
        case _:
            return step(state, operation)


OBJECT: Model[Value] = Model("", step, effect)
"""The model of a named object that does not exist at first."""
LINGERING: Model[Value] = Model("", lingering_step, effect)
"""The model of a service or a network, which lingers after its removal."""
