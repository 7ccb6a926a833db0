"""Interprets the arguments with which `stack deploy` and `stack plan` select a project and name its stack."""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

import click

from cli.app import current_app, warn
from cli.compose_files import Sources, explained, show_warnings
from cli.parsing import text_input
from cli.releases.earlier_choice import EarlierChoice
from pyswarm.errors import Invalid, PyswarmError, Unreachable
from pyswarm.identity.stack_names import copies_name, shared_name, stack_filter
lazy from compose.files import shown_path
lazy from compose.start import DEFAULT_FILES
lazy from deployer.fetching import fetch_inputs, load_stack, reading_ahead
lazy from deployer.inputs import StackInputs
lazy from deployer.loading import Loader, Stack, unused_override
lazy from deployer.notes import lasting_notice
lazy from pyswarm.client import Client
lazy from pyswarm.identity.workloads import ONE_OFF, workload_of
lazy from pyswarm.remote.resuming import outlast_outages
lazy from pyswarm.status.note_codes import NoteCode

previews_option = click.option(
    "--previews", is_flag=True, help="Use what all the stack's previews share instead."
)
copies_option = click.option(
    "--copies", is_flag=True, help="Use what only its temporary copies and rehearsals get instead."
)


def stored_name(stack: str, previews: bool, copies: bool = False) -> str:
    """Return the name under which the variables and the key of a stack, or of its previews or copies, are stored."""
    if previews and copies:
        raise click.UsageError("leave out --copies: they also get the values of --previews")
    if copies:
        return copies_name(stack)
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


def run_with_stack[T](
    sources: Sources,
    name: str | None,
    preview: str | None,
    work: Callable[[Client, Stack], Awaitable[T]],
    *,
    deploying: bool = False,
) -> T:
    """Connect, load the stack or its preview, print what is used, and run `work`. Raises Invalid with all errors."""
    loader: Loader | None = None
    loaded: list[Stack] = []
    offer = EarlierChoice()

    async def load_and_work(loader: Loader, client: Client) -> T:
        with explained():
            reading = reading_ahead(client, loader.name()) if preview is None else client.sharing_reads()
        async with current_app().learning_managers(client), reading as reader:
            if deploying and preview is None:
                loader = await outlast_outages(
                    client, partial(offer.apply, reader, loader), warn, connected=False
                )
            read = partial(load, reader, loader, preview)
            loaded.append(await outlast_outages(client, read, warn, connected=False))
            show_loaded(loaded[0])
            return await work(reader, loaded[0])

    try:
        loader = make_loader(sources, name)
        return current_app().run(partial(load_and_work, loader))
    except PyswarmError as error:
        if loaded or preview is not None:
            raise
        if deploying and not isinstance(error, Unreachable):
            _abandon_deploy(name or sources.project_name, loader)
        if loader and not isinstance(error, Invalid):
            with explained():  # errors in the files are reported even without a cluster
                show_loaded(loader.load(StackInputs()))
        raise


async def load(client: Client, loader: Loader, preview: str | None = None) -> Stack:
    with explained():
        stack = await load_stack(client, loader, await fetch_inputs(client, loader.name(), preview))
    assert stack.project is not None
    if override := unused_override(stack.project):
        text = f"{override} is not used, because you named the files: name it too, or only the directory"
        notice = lasting_notice(NoteCode.OVERRIDE_FILE_UNUSED, text, "note")
        return replace(stack, notices=(notice, *stack.notices))
    return stack


@explained()
def make_loader(sources: Sources, name: str | None) -> Loader:
    if name and not sources.files and any(Path(name, file).is_file() for file in DEFAULT_FILES):
        warn(f"note: {name} is taken as the stack's name: write ./{name} for the project in that directory")
    loader = Loader(
        sources.files,
        stack_name=name,
        project_name=sources.project_name,
        project_directory=sources.directory,
        env_files=sources.env_files,
        profiles=sources.profiles,
        strict=sources.strict,
        stdin=text_input.read_piped_compose_file,
    )
    loader.read_texts()  # Ctrl-C could not end a wait for standard input or a pipe in a thread
    return loader


def show_loaded(stack: Stack, cluster: str = "") -> None:
    assert stack.project is not None
    files = ("standard input" if file == "-" else shown_path(file) for file in stack.project.given_files)
    show_target(" and ".join(files), stack.name, cluster)
    if stack.preview and stack.preview.from_branch:
        warn(f"note: these files replace those of the branch {stack.preview.name} until its next push")
    show_warnings(stack.load_warnings)


def _abandon_deploy(name: str, loader: Loader | None) -> None:
    """Tell the managers that the deploy failed, so that `deploy || rollback` does not undo the previous release."""
    with suppress(PyswarmError):
        if stack := name or (loader.name(guess=True) if loader else ""):
            current_app().run(lambda client: client.abandon_deploy(stack))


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
    services = await client.services([stack_filter(stack.name)])
    deployed = {service.spec.name for service in services if workload_of(service.spec) is not ONE_OFF}
    if missing := sorted(deployed - {spec.name for spec in stack.specs.services}):
        raise Invalid(
            f"this directory has no Compose file, and the nearest one, {file}, seems to belong to another project: "
            f"it does not define {', '.join(missing)}, which stack {stack.name} runs. Choose the file with -c FILE"
        )
