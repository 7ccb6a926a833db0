"""The matching rule common to all of Docker's filters. Does no I/O."""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence

from pyswarm.errors import Invalid

Filters = Mapping[str, Sequence[str]]
"""Filters as a mapping from each key to its values."""


def by_key(pairs: Iterable[tuple[str, str]], known: Collection[str] = ()) -> Filters:
    """Group filter values by key. If `known` is given, raises Invalid for any other key."""
    found: dict[str, list[str]] = {}
    for key, value in pairs:
        if known and key not in known:
            raise Invalid(f"invalid filter '{key}': use one of {', '.join(known)}")
        found.setdefault(key, []).append(value)
    return found


def met(filters: Filters, holds: Callable[[str, str], bool]) -> bool:
    """Return whether an object passes the filters: at least one value of every key must match, and for label keys all
    values must."""
    return all(
        (all if key.endswith("label") else any)(holds(key, value) for value in values)
        for key, values in filters.items()
    )
