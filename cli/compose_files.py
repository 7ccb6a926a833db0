"""Loads the Compose project for a command, using the global options in `pyswarm compose [OPTIONS] COMMAND`."""

import os
import sys
from collections.abc import Callable, Generator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, TypedDict

import click

from cli.app import show_warning
from cli.lazy import option_set
from cli.parsing import text_input
from pyswarm.errors import Invalid
from pyswarm.next_steps import with_steps
lazy from compose.convert import StackSpecs
lazy from compose.errors import ComposeErrors, Problem
lazy from compose.files import Disk
lazy from compose.interpolate import Variable
lazy from compose.load import ALL_PASSES, Passes, list_variables, load_project, load_template
lazy from compose.project import Project, render
lazy from pyswarm.sops.keyring import Keyring

_KEY = "pyswarm.compose"
PROGRESS_FORMS = ("auto", "tty", "plain", "json", "quiet")


@dataclass(frozen=True, slots=True, kw_only=True)
class Sources:
    """The files and options from which a Compose project is loaded.

    Loading raises Invalid with all problems found; on a terminal each problem is shown with its source line.
    """

    files: tuple[str, ...] = ()
    """Compose files; `-` means standard input."""
    project_name: str = ""
    env_files: tuple[str, ...] = ()
    profiles: tuple[str, ...] = ()
    project_directory: str = ""
    strict: bool = False
    services: tuple[str, ...] = ()
    """The services that the command names. If there are none, it selects all enabled services."""
    all_resources: bool = False

    @classmethod
    def of(cls, options: Mapping[str, Any]) -> Sources:
        """Merge a subcommand's `options` with the global ones in `pyswarm compose [OPTIONS] COMMAND`."""
        before = settings().sources
        return cls(
            files=(*before.files, *options["files"]),
            project_name=options.get("project_name") or before.project_name,
            env_files=(*before.env_files, *options["env_files"]),
            profiles=(*before.profiles, *options["profiles"]),
            project_directory=options.get("project_directory") or before.project_directory,
            strict=options.get("strict") or before.strict,
            all_resources=before.all_resources,
        )

    @property
    def directory(self) -> Path | None:
        return Path(self.project_directory) if self.project_directory else None

    def project(
        self,
        passes: Passes | None = None,
        use: Callable[[Project], object] | None = None,
    ) -> Project:
        """Load the Compose project. `passes` selects the steps of the loader to run; by default, all of them run.

        `use` is the caller's next step, such as converting the project to specs. If loading fails, the loader may try
        that step too, so that its errors appear in the same report (see `compose.load.load_project`)."""
        with explained():
            project = load_project(
                self.files,
                profiles=self.profiles,
                strict=self.strict,
                use=use,
                services=self.services,
                disk=Disk(Keyring(os.environ)),
                passes=passes or ALL_PASSES,
                **self._load_arguments(),
            )
        return replace(project, all_resources=self.all_resources)

    def template(self, passes: Passes | None = None) -> dict[str, object]:
        """Load the Compose files as a plain dictionary, without interpolating variables."""
        with explained():
            return load_template(
                self.files, profiles=self.profiles, passes=passes or ALL_PASSES, **self._load_arguments()
            )

    def variables(self) -> list[Variable]:
        """Return the variables used in all files, sorted by name."""
        with explained():
            return sorted(
                list_variables(self.files, **self._load_arguments()), key=lambda variable: variable.name
            )

    def _load_arguments(self) -> _LoadArguments:
        return _LoadArguments(
            project_directory=self.directory,
            project_name=self.project_name or None,
            env_files=[Path(each) for each in self.env_files],
            environ=os.environ,
            stdin=text_input.read_piped_compose_file,
        )


class _LoadArguments(TypedDict):
    """The arguments, other than the files, that all loaders in `compose.load` take."""

    project_directory: Path | None
    project_name: str | None
    env_files: Sequence[Path]
    environ: Mapping[str, str]
    stdin: Callable[[], str]


environment_options = option_set(
    click.option(
        "--env-file",
        "env_files",
        multiple=True,
        metavar="FILE",
        help="Read variables from this file instead of .env.",
    ),
    click.option("--profile", "profiles", multiple=True, help="Enable a profile."),
)


@dataclass(slots=True)
class Settings:
    """The global options of `pyswarm compose`, which are given before the subcommand."""

    sources: Sources = field(default_factory=Sources)
    ansi: str | None = None
    progress: str = "auto"
    dry_run: bool = False
    compatibility: bool = False
    allow_stack: bool = False
    reserves_stdout: bool = False
    """Whether standard output carries a container's output, so that build logs go to standard error."""
    variables: Mapping[str, str] = field(default_factory=lambda: os.environ)
    """The source of the `COMPOSE_*` settings. Once the project is loaded, it includes the project's env files."""

    def is_on(self, variable: str) -> bool:
        """Return whether a variable has a value that Docker Compose reads as true."""
        return self.variables.get(variable, "").strip().lower() in ("1", "t", "true", "y")


def store_settings(ctx: click.Context, settings: Settings) -> None:
    ctx.meta[_KEY] = settings


def settings() -> Settings:
    """Return the global `compose` options of the running command."""
    found = click.get_current_context().meta.get(_KEY)
    return found if isinstance(found, Settings) else Settings()


@contextmanager
def explained() -> Generator[None]:
    """Convert Compose errors to one Invalid error, with source excerpts on a terminal and one line per problem
    otherwise."""
    try:
        yield
    except ComposeErrors as errors:
        text = errors.pretty() if sys.stderr.isatty() else str(errors)
        raise Invalid(with_steps(text, errors.next_steps)) from None


def warnings_of(project: Project, specs: StackSpecs, strict: bool) -> list[Problem]:
    """Return the warnings from loading and converting, without duplicates. With `strict`, raise them as Invalid."""
    found = list(dict.fromkeys((*project.warnings, *specs.warnings)))
    if strict and found:
        raise Invalid("\n".join(str(each) for each in found))
    return [*found, *project.advice, *specs.advice]


def show_warnings(warnings: Sequence[Problem]) -> None:
    """Print each warning on its own line to standard error."""
    for warning in warnings:
        show_warning(str(warning))


def rendered(model: object, format: str | None) -> str:
    """Render a loaded Compose project as JSON if `format` is "json", and as YAML otherwise."""
    return render(model, "json" if format == "json" else "yaml")
