"""Takes commands and settings from the manual's own text."""

import re
import shlex
from collections.abc import Iterator, Mapping

import yaml

from tests.e2e.example_stacks import ROOT

HOW_DO_I = "docs/how-do-i.md"
_BLOCK = re.compile(r"(?:Save this as `(\S+)`:\n\n)?```(\w+)\n(.*?)```", re.DOTALL)


def headings(page: str) -> list[str]:
    return re.findall(r"^##+ (.+)", (ROOT / page).read_text(), re.MULTILINE)


def commands(heading: str, page: str = HOW_DO_I) -> list[str]:
    """Return a section's commands, without their comments."""
    lines = "".join(_blocks(page, heading, "sh")).replace("\\\n", "").splitlines()
    return [re.sub(r"\s+# .*", "", line) for line in lines]


def prompted_commands(heading: str, page: str) -> list[str]:
    """Return the commands that a section shows with their output."""
    return re.findall(r"^\$ (.+)", "".join(_blocks(page, heading, "console")), re.MULTILINE)


def setting(heading: str, page: str = HOW_DO_I) -> dict:
    """Return a section's first piece of a Compose file."""
    return yaml.safe_load(_blocks(page, heading, "yaml")[0])


def script(markdown: str) -> Iterator[str]:
    """Yield shell code for each block: save a file, run commands, or run them and look for the output that is shown."""
    for file, language, text in _BLOCK.findall(markdown):
        if file:
            yield f"printf %s {shlex.quote(text)} > {file}"
        elif language == "python":
            yield f"python -c {shlex.quote(text)}"
        elif language == "console":
            for line in text.splitlines():
                if line.startswith("$ "):
                    yield f"output=$({line[2:]})"
                elif line != "...":
                    yield f'grep -qxF -- {shlex.quote(line)} <<< "$output"'
        else:
            assert language == "sh", f"the test cannot run a block of {language}"
            yield text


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
