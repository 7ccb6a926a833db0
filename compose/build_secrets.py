"""Keeps the values of build secrets out of the env files and variables that a revision stores."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass

from compose import dotenv
from compose.errors import ComposeErrors
from compose.read import decode

_PLACEHOLDER = "# {name} is a build secret, which the cluster does not store: set it again to build\n"


@dataclass(frozen=True, slots=True)
class EnvFile:
    text: str
    statements: Sequence[dotenv.Statement]

    @classmethod
    def parse(cls, data: bytes) -> EnvFile | None:
        """Return None for another kind of file, such as an env file with `format: raw`."""
        try:
            source = decode(data, "")
            return cls(source.text, dotenv.list_statements(source))
        except ComposeErrors:
            return None

    def without(self, names: Collection[str]) -> bytes | None:
        """Return the file with a comment in place of these variables, or None if it has none of them."""
        parts: list[str] = []
        offset = 0
        for statement in self.statements:
            if statement.name in names:
                parts += (self.text[offset : statement.start], _PLACEHOLDER.format(name=statement.name))
                offset = statement.end
        return "".join((*parts, self.text[offset:])).encode() if parts else None


def find_build_only(
    secrets: Mapping[str, str], needed: Collection[str], files: Iterable[EnvFile]
) -> dict[str, str]:
    """Return the variables whose values reach only build secrets, each with such a secret's name.

    `secrets` has the variables that build secrets read, and `needed` those that anything else reads. A variable in an
    env file passes either use on to the variables that its value refers to."""
    references: dict[str, set[str]] = {}
    for statement in (statement for file in files for statement in file.statements):
        references.setdefault(statement.name, set()).update(statement.references)
    kept = _follow(dict.fromkeys(needed, ""), references)
    return {name: secret for name, secret in _follow(secrets, references).items() if name not in kept}


def _follow(start: Mapping[str, str], references: Mapping[str, set[str]]) -> dict[str, str]:
    """Add the variables that those in `start` are made of, each with the entry of one that leads to it."""
    reached, pending = dict(start), sorted(start)
    while pending:
        name = pending.pop()
        for reference in sorted(references.get(name, set()) - reached.keys()):
            reached[reference] = reached[name]
            pending.append(reference)
    return reached
