"""What every `pyswarm compose` command starts from: the options before the command, the project, its objects."""

from __future__ import annotations

import functools
import json
import os
import sys
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any, Concatenate, ParamSpec

import click

from cli.app import App, current_app, warn
from cli.compose.files import Sources, explained, settings, show_warnings, warnings_of
from cli.lazy import GoCommand
from pyswarm.errors import Invalid, NotFound

if TYPE_CHECKING:
    from compose.convert import StackSpecs
    from compose.project import Project
    from pyswarm.client import Client
    from pyswarm.objects import Service, Task
    from pyswarm.specs import ServiceSpec

P = ParamSpec("P")


def _set_dry_run(ctx: click.Context, param: click.Parameter, value: bool) -> None:
    del ctx, param
    if value:
        settings().dry_run = True


class ComposeCommand(GoCommand):
    """A command that also takes --dry-run after its name, as docker compose's do."""

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self.params.append(
            click.Option(
                ["--dry-run"],
                is_flag=True,
                expose_value=False,
                callback=_set_dry_run,
                help="Show what would be done, do nothing.",
            )
        )


def coloured() -> bool:
    """Whether output has colours: --ansi, or a terminal that nobody asked to be plain."""
    said = settings().ansi
    if said != "auto":
        return said == "always"
    return sys.stdout.isatty() and os.environ.get("TERM", "dumb") != "dumb" and "NO_COLOR" not in os.environ


def say(kind: str, name: str, what: str) -> None:
    """One step, as docker compose reports it: ` Container shop-web-1  Started`."""
    form = settings().progress
    if form == "quiet":
        return
    if form == "json":
        click.echo(json.dumps({"id": f"{kind} {name}", "status": what}), err=True)
        return
    prefix = "DRY-RUN MODE - " if settings().dry_run else ""
    click.echo(f"{prefix} {kind} {name}  {what}", err=True)


@dataclass(slots=True)
class Scope:
    """The project that a command is about."""

    client: Client
    app: App
    name: str
    project: Project | None = None
    """None when it is known by its name alone."""
    services: tuple[Service, ...] = ()
    tasks: tuple[Task, ...] = ()
    _node: str = field(default="", repr=False)

    @property
    def label(self) -> list[tuple[str, str]]:
        from pyswarm.specs import STACK_LABEL

        return [("label", f"{STACK_LABEL}={self.name}")]

    async def news(self) -> None:
        """Return when something of the project may have changed."""
        await self.client.news(*self.label)

    async def refresh(self) -> None:
        """Read what the cluster has of it."""
        import asyncio

        self.services, self.tasks = await asyncio.gather(
            self.client.services(self.label), self.client.tasks(self.label)
        )

    async def node(self) -> str:
        """Id of the node that everything runs on: the one of the manager that answers."""
        if not self._node:
            self._node = (await self.client.info()).node_id
        return self._node

    async def amend(
        self, service: Service, change: Callable[[ServiceSpec], ServiceSpec], *, force: bool = False
    ) -> None:
        """Write a change of a service's spec; not where nothing changes, unless it is `force`d."""
        if force or change(service.spec) != service.spec:
            await self.client.amend(service, change, force=force)

    def loaded(self) -> Project:
        """The project's files. Raises Invalid when there are none."""
        if self.project is None:
            raise Invalid(f"project {self.name}: this needs its Compose file: name it with -f")
        return self.project

    def chosen(self, names: Sequence[str], *, one_offs: bool = False) -> list[Service]:
        """The project's services of these names in the cluster, or all. Raises NotFound for one that neither the
        cluster nor the file has."""
        from cli.compose.state import is_one_off, short_name

        known = {short_name(each) for each in self.services}
        declared = set(self.project.services) if self.project is not None else set[str]()
        for name in names:
            if name not in known | declared:
                raise NotFound(f"no such service: {name}")
        return [
            each
            for each in self.services
            if (not names or short_name(each) in names) and (one_offs or not is_one_off(each))
        ]

    def running(self, name: str, index: int) -> Task:
        """The running task of a service, its `index`-th (0: the first). Raises NotFound."""
        from cli.compose.state import containers
        from pyswarm.status import container_state

        found = [each.task for each in containers(self.chosen([name]), self.tasks)]
        for each in found:
            if container_state.state(each) == "running" and index in (0, each.slot):
                return each
        what = f'service "{name}" is not running'
        raise NotFound(what + (f" container #{index}" if index else ""))

    def orphans(self) -> list[Service]:
        """Services of the project that its files do not have (any more)."""
        from cli.compose.state import is_one_off, short_name

        if self.project is None:
            return []
        declared = {*self.project.services, *self.project.disabled}
        return [each for each in self.services if short_name(each) not in declared or is_one_off(each)]


def load_project(*, needed: bool = True) -> tuple[str, Project | None]:
    """The name and the project that the options say. With `needed` false, a name alone will do where there is no
    file."""

    said = settings().sources
    if not needed and not said.files and (name := _named_alone(said)):
        return name, None
    project = said.project(use=_converted if needed else None)
    return project.name, project


def _named_alone(said: Sources) -> str:
    """The project's name where there is no file to have it from: as told, or as the variables around it say."""
    from pathlib import Path

    from compose.errors import ComposeErrors
    from compose.start import begin, load_environment

    try:
        begin([], said.directory, said.env_files, os.environ)
    except ComposeErrors:
        around = load_environment(
            said.directory or Path.cwd(), [Path(each).absolute() for each in said.env_files], os.environ
        )
        return said.project_name or around.get("COMPOSE_PROJECT_NAME", "")
    return ""


def _converted(project: Project) -> StackSpecs:
    from compose.convert import convert_stack

    return convert_stack(project, project.name, one_machine=True)


def specs_of(project: Project) -> StackSpecs:
    """The project's specs as a stack's, images with their tags, and warnings shown. Raises Invalid."""
    from compose.deployment import with_tag

    with explained():
        specs = _converted(project)
    shown = warnings_of(project, specs, settings().sources.strict)
    show_warnings([each for each in shown if "has no effect: " not in each.message or _matters(each.path)])
    return replace(specs, services=tuple(map(with_tag, specs.services)))


_FOR_CLUSTERS = ("develop", "attach", "provider")
"""Attributes that a stack cannot use, and a project on one machine does."""


def _matters(path: str) -> bool:
    return not any(part in path.split(".") for part in _FOR_CLUSTERS)


def in_project(
    *, needed: bool = False
) -> Callable[[Callable[Concatenate[Scope, P], Awaitable[int | None]]], Callable[P, None]]:
    """Turn a coroutine of (scope, options...) into a click callback; what it returns is the exit code. The scope
    holds what the cluster has of the project at the start. `needed`: not without its files."""

    def wrap(command: Callable[Concatenate[Scope, P], Awaitable[int | None]]) -> Callable[P, None]:
        @functools.wraps(command)
        def callback(*args: P.args, **kwargs: P.kwargs) -> None:
            name, project = load_project(needed=needed)
            app = current_app()

            async def work(client: Client) -> int | None:
                scope = Scope(client, app, name, project)
                await scope.refresh()
                return await command(scope, *args, **kwargs)

            code = app.run(work)
            if code:
                click.get_current_context().exit(code)

        return callback

    return wrap


def refuse(flag: str, why: str) -> None:
    """Raise Invalid for a flag of docker compose that pyswarm has not."""
    raise Invalid(f"{flag} is not supported: {why}")


def note(text: str) -> None:
    """Say that something is done differently."""
    warn(f"warning: {text}")
