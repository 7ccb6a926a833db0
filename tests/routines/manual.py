"""Takes commands and settings from the manual's own text."""

from __future__ import annotations

import re
from collections.abc import Mapping

import yaml

from tests.e2e.example_stacks import ROOT

HOW_DO_I = "docs/how-do-i.md"


def headings(page: str) -> list[str]:
    return re.findall(r"^##+ (.+)", (ROOT / page).read_text(), re.MULTILINE)


def commands(heading: str, page: str = HOW_DO_I) -> list[str]:
    """Return a section's commands, without their comments."""
    lines = "".join(_blocks(page, heading, "sh")).splitlines()
    return [re.sub(r"\s+# .*", "", line) for line in lines]


def setting(heading: str, page: str = HOW_DO_I) -> dict:
    """Return a section's first piece of a Compose file."""
    return yaml.safe_load(_blocks(page, heading, "yaml")[0])


def with_names(command: str, names: Mapping[str, str]) -> str:
    """Put the reader's own names in place of the example's. `shop` matches in `shop_db`, but not in `shops`."""
    if not names:
        return command
    alternatives = "|".join(map(re.escape, sorted(names, key=len, reverse=True)))
    return re.sub(rf"(?<![a-z0-9])(?:{alternatives})(?![a-z0-9])", lambda match: names[match[0]], command)


def _blocks(page: str, heading: str, language: str) -> list[str]:
    _, found, rest = (ROOT / page).read_text().partition(f"## {heading}\n")
    assert found, f"{page} has no section {heading!r}"
    section = rest.partition("\n##")[0]
    blocks = re.findall(rf"```{language}\n(.*?)```", section, re.DOTALL)
    assert blocks, f"the section {heading!r} of {page} has no block of {language}"
    return blocks
