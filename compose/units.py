"""Parses and formats sizes and numbers in the notation that Compose uses, which is Go's."""

import re

from pyswarm.docker import units


def parse_size(text: str) -> int | None:
    """Return the bytes of a size such as `64m`, or a negative number such as `-1` (no limit); None if it is invalid."""
    if text.startswith("-"):
        return parse_integer(text)
    return None if text.strip().lower().endswith("i") else units.parse_size(text)  # Compose rejects `1Gi`


def parse_integer(text: str) -> int | None:
    """Parse a decimal integer; None if it is invalid."""
    return int(text) if re.fullmatch(r"[-+]?\d{1,30}", text) else None


def parse_float(text: str) -> float | None:
    """Parse a decimal number; None if it is invalid."""
    if not re.fullmatch(r"[-+]?(\d+(\.\d*)?|\.\d+)([eE][-+]?\d{1,3})?", text):
        return None
    return float(text)


def number_text(value: int | float) -> str:
    """Format a number as Go's %v does: 1.5, 1, 100000, 1e+06, 1e-05."""
    if isinstance(value, int):
        return str(value)
    if value != value or value in (float("inf"), float("-inf")):
        return {"inf": "+Inf", "-inf": "-Inf"}.get(str(value), "NaN")
    if not value:
        return "0"
    digits, power = _shortest(abs(value))
    sign = "-" if value < 0 else ""
    if power < -4 or power >= 6:
        fraction = f".{digits[1:]}" if len(digits) > 1 else ""
        return f"{sign}{digits[0]}{fraction}e{'-' if power < 0 else '+'}{abs(power):02d}"
    if power < 0:
        return f"{sign}0.{'0' * (-power - 1)}{digits}"
    digits = digits.ljust(power + 1, "0")
    whole, fraction = digits[: power + 1], digits[power + 1 :]
    return f"{sign}{whole}.{fraction}" if fraction else f"{sign}{whole}"


def _shortest(value: float) -> tuple[str, int]:
    """Return the fewest significant digits that identify `value`, and the power of ten of the first digit."""
    mantissa, _, exponent = repr(value).partition("e")
    whole, _, fraction = mantissa.partition(".")
    digits = whole + fraction
    power = len(whole) - 1 + int(exponent or "0")
    stripped = digits.lstrip("0")
    power -= len(digits) - len(stripped)
    return stripped.rstrip("0") or "0", power
