"""Command arguments that refer to the current project: the stack that `-p` names, or that a deploy here would choose.

A command that needs a stack defaults to the project's, and `web` stands for its service `shop_web`. An object that is
itself named `web` comes first, unless `-p` was given. A `container_name` comes after these. An id that merely starts
with a name such as `db` comes last, as it does in the managers' own lookups. Commands that delete or replace data
accept only full names."""

import os
import re
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Any, Literal, cast

import click
lazy from click.shell_completion import CompletionItem

from cli.app import App, ResolvedParameter, current_app
from cli.completers import Complete, complete_from, complete_stacks
from cli.lazy import OmissibleArgument, option_set
from pyswarm.errors import Conflict, Invalid, NoSuchObject, NotFound, PermissionDenied
lazy from compose.load import load_name, load_template
lazy from compose.start import locate_project
lazy from engine_api.containers import replicas
lazy from pyswarm.client import Client
lazy from pyswarm.docker.labels import CONTAINER_NAME_LABEL
lazy from pyswarm.docker.names import did_you_mean, similar_names
lazy from pyswarm.identity.container_ids import SHORT_ID_LENGTH
lazy from pyswarm.identity.stack_names import member_key, stack_filter, stack_of
lazy from pyswarm.objects import Node, Service, Task, Volume
lazy from pyswarm.rules.bundles.names import PATH_LABEL
lazy from pyswarm.rules.stacks.names import check_name
lazy from pyswarm.rules.volumes.kept_data import list_ordinary
lazy from pyswarm.rules.volumes.volume_titles import bound_path

# `Any`: click's parameters and their values.

Meaning = Literal["service", "task", "stack", "node", "volume", "container_name"]
"""A kind of object that an argument can name."""

SERVICE: tuple[Meaning, ...] = ("service",)
TASK: tuple[Meaning, ...] = ("service", "task", "container_name")
VOLUME: tuple[Meaning, ...] = ("volume",)
_OPTION = "project_name"
_GIVEN, _FOUND = "pyswarm.project.given", "pyswarm.project.found"
"""Keys in click's `Context.meta`: the value of `-p`, and the name that the working directory gave."""
_UNNAMED = "pyswarm.project.unnamed"
"""Key in click's `Context.meta`: why the working directory's project has no name."""
_TASK_SUFFIX = r"(\.([0-9]+|[0-9a-z]{25})(\.[0-9a-z]+)?)?"
"""What a task's name adds to its service's: the slot or the node's id, then the task's id. A domain does not match."""


def _remember(ctx: click.Context, param: click.Parameter | None, name: str | None) -> None:
    if name is not None:
        check_name(name)
        ctx.meta[_GIVEN] = name


project_option = click.option(
    "-p",
    "--project-name",
    _OPTION,
    metavar="STACK",
    expose_value=False,
    is_eager=True,
    callback=_remember,
    help="The project's stack. Default: that of the current directory.",
)


def given_project() -> str:
    """Return the value of `-p`, or ""."""
    return click.get_current_context().meta.get(_GIVEN, "")


def current_project(ctx: click.Context | None = None) -> str:
    """Return the name of the project's stack, which need not be deployed, or "" outside a project."""
    meta = (ctx or click.get_current_context()).meta
    if _GIVEN not in meta and _FOUND not in meta:
        try:
            meta[_FOUND] = _directory_project()
        except (Invalid, OSError) as error:
            meta[_FOUND], meta[_UNNAMED] = "", str(error)
    return meta.get(_GIVEN) or meta[_FOUND]


def _directory_project() -> str:
    """Return the name that a deploy in the working directory would choose, or "" outside a project.

    Only the name has to be valid: raises Invalid if it is not."""
    name = os.environ.get("COMPOSE_PROJECT_NAME")
    if not name:
        try:
            # Outside a project, this fails before the loader is imported.
            locate_project((), None, (), os.environ)
        except Invalid:
            return ""
        name = load_name((), environ=os.environ, guess=True)[0]
    check_name(name)
    return name


def declared_services() -> set[str]:
    """Return the services in the Compose files of the working directory; none if they cannot be read."""
    with suppress(Invalid, OSError):
        services = load_template((), profiles=("*",), environ=os.environ).get("services")
        if isinstance(services, dict):
            return set(cast("dict[str, object]", services))  # a mapping of YAML
    return set()


