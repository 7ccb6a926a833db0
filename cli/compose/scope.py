"""What all `pyswarm compose` commands share: they load the project, connect, and get their `Scope`."""

import functools
import os
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, Concatenate

import click

from cli.app import App, current_app, show_warning
from cli.compose import stack_guard
from cli.compose_files import Sources, explained, settings, show_warnings, warnings_of
from cli.consent import accept_all_risks
from cli.lazy import GoCommand
from cli.output.answers import OwnCommand
from pyswarm.errors import Invalid
lazy from cli.compose.display import TerminalDisplay
lazy from compose.convert import StackSpecs, convert_stack
lazy from compose.deployment import with_tag
lazy from compose.errors import ComposeErrors
lazy from compose.load import Passes
lazy from compose.project import Project
lazy from compose.start import load_environment, locate_project
lazy from deployer.projects.observed import Observed
lazy from deployer.projects.options import ProjectOptions
lazy from deployer.projects.scope import Scope
lazy from deployer.projects.specs import parse_scales
lazy from deployer.target import check_cluster
lazy from pyswarm.client import Client


def _set_dry_run(ctx: click.Context, param: click.Parameter, value: bool) -> None:
    del ctx, param
    if value:
        settings().dry_run = True


class ComposeCommand(GoCommand):
    """A command that also accepts --dry-run after its name, as Docker Compose's commands do."""

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self.params.append(
            click.Option(
                ["--dry-run"],
                is_flag=True,
                expose_value=False,
                callback=_set_dry_run,
                help="Show what would be done without doing it.",
            )
        )


class OwnComposeCommand(OwnCommand, ComposeCommand):
    """Takes both `--format` and `--dry-run`."""


def load_project(names: Sequence[str], *, needed: bool, creates: bool) -> tuple[str, Project | None]:
    """Load the Compose project that the global options of `pyswarm compose` select. Returns its name and the project.

    If `needed` is false, a project name without a Compose file is enough, and the returned project is then None. Only
    for a command that `creates` containers are env files read: those of the services that `names` select.
    """
    sources = replace(settings().sources, services=tuple(names))
    if not needed and not sources.files and (name := _name_without_file(sources)):
        return name, None
    passes = Passes(env_files=creates, container_names=creates)
    project = sources.project(passes, use=_convert if needed else None)
    settings().variables = project.environment
    return project.name, project


def _name_without_file(sources: Sources) -> str:
    """Return the project name that the options or the environment set, for a command that runs without a Compose file.
    Returns "" if there is a Compose file, or if no name is set."""
    try:
        locate_project([], sources.directory, sources.env_files, os.environ)
    except ComposeErrors:
        environment = load_environment(
            sources.directory or Path.cwd(), [Path(each).absolute() for each in sources.env_files], os.environ
        )
        return sources.project_name or environment.get("COMPOSE_PROJECT_NAME", "")
    return ""


def _convert(project: Project) -> StackSpecs:
    return convert_stack(project, project.name, one_machine=True)


def specs_of(project: Project) -> StackSpecs:
    """Convert a Compose project to stack specs, and print any warnings. An image without a tag gets `:latest`. Raises
    Invalid if the project cannot be converted."""
    with explained():
        specs = _convert(project)
    show_warnings(warnings_of(project, specs, settings().sources.strict))
    return replace(specs, services=tuple(map(with_tag, specs.services)))


def _named_services(arguments: Mapping[str, Any]) -> Sequence[str]:
    """Return the services in a subcommand's `[SERVICE...]`, `SERVICE` or `SERVICE=REPLICAS...` argument."""
    if "names" in arguments:
        return arguments["names"]
    if "service" in arguments:
        return [arguments["service"]]
    return list(parse_scales(arguments.get("scales", ())))


def _new_scope(client: Client, app: App, name: str, project: Project | None) -> Scope:
    given = settings()
    options = ProjectOptions(
        dry_run=given.dry_run,
        compatibility=given.compatibility or given.is_on("COMPOSE_COMPATIBILITY"),
        ignore_orphans=given.is_on("COMPOSE_IGNORE_ORPHANS"),
    )
    by_name_only = bool(given.sources.project_name) and not given.sources.files
    return Scope(
        client=client,
        clock=app.clock,
        display=TerminalDisplay(given, app.clock),
        convert=specs_of,
        options=options,
        observed=Observed(name=name, project=project, by_name_only=by_name_only),
    )


def in_project[**P](
    *, needed: bool = False, creates: bool = False, guarded: bool = True
) -> Callable[[Callable[Concatenate[Scope, P], Awaitable[int | None]]], Callable[P, None]]:
    """Return a decorator that turns an async `compose` subcommand into a click callback.

    The subcommand's first argument is a `Scope`, which holds the project's current services and tasks. Its return value
    becomes the exit code. With `needed`, a missing Compose file is an error. The subcommand is refused for a deployed
    stack, unless `guarded` is false: it then changes no service, or calls `refuse_stack` before it does.
    A subcommand that makes containers from the file must set `creates`, which reads the services' env files.
    """

    def wrap(command: Callable[Concatenate[Scope, P], Awaitable[int | None]]) -> Callable[P, None]:
        @functools.wraps(command)
        def callback(*args: P.args, **kwargs: P.kwargs) -> None:
            name, project = load_project(_named_services(kwargs), needed=needed, creates=creates)
            app = current_app()
            if settings().dry_run:
                accept_all_risks()

            async def work(client: Client) -> int | None:
                await check_cluster(client, project)
                scope = _new_scope(client, app, name, project)
                await scope.refresh()
                if guarded:
                    stack_guard.refuse_stack(scope)
                if app.is_local:  # a user whose role may not bind paths always comes through a context
                    scope.bind_files()
                return await command(scope, *args, **kwargs)

            code = app.run(work)
            if code:
                click.get_current_context().exit(code)

        return stack_guard.allow_stack_option(callback) if guarded else callback

    return wrap


remove_orphans_option = click.option(
    "--remove-orphans/--no-remove-orphans",
    default=None,
    help="Remove containers for services not in the Compose file.",
)


def removes_orphans(flag: bool | None) -> bool:
    """Return the value of `--remove-orphans`, or else that of COMPOSE_REMOVE_ORPHANS."""
    return settings().is_on("COMPOSE_REMOVE_ORPHANS") if flag is None else flag


def refuse(flag: str, reason: str) -> None:
    """Raise Invalid for a Docker Compose flag that pyswarm does not support."""
    raise Invalid(f"{flag} is not supported: {reason}")


def note(text: str) -> None:
    """Print a warning."""
    show_warning(text)
