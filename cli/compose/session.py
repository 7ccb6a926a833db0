"""State shared by all `pyswarm compose` commands: the global options, the project, and its objects in the cluster."""

from __future__ import annotations

import functools
import json
import os
import sys
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any, Concatenate, ParamSpec

import click

from cli.app import App, current_app, warn
from cli.compose import stack_guard
from cli.compose.files import Sources, explained, settings, show_warnings, warnings_of
from cli.consent import accept_all_risks
from cli.lazy import GoCommand
from deployer.projects.errors import UnknownService
from pyswarm.errors import Invalid, NotFound

if TYPE_CHECKING:
    from compose.convert import StackSpecs
    from compose.project import Project
    from deployer.projects.containers import Container
    from pyswarm.api import DeployRequest
    from pyswarm.client import Client
    from pyswarm.objects import Service, Task
    from pyswarm.specs import ServiceSpec

P = ParamSpec("P")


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


def coloured() -> bool:
    """Return whether to use colors: as --ansi or COMPOSE_ANSI says, or else on a terminal without NO_COLOR."""
    ansi = settings().ansi or settings().variables.get("COMPOSE_ANSI")
    if ansi in ("always", "never"):
        return ansi == "always"
    return sys.stdout.isatty() and os.environ.get("TERM", "dumb") != "dumb" and "NO_COLOR" not in os.environ


def report_step(kind: str, name: str, subject: str) -> None:
    """Report one progress step as Docker Compose does: ` Container shop-web-1 Started`."""
    form = settings().progress
    if form == "quiet":
        return
    to_stderr = settings().reserves_stdout or not settings().is_on("COMPOSE_STATUS_STDOUT")
    if form == "json":
        click.echo(json.dumps({"id": f"{kind} {name}", "status": subject}), err=to_stderr)
        return
    prefix = "DRY-RUN MODE - " if settings().dry_run else ""
    click.echo(f"{prefix} {kind} {name} {subject}", err=to_stderr)


@dataclass(slots=True)
class Scope:
    """The Compose project that a command operates on, with its connection and its current services and tasks."""

    client: Client
    app: App
    name: str
    project: Project | None = None
    """The loaded project, or None if there is no Compose file and only the project's name is known."""
    services: tuple[Service, ...] = ()
    tasks: tuple[Task, ...] = ()
    _node: str = field(default="", repr=False)

    @property
    def label(self) -> list[tuple[str, str]]:
        from pyswarm.stack_names import stack_filter

        return [stack_filter(self.name)]

    async def wait_for_change(self) -> None:
        """Wait until something in the project may have changed."""
        await self.client.wait_for_change(*self.label)

    async def refresh(self) -> None:
        """Reload the project's services and tasks from the cluster."""
        import asyncio

        self.services, self.tasks = await asyncio.gather(
            self.client.services(self.label), self.client.tasks(self.label)
        )

    def refuse_stack(self) -> None:
        """Raise Conflict if the project is deployed as a stack, unless the user has allowed changing it."""
        stack_guard.check(self.name, self.services, self.tasks)

    async def node(self) -> str:
        """Return the id of the node that runs the project, which is the connected manager's node."""
        if not self._node:
            self._node = (await self.client.info()).node_id
        return self._node

    async def amend(
        self, service: Service, change: Callable[[ServiceSpec], ServiceSpec], *, force: bool = False
    ) -> None:
        """Update a service's spec. Does nothing if the spec is unchanged, unless `force` is set."""
        if force or change(service.spec) != service.spec:
            await self.client.amend(service, change, force=force)

    def loaded(self) -> Project:
        """Return the loaded project. Raises Invalid if there is no Compose file."""
        if self.project is None:
            raise Invalid(f"project {self.name}: this command needs the Compose file: specify it with -f")
        return self.project

    def chosen(self, names: Sequence[str], *, one_offs: bool = False) -> list[Service]:
        """Return the project's deployed services with these names, or all of them if `names` is empty. Raises NotFound
        for a name that is neither deployed nor in the Compose file.
        """
        from deployer.projects.containers import is_one_off, short_name

        known = {short_name(each) for each in self.services}
        declared = (
            {*self.project.services, *self.project.disabled} if self.project is not None else set[str]()
        )
        for name in names:
            if name not in known | declared:
                raise UnknownService(name)
        return [
            each
            for each in self.services
            if (not names or short_name(each) in names) and (one_offs or not is_one_off(each))
        ]

    def targets(
        self, names: Sequence[str], *, one_offs: bool = False, orphans: bool = False
    ) -> list[Service]:
        """Like `chosen`, for a command that changes containers. A service of an inactive profile must be named, and so
        must one that is not in the file, unless `orphans` is set."""
        from deployer.projects.containers import short_name

        chosen = self.chosen(names, one_offs=one_offs)
        if names or self.project is None:
            return chosen
        sources = settings().sources
        # With -p and no -f, the file in this directory may be another project's.
        by_name_only = sources.project_name and not sources.files
        spared = set(self.project.disabled)
        if not orphans and not by_name_only:
            spared.update(map(short_name, self.orphans()))
        return [service for service in chosen if short_name(service) not in spared]

    def running(self, name: str, index: int) -> Container:
        """Return the running container of a service's replica number `index`. If `index` is 0, return its first running
        replica, or else a running one-off container. Raises NotFound.
        """
        from deployer.projects.containers import containers, is_one_off
        from pyswarm.docker import container_state

        for service in sorted(self.chosen([name], one_offs=not index), key=is_one_off):
            for container in containers([service], self.tasks):
                if container_state.state(container.task) == "running" and index in (0, container.task.slot):
                    return container
        message = f'service "{name}" is not running'
        raise NotFound(message + (f" container #{index}" if index else ""))

    def orphans(self, *, one_offs: bool = False) -> list[Service]:
        """Return the project's deployed services that are not in its Compose files, and optionally its one-offs."""
        from deployer.projects.containers import is_one_off, short_name

        if self.project is None:
            return []
        declared = {*self.project.services, *self.project.disabled}
        return [s for s in self.services if (one_offs if is_one_off(s) else short_name(s) not in declared)]


