"""Loads a Compose project as a stack, without contacting a cluster."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from compose.convert import StackSpecs
from compose.deployment import specs_of
from compose.errors import ComposeErrors, refusal
from compose.load import load_project
from compose.project import Project
from compose.sources import Recorder
from compose.start import DEFAULT_FILES, DISK, OVERRIDE_FILES, Files, find_files, load_environment
from deployer.binds.content import DiskReader, Reader
from pyswarm.api import StackSources
from pyswarm.validation.stacks import check_name


@dataclass(frozen=True, slots=True)
class Stack:
    """A stack to deploy. `project` and `sources` are None if its specs do not come from Compose files."""

    specs: StackSpecs
    project: Project | None = None
    sources: StackSources | None = None
    """The files and variables to keep in the stack's history."""
    derived_name: bool = False
    """Whether the name comes from the project's files or directory, and so may clash with another project's."""
    compose_defaults: bool = False
    """Whether the stack gets Compose's defaults instead of Swarm's, if this deploy creates it."""
    reader: Reader | None = None
    """Reads what the project's relative binds refer to."""

    @property
    def name(self) -> str:
        return self.specs.stack


def load(
    *paths: str | Path,
    project_name: str = "",
    stack_name: str | None = None,
    project_directory: Path | None = None,
    env_files: Sequence[str | Path] = (),
    profiles: Sequence[str] = (),
    environ: Mapping[str, str] | None = None,
    strict: bool = False,
    stdin: Callable[[], str] | None = None,
    disk: Files = DISK,
) -> Stack:
    """Load Compose files, or a project's directory. Without `paths`, search from the working directory upwards.

    The stack is named as Compose names a project: by `project_name`, the file's `name:`, or the directory. Passing
    `stack_name` instead selects the behavior of `docker stack deploy`, with Swarm's defaults.

    Raises ComposeErrors with every problem found. With `strict`, warnings are problems too.
    """
    if stack_name is not None:
        check_name(stack_name)
    environ = os.environ if environ is None else environ
    if project_name:  # as a variable, it is recorded if the files use it
        environ = {**environ, "COMPOSE_PROJECT_NAME": project_name}
    env_paths = [Path(path).absolute() for path in env_files]
    if disk is DISK and len(paths) == 1 and Path(paths[0]).is_dir():
        environ = {**environ, "PWD": os.path.normpath(Path(paths[0]).absolute())}
        paths = _files_in(Path(paths[0]), env_paths, environ)

    def convert(project: Project) -> StackSpecs:
        return specs_of(project, stack_name or project.name)

    recorder = Recorder(disk)
    project = load_project(
        paths,
        project_directory=project_directory,
        env_files=env_paths,
        profiles=profiles,
        environ=environ,
        strict=strict,
        stdin=stdin and (lambda: recorder.stdin(stdin())),
        disk=recorder,
        use=convert,
    )
    specs = convert(project)
    if strict and specs.warnings:
        raise ComposeErrors(specs.warnings)
    return Stack(
        specs,
        project,
        recorder.sources(project, specs, environ, [str(path) for path in env_paths], profiles),
        derived_name=not (stack_name or environ.get("COMPOSE_PROJECT_NAME")),
        compose_defaults=stack_name is None,
        reader=DiskReader(Path(project.directory)) if disk is DISK else None,
    )


def _files_in(directory: Path, env_files: Sequence[Path], environ: Mapping[str, str]) -> tuple[Path, ...]:
    """Return the Compose files of the project in `directory`, without searching its parents."""
    variables = load_environment(directory.absolute(), env_files, environ)
    if not variables.get("COMPOSE_FILE") and not any((directory / name).is_file() for name in DEFAULT_FILES):
        raise refusal(f"no Compose file in {directory}: name the file, or create {DEFAULT_FILES[0]}")
    return find_files(os.path.normpath(directory.absolute()), variables)


def unused_override(project: Project) -> Path | None:
    """Return the override file that Compose would have added if it had searched for the project's files itself."""
    first = Path(project.given_files[0])
    if first.name not in DEFAULT_FILES:
        return None
    override = next((path for name in OVERRIDE_FILES if (path := first.with_name(name)).is_file()), None)
    used = {Path(name).resolve() for name in (*project.given_files, *project.files)}
    return None if override is None or override.resolve() in used else override
