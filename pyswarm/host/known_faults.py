"""Lists the versions of external programs that pyswarm must not use because they have serious bugs. Does no I/O."""

from collections.abc import Iterator, Sequence

Numbers = tuple[int, ...]

KNOWN_FAULTS: Sequence[tuple[str, Numbers, Numbers, str]] = (
    (
        "etcd",
        (0,),
        (3, 4),
        "this version does not support learners (non-voting members), which managers need to join",
    ),
    ("etcd", (3, 4), (3, 4, 21), "this version can lose acknowledged writes when it is killed"),
    ("etcd", (3, 5), (3, 5, 6), "this version can lose or corrupt its data when it is killed"),
)
"""The known serious bugs, each as (program, first affected version, first fixed version, description)."""


def faults(program: str, version: Numbers) -> Iterator[tuple[Numbers, str]]:
    """Yield the known serious bugs in this version of `program`, each as (version that fixed it, description)."""
    for name, first, fixed, why in KNOWN_FAULTS:
        if name == program and first <= version < fixed:
            yield fixed, why
