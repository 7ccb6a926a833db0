"""The matching rule common to all of Docker's filters. Pure."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence

from pyswarm.errors import Invalid

Filters = Mapping[str, Sequence[str]]
"""The values of each key."""


def by_key(pairs: Iterable[tuple[str, str]], known: Collection[str] = ()) -> Filters:
    """Group filter values by key. If `known` is given, raises Invalid for any other key."""
    found: dict[str, list[str]] = {}
    for key, value in pairs:
        if known and key not in known:
            raise Invalid(f"invalid filter '{key}': one of {', '.join(known)}")
        found.setdefault(key, []).append(value)
    return found


def met(filters: Filters, holds: Callable[[str, str], bool]) -> bool:
    """Return whether at least one value of every key matches, and all values of label keys."""
    return all(
        (all if key.endswith("label") else any)(holds(key, value) for value in values)
        for key, values in filters.items()
    )
