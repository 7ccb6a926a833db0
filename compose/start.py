"""Finds a project's files, its directory, and the variables used for interpolation.

Variables have the same precedence as in Docker Compose, highest first: the process's environment, the `.env` in the
directory where the search for Compose files starts (it may set COMPOSE_FILE), and the `.env` next to the Compose files
that were found.
"""

import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from compose import dotenv
from compose.budget import Budget
from compose.errors import Problem, refusal
from compose.files import DISK, Files, read_env_file
from pyswarm.next_steps import advised

DEFAULT_FILES = ("compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml")
OVERRIDE_FILES = (
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
)
_STDIN = "-"


@dataclass(frozen=True, slots=True)
class ProjectLocation:
    """A project's Compose files and directory, and the variables that were found with them."""

    files: tuple[str, ...]
    directory: str
    """The absolute directory against which the files' relative paths are resolved."""
    environment: Mapping[str, str]


def locate_project(
    files: Sequence[Path | str],
    project_directory: Path | None,
    env_files: Sequence[Path | str],
    environ: Mapping[str, str],
    disk: Files = DISK,
    budget: Budget | None = None,
    advice: list[Problem] | None = None,
) -> ProjectLocation:
    """Determine a project's Compose files, directory and variables. If `files` is empty, search for the Compose files.

    Advice about the env files is appended to `advice`. Raises ComposeErrors if there is no Compose file, or an env
    file is missing or malformed.
    """
    absolute_env_files = [Path(path).absolute() for path in env_files]
    search_directory = _project_directory(files, project_directory)
    environment = load_environment(search_directory, absolute_env_files, environ, disk, budget, advice)
    if not files:
        # The paths in COMPOSE_FILE are relative to the working directory, like those of `-f`.
        files = find_files(Path.cwd() if environment.get("COMPOSE_FILE") else search_directory, environment)
    directory = _project_directory(files, project_directory)
    # Files that were found elsewhere may have an `.env` of their own. Named env files replace every `.env`.
    has_named_env_files = bool(env_files or environ.get("COMPOSE_ENV_FILES"))
    if directory != search_directory and not has_named_env_files:
        environment = load_environment(directory, (), environment, disk, budget, advice)
    return ProjectLocation(tuple(str(file) for file in files), directory, environment)


def _project_directory(files: Sequence[Path | str], given: Path | None) -> str:
    """Return the project's directory: the given one, else that of the first file, else the working directory."""
    if given is not None:
        return str(given.absolute())
    for file in files:
        if str(file) != _STDIN:
            return os.path.normpath(str(Path(file).absolute().parent))
    return str(Path.cwd())


def find_files(directory: Path | str, environ: Mapping[str, str]) -> tuple[Path, ...]:
    """Find the files to load when none were given: `COMPOSE_FILE`, or the default file and its override file in
    `directory` or the nearest parent that has one. Raises ComposeErrors if there are none."""
    start = Path(directory).absolute()
    if compose_file := environ.get("COMPOSE_FILE"):
        paths = filter(None, compose_file.split(environ.get("COMPOSE_PATH_SEPARATOR") or os.pathsep))
        return tuple(Path(path) if path == _STDIN else start / path for path in paths)
    for candidate in (start, *start.parents):
        if main := _first_existing(candidate, DEFAULT_FILES):
            override = _first_existing(candidate, OVERRIDE_FILES)
            return (main,) if override is None else (main, override)
    raise refusal(
        advised(
            t"no Compose file in {start} or its parents: specify one (-f, or -c for a stack), or have "
            t"`pyswarm compose init` write one"
        )
    )


def _first_existing(directory: Path, names: Sequence[str]) -> Path | None:
    return next((directory / name for name in names if (directory / name).is_file()), None)


def load_environment(
    directory: Path | str,
    env_files: Sequence[Path | str],
    environ: Mapping[str, str],
    disk: Files = DISK,
    budget: Budget | None = None,
    advice: list[Problem] | None = None,
) -> dict[str, str]:
    """Return the variables for interpolation: those from the env files, overridden by `PWD` and `environ`.

    If `env_files` is empty, the files named in `COMPOSE_ENV_FILES` are read, or else `.env` in `directory`. Raises
    ComposeErrors if a specified file is missing or a file is malformed.
    """
    paths = find_env_files(directory, env_files, environ, disk)
    return {**read_variables(paths, environ, disk, budget, advice), "PWD": str(Path.cwd()), **environ}


def find_env_files(
    directory: Path | str, env_files: Sequence[Path | str], environ: Mapping[str, str], disk: Files
) -> list[str]:
    """Return the paths of the env files that `load_environment` reads."""
    if env_files:
        return [str(Path(directory) / path) for path in env_files]
    listed = (part.strip() for part in environ.get("COMPOSE_ENV_FILES", "").split(","))
    if paths := [str(Path(part).absolute()) for part in listed if part]:
        return paths
    default = str(Path(directory) / ".env")
    is_disabled = environ.get("COMPOSE_DISABLE_ENV_FILE", "").lower() in ("1", "t", "true")
    return [default] if not is_disabled and disk.is_file(default) else []


def read_variables(
    paths: Sequence[Path | str],
    environ: Mapping[str, str],
    disk: Files,
    budget: Budget | None = None,
    advice: list[Problem] | None = None,
) -> dict[str, str]:
    """Return the variables that env files set. Their values can refer to `environ` and to earlier files."""
    variables: dict[str, str] = {}
    budget = budget or Budget()
    for path in map(str, paths):
        if path != os.devnull:  # `--env-file /dev/null` only turns `.env` off
            variables |= dotenv.parse_for_interpolation(
                read_env_file(path, None, disk, budget), environ.get, variables, budget, advice
            )
    return variables
