"""The rule that all of docker's filters follow, whatever they choose among; pure."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence

from pyswarm.errors import Invalid

Filters = Mapping[str, Sequence[str]]
"""The values of each key."""


def by_key(pairs: Iterable[tuple[str, str]], known: Collection[str] = ()) -> Filters:
    """Raises Invalid for a key that is not among the `known` ones, if any are named."""
    found: dict[str, list[str]] = {}
    for key, value in pairs:
        if known and key not in known:
            raise Invalid(f"invalid filter '{key}': one of {', '.join(known)}")
        found.setdefault(key, []).append(value)
    return found


def met(filters: Filters, holds: Callable[[str, str], bool]) -> bool:
    """Whether one value of every key holds; of labels, all."""
    return all(
        (all if key.endswith("label") else any)(holds(key, value) for value in values)
        for key, values in filters.items()
    )
