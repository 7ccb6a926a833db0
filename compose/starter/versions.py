"""Chooses a runtime's version from a project's statement, in the notations of npm, PEP 440 and Poetry."""

import re
from collections.abc import Sequence

_CLAUSE = re.compile(r"(?P<operator>[<>]=?|!=|\^|~=)?\s*[a-z=~-]*(?P<version>\d{1,4}(?:\.\d{1,4}){0,2})")

_NODE_CODENAMES = {
    "lts/gallium": "16",
    "lts/hydrogen": "18",
    "lts/iron": "20",
    "lts/jod": "22",
    "lts/krypton": "24",
}

type _Version = tuple[int, ...]


def choose_version(statement: str, preferred: Sequence[str]) -> str | None:
    """Return the first preferred version that the statement allows, or else the one that it names, at the same
    precision. Returns None for a statement without a number, such as `lts/*`."""
    statement = re.sub(
        r"(\S+) - (\S+)", r">=\1 <=\2", _NODE_CODENAMES.get(statement.strip().lower(), statement)
    )
    alternatives = [clauses for part in statement.split("||") if (clauses := _CLAUSE.findall(part))]
    if not alternatives:
        return None
    for version in preferred:
        for clauses in alternatives:
            if all(_allows(operator, _numbers(bound), _numbers(version)) for operator, bound in clauses):
                return version
    _, named = alternatives[0][0]
    return ".".join(named.split(".")[: len(_numbers(preferred[0]))])


def is_older(version: str, other: str) -> bool:
    return _numbers(version) < _numbers(other)


def _numbers(version: str) -> _Version:
    return tuple(map(int, version.split(".")))


def _allows(operator: str, bound: _Version, series: _Version) -> bool:
    """Return whether some release of a series, such as 3.14, satisfies a clause."""
    bound_series = bound[: len(series)]
    match operator:
        case ">" | ">=":
            return series >= bound_series
        case "<=":
            return series <= bound_series
        case "<":
            return series < bound_series or (series == bound_series and any(bound[len(series) :]))
        case "!=":
            return series != bound
        case "^":
            return series[0] == bound[0] and series >= bound_series
        case "~=":
            fixed = bound[:-1]
            return series[: len(fixed)] == fixed and series >= bound_series
        case _:
            return series[: len(bound)] == bound_series
