"""Parses a backup secret: NAME=value lines for restic's environment.

A value is the rest of its line, even where a shell would drop quotes or a comment. Any other reading would change the
passwords of existing repositories, so a new repository gets no password that can be read in two ways."""

import re
from collections.abc import Iterator

from pyswarm.errors import Invalid
from pyswarm.plumbing import user_text

_SURPRISES = (
    (
        r"""^(["']).*\1$""",
        "the quotes around {} in the backup's secret are part of the value, unlike in a shell",
    ),
    (r"\s#", "the comment after {} in the backup's secret is part of the value, unlike in a shell"),
    (r"^\s", "the space after {}= in the backup's secret is part of the value"),
    ("\ufffd", "the value of {} in the backup's secret is not UTF-8"),
)
"""Patterns of values that their writer has probably meant differently, each with its warning."""


def decode(data: bytes) -> str:
    """Return a secret's text. Existing repositories may have a password in which bytes were replaced, so this must
    replace them too. `check_new_password` keeps such a password from a new repository."""
    return data.decode("utf-8-sig", "replace")


def without_exports(secret: str) -> str:
    """Return the secret without a shell's `export` before its names."""
    return re.sub(r"(?m)^[ \t\ufeff]*(export[ \t]+)+", "", secret)


def assignments(secret: str) -> Iterator[tuple[int, str, str | None]]:
    """Yield each line's number, name and value, which is None without `=`. Comment lines are skipped. Raises
    Invalid if the secret is not text."""
    user_text.refuse_nul(secret, "the backup's secret")
    for number, line in enumerate(map(str.strip, secret.removeprefix("\ufeff").splitlines()), 1):
        if line and not line.startswith("#"):
            name, equals, value = line.partition("=")
            yield number, name, value if equals else None


def value_warnings(secret: str) -> list[str]:
    """Return the warnings about the secret's values, which they do not quote."""
    return [
        warning.format(name)
        for name, value in variables_in(secret).items()
        for pattern, warning in _SURPRISES
        if re.search(pattern, value)
    ]


def check_new_password(secret: str) -> None:
    """Raise Invalid if a new repository would get another password than the one that the user has written down."""
    password = variables_in(secret).get("RESTIC_PASSWORD", "")
    if any(re.search(pattern, password) for pattern, _ in _SURPRISES):
        raise Invalid(
            "new backups would not open with the password that you chose: write it directly after "
            "RESTIC_PASSWORD=, without quotes or a comment, and save the file as UTF-8"
        )


def variables_in(secret: str) -> dict[str, str]:
    """Return the variables that a secret sets."""
    return {name: value or "" for _, name, value in assignments(without_exports(secret))}