# ------------------------------------------------------------------------------------------- stacks

Following = Literal["nothing", "revision", "service", "assignment"]
"""The kind of argument that follows STACK, and so comes first when STACK is left out."""


class StackArgument(OmissibleArgument):
    """A command's first argument, STACK, which defaults to the project's stack."""

    def __init__(self, *args: Any, following: Following, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self.following = following

    def omitted_value(self, ctx: click.Context, parsed: Mapping[str, Any]) -> str | None:
        if isinstance(given := parsed.get(_OPTION), str):
            _remember(ctx, None, given)
            return given
        first = parsed.get(self.name or "")
        if isinstance(first, str) and not self._is_following(ctx, first):
            return None
        if project := current_project(ctx):
            return project
        if cause := ctx.meta.get(_UNNAMED):
            raise click.UsageError(f"Missing argument 'STACK', and this project gives none: {cause}", ctx)
        raise click.UsageError(
            "Missing argument 'STACK'. Name the stack, or run this in its project's directory.", ctx
        )

    def _is_following(self, ctx: click.Context, word: str) -> bool:
        """Return whether the first word is the argument that follows STACK. A stack with that name comes first."""
        if self.following == "assignment":
            return "=" in word
        possible = self.following == "service" or (self.following == "revision" and word.isdecimal())
        if not possible or current_project(ctx) in ("", word):
            return False

        async def is_following(client: Client) -> bool:
            if await _is_named(client, "stack", word):
                return False
            if self.following == "revision":
                return not await client.revisions(word)  # a removed stack keeps its history
            members = await short_names(client, current_project(ctx), SERVICE)
            return word in members or word in members.values() or word in declared_services()

        return ctx.ensure_object(App).run(is_following)

    def shell_complete(self, ctx: click.Context, incomplete: str) -> list[CompletionItem]:
        services = complete_short_names(SERVICE)(ctx, self, incomplete) if self.following == "service" else []
        return services if _GIVEN in ctx.meta else [*services, *complete_stacks()(ctx, self, incomplete)]


def is_service_of_project(ctx: click.Context, short_name: str) -> bool:
    async def has_service(client: Client) -> bool:
        deployed = await short_names(client, current_project(ctx), SERVICE)
        return short_name in deployed or short_name in declared_services()

    return bool(current_project(ctx)) and ctx.ensure_object(App).run(has_service)


class DeletedStackArgument(OmissibleArgument):
    """The STACK of a command that deletes. It has no default, but the error names the project's stack."""

    def omitted_value(self, ctx: click.Context, parsed: Mapping[str, Any]) -> str | None:
        given = parsed.get(self.name or "")
        if not (isinstance(given, str | tuple) and given != ()) and (project := current_project(ctx)):
            raise click.UsageError(
                f"Missing argument 'STACK'. To delete, name it: {ctx.command_path} {project}", ctx
            )
        return None


def complete_stack_services(
    ctx: click.Context, param: click.Parameter, incomplete: str
) -> list[CompletionItem]:
    """Complete a service after the first word, which is a stack or already one of the project's services."""
    first = "" if _GIVEN in ctx.meta else ctx.params.get("name") or ""
    named = complete_short_names(SERVICE, first)(ctx, param, "") if first else []
    items = named or complete_short_names(SERVICE)(ctx, param, "")
    return [item for item in items if item.value.startswith(incomplete)]


def stack_argument[Command: Callable[..., Any]](
    name: str = "name", *, following: Following = "nothing"
) -> Callable[[Command], Command]:
    """Declare the argument STACK and the option `-p`."""
    return option_set(
        click.argument(name, cls=StackArgument, following=following, metavar="[STACK]"), project_option
    )


# ------------------------------------------------------------------------------ services and volumes


class _NameParameter(ResolvedParameter):
    """A parameter that names objects. The command receives their full names."""

    def __init__(
        self,
        *args: Any,
        meanings: Sequence[Meaning],
        separator: str = "",
        deletes: bool = False,
        **kwargs: Any,
    ) -> None:
        """`separator` ends the name in a value such as `web=3`. With `deletes`, a short name is only suggested."""
        super().__init__(*args, **kwargs)
        self.meanings, self.separator, self.deletes = meanings, separator, deletes

    async def resolve(self, client: Client, value: str) -> str:
        name, separator, rest = value.partition(self.separator) if self.separator else (value, "", "")
        if self.meanings == VOLUME and value.startswith(("./", "../")):
            return await _find_bind(client, value, deletes=self.deletes)
        if not name or "/" in name or name.startswith(".") or separator != self.separator:
            return value  # a path, a URL or a mistake
        return await full_name(client, name, self.meanings, deletes=self.deletes) + separator + rest

    def shell_complete(self, ctx: click.Context, incomplete: str) -> list[CompletionItem]:
        if self.separator == ":":  # the shell completes a path
            return super().shell_complete(ctx, incomplete)
        short = [] if self.deletes else complete_short_names(self.meanings)(ctx, self, incomplete)
        full = [] if _GIVEN in ctx.meta else super().shell_complete(ctx, incomplete)
        return list({item.value: item for item in (*short, *full)}.values())


class NameArgument(_NameParameter, click.Argument):
    """An argument that takes short names."""


class NameOption(_NameParameter, click.Option):
    """An option that takes short names."""


def name_argument[Command: Callable[..., Any]](
    name: str, meanings: Sequence[Meaning], **settings: Any
) -> Callable[[Command], Command]:
    """Declare a `NameArgument` and the option `-p`."""
    return option_set(click.argument(name, cls=NameArgument, meanings=meanings, **settings), project_option)


def complete_short_names(meanings: Sequence[Meaning], stack: str = "") -> Complete:
    """Return a completer for the short names of a stack's services or volumes, by default the project's."""

    def completer(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[CompletionItem]:
        async def names(client: Client) -> list[str]:
            return sorted(await short_names(client, project, meanings))

        project = stack or current_project(ctx)
        return complete_from(names)(ctx, param, incomplete) if project else []

    return completer


async def full_name(client: Client, name: str, meanings: Sequence[Meaning], *, deletes: bool = False) -> str:
    """Return the full name of the object that a short name or a `container_name` stands for, or else `name`.

    Raises NotFound if `-p` names a stack that has no such object, and Conflict if the name is ambiguous."""
    given = given_project()
    if not given and await _is_taken(client, meanings, name):
        return name
    project = current_project()
    members = await short_names(client, project, meanings) if project else {}
    short = _member(name, list(members), meanings)
    if short and not deletes:
        is_other_replica = not given and short != name and await _is_named(client, "service", short)
        return name if is_other_replica else members[short] + name.removeprefix(short)
    is_the_stack = name == given and "stack" in meanings
    if given and (is_the_stack or await _belongs(client, name, list(members.values()), meanings)):
        return name
    if "container_name" in meanings and (service := await _find_by_container_name(client, name)):
        return service
    if "container_name" in meanings and (replica := await _find_by_numbered_name(client, name)):
        return replica
    if given:
        raise NoSuchObject(meanings[0], name, _contents(project, members, meanings))
    if project:
        current_app().hints[name] = await _hint(client, project, name, members, meanings, deletes)
    return name


async def _find_bind(client: Client, path: str, *, deletes: bool) -> str:
    """Return the name of the volume that holds a relative bind: the project's, or outside a project any stack's.

    A command that `deletes` takes the project only from `-p`, so that no working directory chooses between stacks."""
    binds = [
        volume
        for volume in await client.volumes([("label", PATH_LABEL)])
        if os.path.normpath(bound_path(volume) or "/") == os.path.normpath(path)
    ]
    project = current_project()
    own = [volume for volume in binds if project in ("", stack_of(volume))]
    if not own:
        raise NoSuchObject("volume", path, f" (stack {project} has no such bind)" if project else "")
    names = sorted(volume.spec.name for volume in (binds if deletes and not given_project() else own))
    if len(names) > 1:
        raise Conflict(f"volume {path} is ambiguous: use one of the names {', '.join(names)}")
    return names[0]


async def _find_by_container_name(client: Client, name: str) -> str | None:
    """Return the full name of the service with this `container_name`: the project's, or without `-p` any stack's."""
    services = await client.services([("label", f"{CONTAINER_NAME_LABEL}={name}")])
    if not services or await _is_id(
        client, name
    ):  # or one stack could receive the commands meant for another
        return None
    in_project = [service for service in services if stack_of(service) == current_project()]
    if given_project() or (current_project() and in_project):
        services = in_project
    names = sorted(service.spec.name for service in services)
    if len(names) > 1:
        raise Conflict(f"container name {name} is ambiguous: use one of {', '.join(names)}")
    return names[0] if names else None


async def _find_by_numbered_name(client: Client, name: str) -> str | None:
    """Return the replica (`shop_web.2`) that a name such as `shop-web-2` stands for."""
    if not re.fullmatch(r".+-\d+", name):
        return None
    task = await replicas.named(client, name)
    if task is None or (given_project() and given_project() != stack_of(task)):
        return None
    return f"{task.service_name}.{task.slot}"


async def _is_id(client: Client, name: str) -> bool:
    """Return whether `name` finds a task or service, and is too long to begin its id by chance."""
    if len(name) < SHORT_ID_LENGTH:
        return False
    for kind in (Task, Service):
        with suppress(NotFound):
            await client.get(kind, name)
            return True
    return False


async def _belongs(client: Client, name: str, members: Sequence[str], meanings: Sequence[Meaning]) -> bool:
    """Return whether `name` is one of these full names, or the name or id of one of their tasks."""
    if _member(name, members, meanings):
        return True
    with suppress(NotFound):
        return "task" in meanings and (await client.get(Task, name)).service_name in members
    return False


def _member(name: str, members: Sequence[str], meanings: Sequence[Meaning]) -> str:
    """Return the member that `name` is, or is a task of (`web.1`), or "" if there is none."""
    suffix = _TASK_SUFFIX if "task" in meanings else ""
    matches = (member for member in members if re.fullmatch(re.escape(member) + suffix, name))
    return max(matches, key=len, default="")


async def short_names(client: Client, project: str, meanings: Sequence[Meaning]) -> dict[str, str]:
    """Map the short names of the project's services and volumes to their full names. Services take precedence."""
    label = [stack_filter(project)]
    volumes = list_ordinary(await client.volumes(label)) if "volume" in meanings else ()
    services = await client.services(label) if "service" in meanings else ()
    return {member_key(project, each.spec.name): each.spec.name for each in (*volumes, *services)}


async def _is_taken(client: Client, meanings: Sequence[Meaning], name: str) -> bool:
    for meaning in meanings:
        if await _is_named(client, meaning, name):
            return True
    return False


async def _is_named(client: Client, meaning: Meaning, name: str) -> bool:
    """Return whether an object has exactly this name. An id that starts with it does not count."""
    with suppress(NotFound, Conflict, PermissionDenied):
        match meaning:
            case "stack":
                return bool(await client.services([stack_filter(name)]))
            case "service":
                return (await client.get(Service, name)).spec.name == name
            case "volume":
                return (await client.get(Volume, name)).spec.name == name
            case "task":
                return "." in name and bool(await client.get(Task, name))
            case "node":
                node = await client.get(Node, name)
                return name in (node.spec.name, node.description.hostname)
            case "container_name":
                return False  # another stack's must not hide the project's short names
    return False


async def _hint(
    client: Client,
    project: str,
    name: str,
    members: Mapping[str, str],
    meanings: Sequence[Meaning],
    full: bool,
) -> Callable[[str], str]:
    """Return a function that corrects the suggestion for a name that is not found, so that it prefers the project's
    objects and does not lead from a short name to another stack."""
    if full and name in members:
        return lambda _: f" (did you mean {members[name]}?)"
    if "_" not in name and (similar := did_you_mean(name, members.values() if full else members)):
        return lambda _: similar
    contents = _contents(project, members, meanings)
    if "_" not in name and await _resembles_other_stack(client, project, name, meanings):
        return lambda _: contents
    default = contents if members and "task" in meanings else ""
    return lambda hint: hint or default


async def _resembles_other_stack(
    client: Client, project: str, name: str, meanings: Sequence[Meaning]
) -> bool:
    """Return whether the suggestion for `name` would be a service or volume of another stack."""
    volumes = await client.volumes() if "volume" in meanings else ()
    services = await client.services() if "service" in meanings else ()
    stack_by_name = {member.spec.name: stack_of(member) for member in (*volumes, *services)}
    return any(stack_by_name[similar] not in ("", project) for similar in similar_names(name, stack_by_name))


def _contents(project: str, members: Mapping[str, str], meanings: Sequence[Meaning]) -> str:
    return f" (stack {project} has {', '.join(sorted(members)) or f'no {meanings[0]}s'})"
