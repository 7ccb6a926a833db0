"""Reads the project's other files, as far as they decide whether a router may be published."""

import re
from pathlib import PurePath

from compose.importing.document import Data, Document, as_list, pairs
from compose.importing.traefik.entry_points import ReadFile, read_mounted
from compose.importing.traefik.settings import Settings, Unconvertible
from compose.start import DEFAULT_FILES, OVERRIDE_FILES

MERGE_ADVICE = "run `pyswarm compose config --no-interpolate | pyswarm stack import -`"


def list_merged_files(document: Document, read_file: ReadFile) -> list[str]:
    """Return the paths of the files that Compose merges with this one."""
    file = PurePath(document.source.name)
    overrides = OVERRIDE_FILES if file.name in DEFAULT_FILES else (f"{file.stem}.override{file.suffix}",)
    paths = list(filter(read_file, overrides))
    for entry in as_list(document.data.get("include")):
        paths += as_list(pairs(entry).get("path") or entry)
    for service in document.services.values():
        paths += as_list(pairs(service.get("extends")).get("file")) + as_list(service.get("label_file"))
    return list(dict.fromkeys(map(str, paths)))


def check_other_files(document: Document, proxies: list[str], read_file: ReadFile) -> None:
    """Raise Unconvertible if a merged file may change Traefik or its labels."""
    words = ("traefik", "label", "include", "extends", "ports", "expose", *proxies)
    for path in list_merged_files(document, read_file):
        text = read_file(path)
        if text is None or any(word.lower() in text.lower() for word in words):
            raise Unconvertible(f"{path} may add restrictions: {MERGE_ADVICE}")


def check_file_provider(document: Document, traefik: Data, static: Settings, read_file: ReadFile) -> None:
    """Raise Unconvertible if Traefik's file provider may restrict the labels' routes."""
    if target := static.get("providers.file.directory") or static.get("providers.file.filename"):
        is_file = "providers.file.directory" not in static
        texts = read_mounted(document, traefik, target, read_file) if is_file else []
        if not texts or re.search("(?i)routers|clientauth", texts[0]):
            raise Unconvertible(
                f"{target} may add restrictions: if its routers and TLS options do not, remove providers.file"
            )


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
