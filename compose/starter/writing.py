"""Writes the files that a project lacks."""

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from compose.start import DEFAULT_FILES
from compose.starter.plan import Plan
from compose.starter.rendering import render_compose_file, render_dockerfile, render_ignore_file
from compose.starter.source_tree import SourceTree
from compose.starter.survey import survey
from pyswarm.errors import Invalid
from pyswarm.images.dockerignore import DOCKERFILES

_FILES = {
    ".dockerignore": ((".dockerignore", "Dockerfile.dockerignore"), render_ignore_file),
    "Dockerfile": (DOCKERFILES, render_dockerfile),
    "compose.yml": (DEFAULT_FILES, render_compose_file),
}
"""For each file, the names under which a project may have it. An interrupted run leaves no project that could be
deployed without its `.dockerignore`."""


@dataclass(frozen=True, slots=True)
class Starter:
    directory: Path
    plan: Plan
    files: Mapping[str, str]

    def write(self) -> None:
        """Raises Invalid, and then leaves none of the files."""
        written: list[Path] = []
        try:
            for name, text in self.files.items():
                with open(self.directory / name, "x", encoding="utf-8", newline="\n") as file:
                    written.append(self.directory / name)
                    file.write(text)
        except OSError as error:
            for path in written:
                path.unlink()
            raise Invalid(f"cannot write the files into {self.directory}: {error}") from None


def prepare_starter(directory: Path, domain: str | None) -> Starter | None:
    """Return the missing files, or None if the project has all. Raises Invalid for a project that is not known."""
    present = {entry.name for entry in directory.iterdir()}
    missing = {name: render for name, (names, render) in _FILES.items() if present.isdisjoint(names)}
    if not missing:
        return None
    plan = survey(SourceTree(directory), domain)
    return Starter(directory, plan, {name: render(plan) for name, render in missing.items()})
