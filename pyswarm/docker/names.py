"""Object names: generating random ones, suggesting corrections for misspelled ones, and filtering by name."""

from collections.abc import Iterable
lazy import difflib

from pyswarm.docker import expressions
from pyswarm.plumbing.clock import IdSource

_LEFT = (
    "calm",
    "brave",
    "quick",
    "bright",
    "gentle",
    "keen",
    "merry",
    "proud",
    "sharp",
    "warm",
    "wise",
    "bold",
)
_RIGHT = (
    "otter",
    "heron",
    "maple",
    "comet",
    "cedar",
    "raven",
    "tulip",
    "delta",
    "ember",
    "lotus",
    "robin",
    "fjord",
)


def random_name(ids: IdSource) -> str:
    """Generate a name from two words, as Docker does, and a number."""
    number = int(ids.new_id(), 36)
    return f"{_LEFT[number % 12]}_{_RIGHT[number // 12 % 12]}_{number // 144 % 10000:04d}"


def similar_names(word: str, names: Iterable[str]) -> list[str]:
    """Return the names that are `word` with a stack's prefix or a bind's, or else the closest match, if any."""
    known = list(names)
    prefixed = sorted({name for name in known if name.endswith((f"_{word}", f"_bind-{word}"))})
    return prefixed or difflib.get_close_matches(word, known, n=1)


def did_you_mean(word: str, names: Iterable[str]) -> str:
    """Return ` (did you mean shop_web?)` for a name that is misspelled or lacks its stack prefix, or "" if none is
    similar. If several stacks have the name, it offers up to three of them."""
    found = similar_names(word, names)
    more = f" or {len(found) - 3} more" if len(found) > 3 else ""
    return f" (did you mean {' or '.join(found[:3])}{more}?)" if found else ""


def part_of(wanted: str, name: str) -> bool:
    """Return whether a name filter, which is a regular expression, matches the name."""
    return wanted == name or expressions.found(wanted, name)
