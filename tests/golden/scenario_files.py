"""Splits a text scenario into commands and their expected output."""

from collections.abc import Iterator

SEPARATOR = "----"


def blocks(text: str) -> Iterator[tuple[list[str], str]]:
    """(lines up to the separator, expected output) of each block."""
    for block in text.strip("\n").split("\n\n"):
        commands, found, expected = block.partition(f"\n{SEPARATOR}\n")
        if not found:
            commands, expected = block.removesuffix(f"\n{SEPARATOR}"), ""
        yield commands.splitlines(), expected
