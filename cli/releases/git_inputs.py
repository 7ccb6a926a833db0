"""Collects the inputs of a deploy from git: its `--env-file` options, and the settings that the stack already has."""

import os
import posixpath
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path, PurePosixPath

import click

from cli.app import warn
from cli.compose_files import explained
from compose import dotenv
from compose.files import read_env_file
from pyswarm.api import GitInputs, SourceFile
from pyswarm.errors import Invalid
from pyswarm.objects import GitSettings
lazy from pyswarm.client import Client

_KEPT_SETTINGS = {
    "ref": "ref",
    "path": "path",
    "files": "files",
    "profiles": "profiles",
    "secret": "git_secret",
    "follow": "follow",
    "previews": "previews",
    "prune": "prune",
    "privileged": "privileged",
    "poll": "poll",
    "timeout": "timeout",
    "rehearse": "rehearse",
}
"""Maps fields of `GitSettings` to the command's parameters."""
_FOR_ANY_REPOSITORY = ("follow", "poll", "timeout", "rehearse")
"""The other settings describe one repository, or trust it with a token, the nodes, previews or the removal of
services."""


async def with_kept_settings(client: Client, stack: str, settings: GitSettings) -> GitSettings:
    """Take the settings that the command omits from the stack's connection, if it has one."""
    previous = await client.git_source(stack)
    if previous is None:
        return settings
    context = click.get_current_context()
    omitted = {
        field: getattr(previous.settings, field)
        for field, parameter in _KEPT_SETTINGS.items()
        if context.get_parameter_source(parameter) == click.core.ParameterSource.DEFAULT
        and getattr(previous.settings, field) != getattr(settings, field)
    }
    if settings.files:  # they were given as arguments
        omitted.pop("files", None)
    is_same_repository = previous.settings.url == settings.url
    kept = {
        field: old for field, old in omitted.items() if is_same_repository or field in _FOR_ANY_REPOSITORY
    }
    if kept.get("path", settings.path) != previous.settings.path:
        kept.pop("files", None)
    if not kept.get("follow", settings.follow):
        kept.pop("previews", None)
    if "privileged" in kept:  # commits would get the rights of a user who has not offered them
        user = (await client.info()).user
        if previous.author_id != (user.identity if user else ""):
            del kept["privileged"]
    by_admin = not previous.author_id or any(
        author.grant.role == "admin" and "git connection" in author.inputs for author in previous.authors
    )
    chosen = sorted(kept.keys() - {"poll", "timeout", "rehearse"})
    if chosen and settings.privileged and not (previous.settings.privileged or by_admin):
        raise Invalid(
            t"stack {previous.id}: --privileged does not keep the git settings that {previous.author} chose "
            t"({', '.join(chosen)}): give them again, or first run `pyswarm stack git disconnect {previous.id}`"
        )
    if kept:
        warn(f"note: stack {previous.id} keeps these git settings: {', '.join(kept)}")
    if dropped := [field for field in omitted if field not in kept]:
        warn(f"note: stack {previous.id} drops these git settings: {', '.join(dropped)}")
    return replace(settings, **kept)


def read_env_files(arguments: Sequence[str], project_path: str) -> GitInputs:
    """Return the files by their paths in the repository, and their variables for interpolation.

    An argument is `FILE`, or `PATH=FILE` for a file that only stands in for `PATH` in the project.
    """
    variables: dict[str, str] = {}
    from_shell: dict[str, str] = {}
    files: dict[str, bytes] = {}
    variable_files: list[str] = []

    def look_up(name: str) -> str | None:
        if name in os.environ:  # the leader parses the file again, and needs the same values
            from_shell[name] = os.environ[name]
        return from_shell.get(name)

    for argument in arguments:
        renamed = "=" in argument and not Path(argument).exists()
        target, path = argument.split("=", 1) if renamed else (_target(argument, project_path), argument)
        name = posixpath.normpath(posixpath.join(project_path, target))
        if not target or name.startswith(("/", "../")):
            raise Invalid(
                f"--env-file {argument}: write PATH=FILE, with a relative PATH inside the repository"
            )
        with explained():
            source = read_env_file(path, None)
            if not renamed:
                variable_files.append(name)
                variables.update(dotenv.parse(source, look_up, variables))
        files[name] = source.text.encode()
    variables = from_shell | variables
    for key, value in variables.items():
        if value != value.encode(errors="replace").decode():
            raise Invalid(f"the value of {key} in your shell is not UTF-8")
    return GitInputs(
        variables=variables,
        variable_files=tuple(variable_files),
        env_files=tuple(SourceFile(name=name, data=data) for name, data in files.items()),
    )


def _target(path: str, project_path: str) -> str:
    """Return a local file's path in the project, for a command that runs in the project's directory or at the top of a
    clone. A file from elsewhere goes into the project's directory."""
    relative = PurePosixPath(os.path.relpath(path or "."))
    leaves_repository = posixpath.normpath(project_path / relative).startswith("../")
    if leaves_repository or (Path(path).is_absolute() and ".." in relative.parts):
        return relative.name
    return str(relative.relative_to(project_path) if relative.is_relative_to(project_path) else relative)
