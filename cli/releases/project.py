"""Interprets the arguments with which `stack deploy` and `stack plan` select a project and name its stack."""

from __future__ import annotations

import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import click

from cli.app import current_app, warn
from cli.compose.files import Sources, explained, show_warnings
from pyswarm.errors import Invalid, PyswarmError
from pyswarm.specs import STACK_LABEL
from pyswarm.stack_names import shared_name

if TYPE_CHECKING:
    from deployer.loading import Loader, Stack
    from pyswarm.client import Client


previews_option = click.option(
    "--previews", is_flag=True, help="Use what all the stack's previews share instead."
)


def stored_name(stack: str, previews: bool) -> str:
    """Return the name under which the variables and the key of a stack, or of its previews, are stored."""
    return shared_name(stack) if previews else stack


def split_arguments(arguments: Sequence[str], sources: Sources) -> tuple[Sources, str | None]:
    """Return the sources with the arguments that are paths, and the stack's name if Docker's form gives one.

    The spelling alone decides: `shop` is a stack even if a directory has that name, and `./shop` is the directory.
    """
    paths = [argument for argument in arguments if _is_path(argument)]
    names = [argument for argument in arguments if not _is_path(argument)]
    command = click.get_current_context().command_path
    if len(names) > 1:
        raise click.UsageError(f"{' and '.join(names)} cannot both name the stack: write a file as ./FILE")
    if names and paths:
        raise click.UsageError(f"name the stack with -p: {command} -p {names[0]} {' '.join(paths)}")
    if names and sources.project_name:
        raise click.UsageError(
            f"both -p {sources.project_name} and {names[0]} name the stack: write a directory as ./{names[0]}"
        )
    return replace(sources, files=(*sources.files, *paths)), names[0] if names else None


def _is_path(argument: str) -> bool:
    return (
        argument in ("-", ".", "..")
        or "/" in argument
        or argument.lower().endswith((".yml", ".yaml", ".json"))
    )


def load(sources: Sources, name: str | None, *, deploying: bool = False, cluster: str = "") -> Stack:
    """Load the stack, and print what is used. `cluster` names a cluster other than the selected one. Raises Invalid
    with all errors found."""
    from compose.start import DEFAULT_FILES

    if name and not sources.files and any(Path(name, file).is_file() for file in DEFAULT_FILES):
        warn(f"note: {name} is taken as the stack's name: write ./{name} for the project in that directory")
    with explained():
        loader = None
        try:
            loader = _loader(sources, name)
            stack = _load_or_ask_cluster(loader)
        except Invalid:
            if deploying:
                _abandon_deploy(name or sources.project_name, loader)
            raise
    _show_files(stack, cluster)
    return stack


def load_preview(sources: Sources, name: str | None, preview: str) -> Stack:
    """Load the project as a preview of its stack, and print what is used."""
    from deployer.previews import loading

    with explained():
        loader = _loader(sources, name)
        stack = current_app().run(lambda client: loading.load_preview(client, loader, preview))
    _show_files(stack, "")
    if stack.preview and stack.preview.from_branch:
        warn(f"note: these files replace those of the branch {preview} until its next push")
    return stack


async def load_connected(client: Client, sources: Sources, name: str | None, preview: str | None) -> Stack:
    """Load the stack or its preview with its stored variables, and print nothing."""
    from compose.errors import ComposeErrors
    from deployer import decryption, variables
    from deployer.previews import loading

    with explained():
        loader = _loader(sources, name)
        if preview is not None:
            return await variables.applied(client, await loading.load_preview(client, loader, preview))
        try:
            stack = loader.load()
        except ComposeErrors:
            load_stored = partial(loader.load, await variables.stored(client, loader.name()))
            stack = await decryption.load_with_keys(client, loader.name(), loader.keyring, load_stored)
        stack = await variables.applied(client, stack)
    await refuse_foreign_file(client, sources, stack)
    return stack


def _loader(sources: Sources, name: str | None) -> Loader:
    from deployer.loading import Loader

    return Loader(
        sources.files,
        stack_name=name,
        project_name=sources.project_name,
        project_directory=sources.directory,
        env_files=sources.env_files,
        profiles=sources.profiles,
        strict=sources.strict,
        stdin=sys.stdin.read,
    )


def _show_files(stack: Stack, cluster: str) -> None:
    from compose.start import shown_path
    from deployer import loading

    assert stack.project is not None
    files = ("standard input" if file == "-" else shown_path(file) for file in stack.project.given_files)
    show_target(" and ".join(files), stack.name, cluster)
    if override := loading.unused_override(stack.project):
        warn(f"note: {override} is not used, because you named the files: name it too, or only the directory")


def _abandon_deploy(name: str, loader: Loader | None) -> None:
    """Tell the managers that the deploy failed, so that `deploy || rollback` does not undo the previous release."""
    with suppress(PyswarmError):
        if stack := name or (loader.name(guess=True) if loader else ""):
            current_app().run(lambda client: client.abandon_deploy(stack))


def _load_or_ask_cluster(loader: Loader) -> Stack:
    """Load the stack without the cluster if possible. Its files may be valid only with its stored variables and key."""
    from compose.errors import ComposeErrors
    from deployer import decryption, variables

    try:
        return loader.load()
    except ComposeErrors:
        stored: Mapping[str, str] | None = None
        with suppress(PyswarmError):  # errors in the files are reported even without a cluster
            name = loader.name()
            stored = current_app().run(lambda client: variables.stored(client, name))
        if stored is None or not (stored or loader.keyring.has_locked_files):
            raise
    load_stored = partial(loader.load, stored)
    return current_app().run(
        lambda client: decryption.load_with_keys(client, loader.name(), loader.keyring, load_stored)
    )


async def with_stored_variables(client: Client, stack: Stack) -> Stack:
    """Apply the stack's stored variables, and print the warnings that remain."""
    from deployer import variables

    with explained():
        stack = await variables.applied(client, stack)
    show_warnings(list(dict.fromkeys(stack.specs.warnings)))
    return stack


def show_target(source: str, stack: str, cluster: str = "") -> None:
    warn(f"Using {source} for stack {stack} on {cluster or current_app().cluster_description}")


async def refuse_foreign_file(client: Client, sources: Sources, stack: Stack) -> None:
    """Guard against deploying another project's Compose file to a stack that the user has named.

    The search for a Compose file continues in the parent directories. Raises Invalid if the file was found there and
    does not define all the services that the stack already runs.
    """
    if sources.files or stack.derived_name or stack.project is None:
        return
    file = Path(stack.project.files[0]).absolute()
    if file.parent not in Path.cwd().parents:
        return
    from pyswarm.workloads import ONE_OFF, workload_of

    services = await client.services([("label", f"{STACK_LABEL}={stack.name}")])
    deployed = {service.spec.name for service in services if workload_of(service.spec) is not ONE_OFF}
    if missing := sorted(deployed - {spec.name for spec in stack.specs.services}):
        raise Invalid(
            f"this directory has no Compose file, and the nearest one, {file}, seems to belong to another project: "
            f"it does not define {', '.join(missing)}, which stack {stack.name} runs. Choose the file with -c FILE"
        )
