"""Builds regular expressions for patterns with wildcards, without exponential backtracking."""

from collections.abc import Sequence


def join_with_wildcards(runs: Sequence[str]) -> str:
    """Return a regular expression that matches like `".*".join(runs)`. Each run must have a fixed width.

    The earliest match of a middle run leaves the most text for the others, so no later one is tried."""
    first, *others = runs
    middle = "".join(f"(?>.*?{run})" for run in others[:-1])
    return f"(?s){first}{middle}.*{others[-1]}" if others else f"(?s){first}"