def load_project(names: Sequence[str], *, needed: bool, creates: bool) -> tuple[str, Project | None]:
    """Load the Compose project that the global options of `pyswarm compose` select. Returns its name and the project.

    If `needed` is false, a project name without a Compose file is enough, and the returned project is then None. Only
    for a command that `creates` containers are env files read: those of the services that `names` select.
    """
    from compose.load import Passes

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
    from pathlib import Path

    from compose.errors import ComposeErrors
    from compose.start import begin, load_environment

    try:
        begin([], sources.directory, sources.env_files, os.environ)
    except ComposeErrors:
        environment = load_environment(
            sources.directory or Path.cwd(), [Path(each).absolute() for each in sources.env_files], os.environ
        )
        return sources.project_name or environment.get("COMPOSE_PROJECT_NAME", "")
    return ""


def _convert(project: Project) -> StackSpecs:
    from compose.convert import convert_stack

    return convert_stack(project, project.name, one_machine=True)


def specs_of(project: Project) -> StackSpecs:
    """Convert a Compose project to stack specs, and print any warnings. An image without a tag gets `:latest`. Raises
    Invalid if the project cannot be converted."""
    from compose.deployment import with_tag

    with explained():
        specs = _convert(project)
    show_warnings(warnings_of(project, specs, settings().sources.strict))
    return replace(specs, services=tuple(map(with_tag, specs.services)))


def request(specs: StackSpecs) -> DeployRequest:
    """Build the deploy request for the specs, honoring --dry-run."""
    from compose.deployment import request_of

    return replace(request_of(specs, resolve_image="never"), dry_run=settings().dry_run)


def _named_services(arguments: Mapping[str, Any]) -> Sequence[str]:
    """Return the services in a subcommand's `[SERVICE...]`, `SERVICE` or `SERVICE=REPLICAS...` argument."""
    from deployer.projects.specs import parse_scales

    if "names" in arguments:
        return arguments["names"]
    if "service" in arguments:
        return [arguments["service"]]
    return list(parse_scales(arguments.get("scales", ())))


def in_project(
    *, needed: bool = False, creates: bool = False, guarded: bool = True
) -> Callable[[Callable[Concatenate[Scope, P], Awaitable[int | None]]], Callable[P, None]]:
    """Return a decorator that turns an async `compose` subcommand into a click callback.

    The subcommand's first argument is a `Scope`, which holds the project's current services and tasks. Its return value
    becomes the exit code. With `needed`, a missing Compose file is an error. The subcommand is refused for a deployed
    stack, unless `guarded` is false: it then changes no service, or calls `Scope.refuse_stack` before it does.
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
                from deployer.target import check_cluster

                await check_cluster(client, project)
                scope = Scope(client, app, name, project)
                await scope.refresh()
                if guarded:
                    scope.refuse_stack()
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
    warn(f"warning: {text}")
