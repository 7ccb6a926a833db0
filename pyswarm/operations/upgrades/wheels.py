"""Chooses the Python wheels that one node needs for an upgrade.

Nodes install without a package index, so they must be sent every wheel that they need. Which ones those are depends on
the node's architecture, Python version and installed packages. To find out, the node's own pip does a dry run of the
upgrade. After each pip error, the set of wheels is revised and the dry run is repeated, until it succeeds. This works
with nodes of every released pyswarm version.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path

_UNSUPPORTED = re.compile(
    r"([\w.]+)-\S+\.whl is not a supported wheel on this platform|Package '([\w.-]+)' requires a different Python"
)
_MISSING = re.compile(
    r"No matching distribution found for ([A-Za-z0-9][\w.-]*)(?:\[[\w,.-]*\])?([<>=!~][\w.*<>=!~,+]*)?"
)
"""Matches pip's error for a missing dependency. It captures only a name and version specifiers, because the error comes
from another machine and the captured text is passed to the local pip."""

Download = Callable[[str], Iterable[Path]]
"""Yields wheels that satisfy a requirement, the one that most likely fits the node first. When there are no more, it
raises NotFound with the reason."""


class WheelChoice:
    """The wheels to send to one node, with one wheel per Python package."""

    def __init__(self, named: Sequence[Path], download: Download) -> None:
        """Select the initial wheels from `named`, the wheel files that the user supplied.

        If several files are for the same package, the first is selected. The others are fallbacks, in case pip on the
        node rejects that file.
        """
        self._download = download
        projects = dict.fromkeys(map(_project_of, named))
        self._alternatives: dict[str, Iterator[Path]] = {
            project: iter([file for file in named if _project_of(file) == project]) for project in projects
        }
        self._chosen = {project: next(files) for project, files in self._alternatives.items()}
        self._downloaded: set[str] = set()

    @property
    def files(self) -> Sequence[Path]:
        return [*self._chosen.values()]

    def revise(self, pip_error: str) -> bool:
        """Adjust the selected wheels after pip on the node has failed with `pip_error`.

        A rejected wheel is replaced or dropped, and a missing one is downloaded. Returns False if no change of wheels
        can fix the error. Raises NotFound if no download suits the node.
        """
        if found := _UNSUPPORTED.search(pip_error):
            project = _normalized(found[1] or found[2])
            if project not in self._chosen or project == "pyswarm":
                return False
            del self._chosen[project]
            self._take_next(project)
            return True  # without an alternative, the node may not need this project at all
        found = _missing_dependency(pip_error)
        if found is None or (project := _normalized(found[1])) in self._downloaded:
            return False
        self._downloaded.add(project)
        self._alternatives[project] = iter(self._download(found[1] + (found[2] or "")))
        return self._take_next(project)

    def _take_next(self, project: str) -> bool:
        file = next(self._alternatives[project], None)
        if file is not None:
            self._chosen[project] = file
        return file is not None


def _missing_dependency(pip_error: str) -> re.Match[str] | None:
    """Match the requirement that pip could not find, unless it is pyswarm: on PyPI, that is an unrelated project."""
    found = _MISSING.search(pip_error)
    return found if found is not None and _normalized(found[1]) != "pyswarm" else None


def _project_of(wheel: Path) -> str:
    return _normalized(wheel.name.partition("-")[0])


def _normalized(name: str) -> str:
    """Return a project's name in the form of PEP 503."""
    return re.sub(r"[-_.]+", "-", name).lower()
