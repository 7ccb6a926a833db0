"""Reads the project's other files, as far as they decide whether a router may be published."""

from __future__ import annotations

import re
from pathlib import PurePath

from compose.importing.document import Document, as_list, pairs
from compose.importing.traefik.entry_points import ReadFile
from compose.importing.traefik.settings import Unconvertible
from compose.start import DEFAULT_FILES, OVERRIDE_FILES

MERGE_ADVICE = "run `pyswarm compose config --no-interpolate | pyswarm stack import -`"


def check_other_files(document: Document, proxies: list[str], read_file: ReadFile) -> None:
    """Raise Unconvertible if a file that Compose merges with this one may change Traefik or its labels."""
    file = PurePath(document.source.name)
    overrides = OVERRIDE_FILES if file.name in DEFAULT_FILES else (f"{file.stem}.override{file.suffix}",)
    paths = list(filter(read_file, overrides))
    for entry in as_list(document.data.get("include")):
        paths += as_list(pairs(entry).get("path") or entry)
    for service in document.services.values():
        paths += as_list(pairs(service.get("extends")).get("file")) + as_list(service.get("label_file"))
    words = ("traefik", "label", "include", "extends", "ports", "expose", *proxies)
    for path in dict.fromkeys(map(str, paths)):
        text = read_file(path)
        if text is None or any(word.lower() in text.lower() for word in words):
            raise Unconvertible(f"{path} may add restrictions: {MERGE_ADVICE}")


def resolve_variable(document: Document, dotenv: str, text: str) -> str:
    """Replace a leading variable with its value in `.env` or else its default, if that is plain text, and say so."""
    if not (variable := re.match(r"\$\{(\w+)(?::?-([^{}]*))?\}", text)):
        return text
    assigned = re.findall(rf"(?m)^[ \t]*(?:export +)?{variable[1]}\b[ =:]*(.*)", dotenv)
    value = assigned[-1].strip("\"' \r") if assigned else variable[2]
    if not value or not re.fullmatch(r"[\w,.:-]+", value):
        return text
    document.note("services", f"took {variable[0]} as {value}: domains do not follow it")
    return value + text[variable.end() :]
