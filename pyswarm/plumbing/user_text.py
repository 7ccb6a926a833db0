"""Decodes the files and secrets that users write. Does no I/O."""

from pyswarm.errors import Invalid


def decode(data: bytes, name: str) -> str:
    """Return UTF-8 text without its byte order mark. Raises Invalid, which begins with `name` and quotes no data."""
    try:
        text = data.decode("utf-8-sig")
    except UnicodeDecodeError as error:
        line = error.object.count(b"\n", 0, error.start) + 1
        raise Invalid(f"{name} is not UTF-8 (line {line}): save it as UTF-8") from None
    refuse_nul(text, name)
    return text


def refuse_nul(text: str, name: str) -> None:
    """Raise Invalid for NUL bytes. They are valid UTF-8, so a file in UTF-16 could otherwise pass as text."""
    if "\0" in text:
        raise Invalid(f"{name} contains NUL bytes, as a file in UTF-16 does: save it as UTF-8")
