"""Parses a backup secret: NAME=value lines for restic's environment."""

from __future__ import annotations

import re
from collections.abc import Iterator


def without_exports(secret: str) -> str:
    """Return the secret without a shell's `export` before its names."""
    return re.sub(r"(?m)^[ \t\ufeff]*(export[ \t]+)+", "", secret)


def assignments(secret: str) -> Iterator[tuple[int, str, str | None]]:
    """Yield each line's number, name and value, which is None without `=`. Comments are skipped."""
    for number, line in enumerate(map(str.strip, secret.removeprefix("\ufeff").splitlines()), 1):
        if line and not line.startswith("#"):
            name, equals, value = line.partition("=")
            yield number, name, value if equals else None


def quote_warning(secret: str) -> str:
    """Return a warning about quoted values, or "". Removing the quotes would change existing passwords."""
    names = [
        name
        for _, name, value in assignments(without_exports(secret))
        if re.fullmatch(r"""(["']).*\1""", value or "")
    ]
    if not names:
        return ""
    return f"the quotes around {', '.join(names)} in the backup's secret are part of the value, unlike in a shell"
