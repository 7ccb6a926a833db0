"""Releases of programs that pyswarm drives and that must not do its work. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

Numbers = tuple[int, ...]

KNOWN_FAULTS: Sequence[tuple[str, Numbers, Numbers, str]] = (
    ("etcd", (0,), (3, 4), "it knows no learners, with which managers join"),
    ("etcd", (3, 4), (3, 4, 21), "it can lose what it has acknowledged when it is killed"),
    ("etcd", (3, 5), (3, 5, 6), "it can lose or corrupt its data when it is killed"),
)
"""program, first version with the fault, first without, what is wrong."""


def faults(program: str, version: Numbers) -> Iterator[tuple[Numbers, str]]:
    """For each fault of this release the first one without, and what is wrong."""
    for name, first, mended, why in KNOWN_FAULTS:
        if name == program and first <= version < mended:
            yield mended, why
