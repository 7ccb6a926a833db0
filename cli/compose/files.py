"""The Compose files that a command is about: the options between `compose` and the command, and the project in them."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Generator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypedDict

import click

from cli.app import warn
from pyswarm.errors import Invalid

if TYPE_CHECKING:
    from compose.convert import StackSpecs
    from compose.errors import Problem
    from compose.interpolate import Variable
    from compose.load import Passes
    from compose.project import Project

_KEY = "pyswarm.compose"


@dataclass(frozen=True, slots=True, kw_only=True)
class Sources:
    """What a project is read from, by the names of the options that say it. Reading raises Invalid with every problem,
    each with the line that it is about when a person reads it."""

    files: tuple[str, ...] = ()
    """`-` is standard input."""
    project_name: str = ""
    env_files: tuple[str, ...] = ()
    profiles: tuple[str, ...] = ()
    project_directory: str = ""
    strict: bool = False

    @classmethod
    def of(cls, options: Mapping[str, Any]) -> Sources:
        """By a command's options, after those between `compose` and its name."""
        before = settings().sources
        return cls(
            files=(*before.files, *options["files"]),
            project_name=options.get("project_name") or before.project_name,
            env_files=(*before.env_files, *options["env_files"]),
            profiles=(*before.profiles, *options["profiles"]),
            project_directory=options.get("project_directory") or before.project_directory,
            strict=options.get("strict") or before.strict,
        )

    @property
    def directory(self) -> Path | None:
        return Path(self.project_directory) if self.project_directory else None

    def project(
        self, passes: Passes | None = None, use: Callable[[Project], object] | None = None
    ) -> Project:
        """Without `passes`, all of them run. For `use` see `load_project`."""
        from compose.load import ALL_PASSES, load_project

        with explained():
            return load_project(
                self.files,
                profiles=self.profiles,
                strict=self.strict,
                use=use,
                passes=passes or ALL_PASSES,
                **self._around(),
            )

    def template(self, passes: Passes | None = None) -> dict[str, object]:
        """The model with the variables left in place."""
        from compose.load import ALL_PASSES, load_template

        with explained():
            return load_template(
                self.files, profiles=self.profiles, passes=passes or ALL_PASSES, **self._around()
            )

    def variables(self) -> list[Variable]:
        """The variables of all files, by name."""
        from compose.load import list_variables

        with explained():
            return sorted(list_variables(self.files, **self._around()), key=lambda variable: variable.name)

    def _around(self) -> _Around:
        return _Around(
            project_directory=self.directory,
            project_name=self.project_name or None,
            env_files=[Path(each) for each in self.env_files],
            environ=os.environ,
            stdin=sys.stdin.read,
        )


class _Around(TypedDict):
    """What every reader of `compose.load` takes beside the files."""

    project_directory: Path | None
    project_name: str | None
    env_files: Sequence[Path]
    environ: Mapping[str, str]
    stdin: Callable[[], str]


@dataclass(slots=True)
class Settings:
    """The options between `compose` and the command."""

    sources: Sources = field(default_factory=Sources)
    ansi: str = "auto"
    progress: str = "auto"
    dry_run: bool = False


def remember(ctx: click.Context, settings: Settings) -> None:
    ctx.meta[_KEY] = settings


def settings() -> Settings:
    """Those of the command that is running."""
    found = click.get_current_context().meta.get(_KEY)
    return found if isinstance(found, Settings) else Settings()


@contextmanager
def explained() -> Generator[None]:
    """Raise Compose's problems as one error, with excerpts on a terminal and a line each elsewhere."""
    from compose.errors import ComposeErrors

    try:
        yield
    except ComposeErrors as errors:
        raise Invalid(errors.pretty() if sys.stderr.isatty() else str(errors)) from None


def warnings_of(project: Project, specs: StackSpecs, strict: bool) -> list[Problem]:
    """Those of reading and of converting, each once. Raises Invalid with them if `strict`."""
    found = list(dict.fromkeys((*project.warnings, *specs.warnings)))
    if strict and found:
        raise Invalid("\n".join(str(each) for each in found))
    return found


def show_warnings(warnings: Sequence[Problem]) -> None:
    """One line each on standard error."""
    for each in warnings:
        warn(f"warning: {each}")


def rendered(model: object, format: str | None) -> str:
    """A model in canonical form as JSON, or else YAML."""
    from compose.project import render

    return render(model, "json" if format == "json" else "yaml")
