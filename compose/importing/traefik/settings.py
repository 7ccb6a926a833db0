"""Reads Traefik's dotted settings from text that may hold Compose variables."""

import re
from collections.abc import Iterator, Mapping
from typing import cast

from compose.importing.document import Data, as_list

Settings = Mapping[str, str]
"""Values by dotted key in lower case."""

VARIABLE = re.compile(r"\$\$|\$(\w+)|\$\{(\w++)(?:[^{}]|\{[^{}]*\})*\}")
"""An escaped dollar sign, or a variable with its name."""


class Unconvertible(Exception):
    """A router that cannot become a domain. The message gives the reason."""


def has_variable(text: str) -> bool:
    return "$" in text.replace("$$", "")


def canonical(text: str) -> str:
    """Return a name in lower case, with each variable as `${name}`, so that its spellings are equal."""
    return VARIABLE.sub(lambda match: f"${{{match[1] or match[2]}}}", text).strip().lower()


def split(text: str, separator: str = ",") -> list[str]:
    """Return the non-empty items of a list. Separators inside variables do not count."""
    return [item for match in re.finditer(_until(separator), text) if (item := match[0].strip())]


def _until(separator: str) -> str:
    return f"(?:{VARIABLE.pattern}|[^{separator}])+"


def is_true(text: str | None) -> bool:
    return (text or "").lower() in ("true", "t", "1")


def flatten(value: object, key: str = "") -> Iterator[tuple[str, str]]:
    """Yield the settings of nested mappings. An empty mapping switches its section on."""
    if isinstance(value, dict) and value:
        for name, child in cast(Data, value).items():  # parsed from YAML or TOML
            yield from flatten(child, f"{key}.{name}" if key else name)
    else:
        items = as_list(True if value == {} else cast(object, value))  # undoes the narrowing
        yield (
            canonical(key),
            ",".join(str(item).lower() if isinstance(item, bool) else str(item) for item in items),
        )


def read_labels(labels: object) -> dict[str, str]:
    """Return the settings of a mapping, or of a list of `key=value`."""
    if not isinstance(labels, list):
        return dict(flatten(labels))
    keys = (re.match(_until("="), str(label)) for label in as_list(cast(object, labels)))  # as above
    return {canonical(key[0]): key.string[key.end() + 1 :].strip() for key in keys if key}


def sections(settings: Settings, prefix: str = "") -> dict[str, dict[str, str]]:
    """Group the settings `PREFIXname.rest` by name. A section's own value has the empty key."""
    grouped: dict[str, dict[str, str]] = {}
    for key, value in settings.items():
        if key.startswith(prefix):
            name, _, rest = key.removeprefix(prefix).partition(".")
            grouped.setdefault(name, {})[rest] = value
    return grouped


def is_on(settings: Settings, section: str) -> bool:
    """Return whether a section such as `tls` is switched on, which any setting inside it also does."""
    if section in settings:
        return settings[section].lower() not in ("false", "f", "0")
    return any(key.startswith(f"{section}.") for key in settings)
