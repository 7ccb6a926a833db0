"""Finds and masks the passwords in URLs. Does no I/O."""

import re

_MASK = "***"
_LOGIN = r'(?:(?!://)[^\s"])+(?=@)'
"""Reaches the last `@` before the next URL, because users often leave `@`, `/` and `#` in a password unescaped."""
_PORT = r"""\d{1,5}[/?#,;']"""
_NAME = r"[\w.-]{0,40}?(?:password|passwd|pwd|pass)="
_PATTERNS = tuple(
    re.compile(rf"({before})({password})", re.IGNORECASE)
    for before, password in (
        (rf'://[^\s"/:\[]*:(?!{_PORT})', _LOGIN),  # postgres://app:PASSWORD@db
        (rf"[?&]{_NAME}", r"""[^\s"&]*[^\s"&']"""),  # jdbc:mysql://db/app?password=PASSWORD
        (rf";{_NAME}", r"""\{[^{}]*\}|[^\s";]*[^\s";']"""),  # jdbc:sqlserver://db;password=PASSWORD
        (r"jdbc:oracle:\w+:\w+/", r'[^\s"]{1,256}(?=@)'),  # jdbc:oracle:thin:app/PASSWORD@db
        (r"\w:(?!//)", r'[^\s"]{1,256}(?=@(?:tcp|unix)\()'),  # Go's app:PASSWORD@tcp(db)
    )
)
_VARIABLE = re.compile(r"\$\{\w+\}|\$[A-Z][A-Z_]+")


def mask_passwords(text: str) -> str:
    """Return the text with `***` for the password of each URL in it. A variable such as `${PASSWORD}` stays."""
    if "@" in text or "=" in text:
        for pattern in _PATTERNS:
            text = pattern.sub(_mask, text)
    return text


def find_passwords(text: str) -> list[str]:
    """Return the password of each URL in the text, as it is written there."""
    if "@" not in text and "=" not in text:
        return []
    return [password for pattern in _PATTERNS for _, password in pattern.findall(text)]


def _mask(match: re.Match[str]) -> str:
    before, password = match.groups()
    return match[0] if _VARIABLE.fullmatch(password) else before + _MASK
