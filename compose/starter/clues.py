"""The conditions with which a row says to which projects it applies."""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import PurePosixPath
from typing import Protocol

from compose.starter.commands import resolve_scripts
from compose.starter.manifests import Manifest
from compose.starter.source_tree import Evidence, SourceTree
from compose.starter.versions import is_older


@dataclass(frozen=True, slots=True)
class Code:
    """A project, read as one of a given language."""

    tree: SourceTree
    manifest: Manifest
    sources: Sequence[str]
    """The globs of its source files."""


class Clue(Protocol):
    def find(self, code: Code) -> Iterator[Evidence]: ...


class File:
    """A file or directory matches one of the globs."""

    def __init__(self, *globs: str) -> None:
        self.globs = globs

    def find(self, code: Code) -> Iterator[Evidence]:
        return (Evidence(path) for pattern in self.globs for path in code.tree.find_paths(pattern))


class Line:
    """A regular expression matches in the given files, or else in the sources.

    With `beside`, only files count in which that expression matches too."""

    def __init__(self, pattern: str, *files: str, beside: str = "") -> None:
        self.pattern, self.files, self.beside = pattern, files, beside

    def find(self, code: Code) -> Iterator[Evidence]:
        return code.tree.search(self.files or code.sources, self.pattern, self.beside)


@dataclass(frozen=True, slots=True)
class Uses:
    """The name of a dependency matches a regular expression."""

    pattern: str
    also_in_development: bool = False

    def find(self, code: Code) -> Iterator[Evidence]:
        for package in code.manifest.packages:
            counts = self.also_in_development or not package.is_for_development
            if counts and re.fullmatch(self.pattern, package.name):
                yield package.declared


@dataclass(frozen=True, slots=True)
class PinnedBelow:
    """A requirements or lock file fixes a Python package at a release before the given one."""

    releases: Mapping[str, str]

    def find(self, code: Code) -> Iterator[Evidence]:
        pin = r"""^(name = ")?(?P<name>[\w.-]+)(\[.*])?( *== *|"\nversion = ")(?P<version>\d{1,9}(\.\d{1,9})*)"""
        for place in code.tree.search(("*.lock", "*requirements*.txt", "requirements/*.txt"), pin):
            release = self.releases.get(place.groups["name"].lower().replace("_", "-"))
            if release and is_older(f"{place.groups['version']}.0.0", release):
                yield place


@dataclass(frozen=True, slots=True)
class Script:
    """package.json has this script, and the command that it runs in the end starts with `pattern`."""

    name: str
    pattern: str = ""

    def find(self, code: Code) -> Iterator[Evidence]:
        scripts = code.manifest.scripts
        if self.name in scripts and re.match(self.pattern, resolve_scripts(scripts[self.name], scripts)):
            yield Evidence("package.json")


@dataclass(frozen=True, slots=True)
class Without:
    clue: Clue

    def find(self, code: Code) -> Iterator[Evidence]:
        if not any(self.clue.find(code)):
            yield Evidence(".")


def match_all(clues: Sequence[Clue], code: Code) -> Evidence | None:
    """If all clues hold, return the place of the first, with the groups of all."""
    places: list[Evidence] = []
    for clue in clues:
        if (place := next(clue.find(code), None)) is None:
            return None
        places.append(place)
    groups = {name: text for place in places for name, text in place.groups.items()}
    return replace(places[0], groups=groups) if places else Evidence(".")


def fill(template: str, evidence: Evidence, tree: SourceTree) -> str:
    """Fill in the clues' groups, and these fields about the first clue's file: its `path`, the path of its `parent`,
    the name of that `directory`, and for Python its `module` and that module's `import_root`."""
    path = PurePosixPath(evidence.file)
    root = _find_import_root(path, tree)
    module = path.relative_to(root).as_posix().removesuffix(".py").removesuffix("/__init__").replace("/", ".")
    return template.format(
        path=path,
        parent=path.parent,
        directory=path.parent.name,
        module=module,
        import_root=root,
        **evidence.groups,
    )


def _find_import_root(path: PurePosixPath, tree: SourceTree) -> PurePosixPath:
    for directory in reversed(path.parents[:-1]):
        imports_from_it = rf"^from {re.escape(directory.name)}\b" + (
            r"|^from \." if directory == path.parent else ""
        )
        if tree.has(f"{directory}/__init__.py") or any(tree.search([str(path)], imports_from_it)):
            return directory.parent
    return path.parent


class Row(Protocol):
    @property
    def when(self) -> Sequence[Clue]: ...


def select[T: Row](rows: Iterable[T], code: Code) -> Iterator[tuple[T, Evidence]]:
    """Yield the rows that apply, in their order."""
    for row in rows:
        if evidence := match_all(row.when, code):
            yield row, evidence
