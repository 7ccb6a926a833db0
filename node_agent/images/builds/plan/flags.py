"""Reads the flags of an instruction, such as `--chown=app`."""

from collections.abc import Callable, Sequence

from pyswarm.errors import Invalid
from pyswarm.images.instructions import Instruction


class Flags:
    """The flags of one instruction. Raises Invalid for one that is not `allowed`."""

    def __init__(
        self, instruction: Instruction, allowed: Sequence[str], expand: Callable[[str], str]
    ) -> None:
        self._expand = expand
        self._values: dict[str, list[str]] = {}
        self._without_value: set[str] = set()
        for flag in instruction.flags:
            name, equals, value = flag.removeprefix("--").partition("=")
            if name not in allowed:
                raise Invalid(f"{instruction.keyword} has no flag --{name}: use --{', --'.join(allowed)}")
            if equals:
                self._values.setdefault(name, []).append(value)
            else:
                self._without_value.add(name)

    def unexpanded(self, name: str) -> Sequence[str]:
        """Return all values of a flag that may be repeated, as they are written."""
        if name in self._without_value:
            raise Invalid(f"--{name} has no value: write --{name}=VALUE")
        return self._values.get(name, ())

    def value(self, name: str) -> str | None:
        """Return a flag's expanded value, or None if it is absent or empty."""
        values = self.unexpanded(name)
        if not values:
            return None
        return self._expand(values[-1]) or None

    def is_on(self, name: str, *, default: bool = False) -> bool:
        if name in self._without_value:
            return True
        value = self.value(name)
        return default if value is None else parse_boolean(f"--{name}", value)


def parse_boolean(name: str, text: str) -> bool:
    if text.lower() in ("1", "t", "true"):
        return True
    if text.lower() in ("0", "f", "false"):
        return False
    raise Invalid(f"{name} must be true or false")


def parse_choice[Choice: str](name: str, text: str, choices: Sequence[Choice]) -> Choice:
    for choice in choices:
        if choice == text.lower():
            return choice
    raise Invalid(f"{name}={text} is not supported: use {' or '.join(choices)}")
