"""Messages of the Control service about the variables that are stored with a stack."""

from dataclasses import field

from pyswarm.plumbing.message import Message, dataclass
from pyswarm.specs import StrMap


@dataclass(frozen=True, slots=True, kw_only=True)
class VariablesRequest(Message):
    stack: str
    reveal: bool = False
    """Include the values, which needs the operator role. Otherwise they are empty."""
    for_deploy: bool = False
    """Reveal only the present values, for interpolation. The deployer role is enough for that."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReplacedVariable(Message):
    """A value that a stored variable had until it was replaced or removed."""

    name: str
    value: str = field(default="", repr=False)
    at: float = 0.0


@dataclass(frozen=True, slots=True, kw_only=True)
class VariableValues(Message):
    values: StrMap = field(default_factory=dict[str, str])
    operators: StrMap = field(default_factory=dict[str, str])
    """For each variable that an operator other than the caller has set or removed: that operator's name."""
    generated: tuple[str, ...] = ()
    """The variables whose values the leader made."""
    replaced: tuple[ReplacedVariable, ...] = ()
    """Those of the last 14 days, the oldest first."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ChangeVariablesRequest(Message):
    """Sets and removes variables in one transaction, and keeps the others. The stack need not exist."""

    stack: str
    values: StrMap = field(default_factory=dict[str, str])
    unset: tuple[str, ...] = ()
    accepted_risks: tuple[str, ...] | None = None
    """As in CreateRequest."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PassVariablesRequest(Message):
    """Stores the values that these variables have in the stack `original` with `stack`, which need not exist."""

    stack: str
    original: str = ""
    names: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class StackKeyRequest(Message):
    stack: str
    create: bool = False
    """Create the stack's age key if it has none. The stack need not exist."""
    wrapped_key: str = ""
    """The data key of a SOPS file, encrypted to the stack's key."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StackKeyResponse(Message):
    public_key: str = ""
    """Empty if the stack has no key."""
    data_key: bytes = field(default=b"", repr=False)
    """Empty if the stack's key does not decrypt `wrapped_key`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class VariableRecipe(Message):
    """An entry of `x-pyswarm.generate`."""

    name: str
    length: int
    alphabet: str


@dataclass(frozen=True, slots=True, kw_only=True)
class GenerateVariablesRequest(Message):
    """Stores a random value for each variable that is unset or empty, in one transaction. The response has no values,
    and names in `generated` the variables that got one."""

    stack: str
    recipes: tuple[VariableRecipe, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class CheckRestoreRequest(Message):
    """Asks which passwords and migrations differ from those with which restored or copied data was written."""

    volumes: tuple[str, ...] = ()
    """The names of the volumes that get the data together."""
    source: str = ""
    """The name of the volume from which the first of them gets it."""
    written_at: float | None = None
    """The time of the backup, or None for the source's current data."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DataWarnings(Message):
    warnings: tuple[str, ...] = ()
