"""The parts that objects of many kinds share: their metadata, and the reason for a status."""

from collections.abc import Iterator

from pyswarm.plumbing.message import Message, dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class Meta(Message):
    """The metadata of every stored object.

    `version` is the store revision of its last write, which compare-and-set checks. It is 0 until the object is first
    written."""

    version: int = 0
    created_at: float = 0.0
    updated_at: float = 0.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Reference(Message):
    """An object that a message reveals, or without `kind` and `id`, a stack."""

    kind: str = ""
    id: str = ""
    stack: str = ""
    """Says who may read of the object once it is gone. "" needs a role for the whole cluster."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Part(Message):
    """A piece of a message, for the readers who may see all its `references`. See `pyswarm.status.phrases`."""

    text: str = ""
    references: tuple[Reference, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class StoredPhrase(Message):
    """The parts of a message that another field of the record has as plain text."""

    parts: tuple[Part, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class Argument(Message):
    """One detail of a `Reason`, as a name and a value. An example is `nodes=3`."""

    name: str
    value: str = ""
    parts: tuple[Part, ...] = ()
    """The parts of `value`, if it was given as a phrase."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Reason(Message):
    """A structured explanation of why an object is in its state. Program logic uses only `code` and `arguments`; `text`
    is only for display.

    Create, store and read reasons with `pyswarm.status.reasons`."""

    code: str
    """The kind of reason: a value of `pyswarm.status.codes.Code`, or an unknown code that a newer pyswarm version
    wrote."""
    arguments: tuple[Argument, ...] = ()
    causes: tuple[Reason, ...] = ()
    since: float = 0.0
    """The Unix time since which the object has continuously had a reason with this code. It is 0 if unknown, and for a
    reason that is nested in another reason's `causes`."""
    text: str = ""
    """The reason as a sentence. The pyswarm version that creates the reason renders and stores this text, so that
    versions that do not know the code can still display it."""
    parts: tuple[Part, ...] = ()
    """The parts of `text`, if it was given as a phrase. A code with a template has them in its arguments."""
    next_steps: tuple[str, ...] = ()
    """The command lines that `text` advises, if the code has no template. See `pyswarm.next_steps`."""

    def __str__(self) -> str:
        return self.text or self.code

    def argument(self, name: str) -> str:
        """Return the value of an argument; "" if it is not set."""
        return next((each.value for each in self.arguments if each.name == name), "")

    def walk(self) -> Iterator[Reason]:
        """Yield this reason, then its causes, depth first."""
        yield self
        for cause in self.causes:
            yield from cause.walk()

    def find(self, code: str) -> Reason | None:
        """Return this reason or the first of its causes that has the code."""
        return next((each for each in self.walk() if each.code == code), None)
