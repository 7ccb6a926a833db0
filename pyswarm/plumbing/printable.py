"""Makes foreign text safe to show: the text of containers, images, commits, providers and other users."""

import re

SEQUENCE = r"\x1b\[[0-?]*[ -/]*[@-~]|\x1b[()][0-~]"
"""Matches a sequence that sets a colour or a character set, moves the cursor or erases."""
_CONTROL = r"[\x00-\x08\x0b-\x1f\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069\udc80-\udc9f]"
"""Matches C0 and C1 controls except tab and newline, Unicode's line separators and direction controls, and the C1
bytes of a file name that is not UTF-8."""


def plain(text: str) -> str:
    """Return the text without colours and cursor movements, and with a space for each line break or other control."""
    if text.isprintable():
        return text
    return re.sub(rf"{_CONTROL}|[\t\n]", " ", re.sub(SEQUENCE, "", text))


def plain_lines(output: str) -> list[str]:
    """Split a program's output into `plain` lines that keep their indentation."""
    return [plain(line.expandtabs()) for line in output.splitlines()]


def one_line(text: str) -> str:
    """Return the text's printable words, separated by single spaces."""
    return " ".join("".join(c if c.isprintable() else " " for c in plain(text)).split())


def escaped(text: str) -> str:
    """Return the text with Python's escapes in place of line breaks and other unprintable characters."""
    if text.isprintable():
        return text
    return "".join(char if char.isprintable() else repr(char)[1:-1] for char in text)


def escape_controls(text: str) -> str:
    """Escape each control except tab and newline as JSON does, so that a JSON document keeps its values."""
    return re.sub(_CONTROL, lambda control: f"\\u{ord(control[0]):04x}", text)
