"""`pyswarm stack env`: the variables that are stored with a stack."""

import os
from collections.abc import Mapping, Sequence
from typing import Annotated, TypedDict

import click

from cli.app import (
    connected,
    current_app,
    format_option,
    quiet_option,
    read_only,
    reveal_option,
    show_warning,
    warn,
)
from cli.completers import complete_stacks
from cli.compose_files import explained
from cli.consent import risk_options
from cli.lazy import LazyGroup
from cli.output.answers import OwnCommand
from cli.output.results import Listing, Result, listing
from cli.output.table import Layout, row
from cli.parsing import text_input
from cli.project import stack_argument
from cli.releases.project import copies_option, previews_option, stored_name
from cli.reply import can_ask
from pyswarm.api import VariableRecipe
from pyswarm.docker import human
from pyswarm.errors import Invalid
from pyswarm.identity.stack_names import copies_name, owner_of
from pyswarm.next_steps import advised
from pyswarm.objects import GitSource
from pyswarm.plumbing import user_text
from pyswarm.rules.secrets.values import HIDDEN
from pyswarm.rules.stacks.generated_values import ALPHABETS, DEFAULT_LENGTH, MAX_LENGTH, MIN_LENGTH
lazy from cli.output.outcome import ChangedStack
lazy from cli.releases.git import deploy_running
lazy from compose import dotenv
lazy from compose.files import MAX_ENV_BYTES, read_env_file
lazy from compose.read import decode
lazy from pyswarm.client import Client

LAYOUT = Layout(columns=("Name", "Value"), others=("Replaced",), quiet="Name")
REPLACED_LAYOUT = Layout(columns=("Name", "Value", "Replaced"), quiet="Name")
deploy_option = click.option(
    "--deploy", is_flag=True, help="Then deploy the running commit of a stack from git again."
)


class ChangedVariables(TypedDict):
    stack: str
    names: Sequence[str]


@click.group(cls=LazyGroup, entries={})
def env() -> None:
    """Manage the variables that are stored with a stack."""


@env.command("ls", cls=OwnCommand)
@stack_argument("stack")
@click.option(
    "--replaced", is_flag=True, help="List the values that were replaced or removed in the last 14 days."
)
@reveal_option
@format_option
@quiet_option("Only display names.")
@previews_option
@copies_option
@read_only
async def list_variables(
    client: Client,
    stack: str,
    replaced: bool,
    reveal: bool,
    format: str,
    quiet: bool,
    previews: bool,
    copies: bool,
) -> Annotated[Result[Listing], LAYOUT]:
    """List a stack's variables."""
    if replaced:
        now = current_app().now()
        rows = [
            row(Name=old.name, Value=old.value if reveal else HIDDEN, Replaced=human.ago(old.at, now))
            for old in reversed(
                await client.replaced_variables(stored_name(stack, previews, copies), reveal=reveal)
            )
        ]
        return listing(rows, REPLACED_LAYOUT, format, quiet)
    values = await client.variables(stored_name(stack, previews, copies), reveal=reveal)
    rows = [row(Name=name, Value=values[name] if reveal else HIDDEN) for name in sorted(values)]
    notes = [
        advised(t"note: a preview also gets those of `pyswarm stack env ls --previews {record.id}`")
        for record in await client.previews()
        if any(preview.stack == stack for preview in record.active)
    ]
    return listing(rows, LAYOUT, format, quiet, notes)


@env.command("set", cls=OwnCommand, takes_values=["assignments"])
@stack_argument("stack", following="assignment")
@click.argument("assignments", nargs=-1, metavar="[NAME=VALUE | NAME]...")
@click.option(
    "--env-file", "files", multiple=True, metavar="FILE", help="Read variables from a file, or - for stdin."
)
@click.option(
    "--stdin",
    "stdin_name",
    metavar="NAME",
    help="Read this variable's value from stdin. Only a single-line value loses its final newline.",
)
@click.option(
    "--from",
    "original",
    metavar="STACK",
    shell_complete=complete_stacks(),
    help="Take each NAME's value from this stack, without showing it.",
)
@deploy_option
@previews_option
@copies_option
@risk_options
def set_variables(
    stack: str,
    assignments: Sequence[str],
    files: Sequence[str],
    stdin_name: str | None,
    original: str | None,
    deploy: bool,
    previews: bool,
    copies: bool,
) -> Result[ChangedVariables] | Result[ChangedStack]:
    """Store variables for a stack's next deploys. A NAME alone takes its value from your shell."""
    stack = stored_name(stack, previews, copies)
    if original is not None:
        if not assignments or files or stdin_name or any("=" in name for name in assignments):
            raise click.UsageError("--from takes only names: write `STACK --from ORIGINAL NAME...`")
        return current_app().run(lambda client: _pass_on(client, stack, original, assignments, deploy=deploy))
    if stdin_name is not None and "-" in files:
        raise click.UsageError("--stdin and --env-file - cannot both read standard input")
    values = _read_files(files) | dict(map(_parse_assignment, assignments))
    if stdin_name is not None:
        values[stdin_name] = _read_value(stdin_name)
    if not values:
        raise click.UsageError("no variables were given: pass NAME=VALUE, --env-file FILE or --stdin NAME")
    return current_app().run(lambda client: _change(client, stack, values, (), deploy=deploy))


@env.command(cls=OwnCommand)
@click.argument("stack", shell_complete=complete_stacks())
@click.argument("names", nargs=-1, required=True, metavar="NAME...")
@click.option(
    "--length",
    type=click.IntRange(MIN_LENGTH, MAX_LENGTH),
    default=DEFAULT_LENGTH,
    show_default=True,
    help="Characters, or bytes for base64.",
)
@click.option(
    "--alphabet",
    type=click.Choice(ALPHABETS),
    default=ALPHABETS[0],
    show_default=True,
    help="As in x-pyswarm.generate.",
)
@connected
async def generate(
    client: Client, stack: str, names: Sequence[str], length: int, alphabet: str
) -> Result[ChangedVariables]:
    """Store random values for variables that have none."""
    recipes = [VariableRecipe(name=name, length=length, alphabet=alphabet) for name in names]
    generated = await client.generate_variables(stack, recipes)
    changed = _without_kept(stack, names, [name for name in names if name not in generated])
    note = (
        f"Changed the variables of stack {stack} on {current_app().cluster_description}, for its next deploy"
    )
    return Result(
        data=ChangedVariables(stack=stack, names=changed),
        text="\n".join(changed),
        notes=[note] if changed else (),
    )


@env.command(cls=OwnCommand)
@click.argument("stack", shell_complete=complete_stacks())
@click.argument("names", nargs=-1, metavar="[NAME]...")
@click.option("--all", "everything", is_flag=True, help="Remove all the stack's variables.")
@deploy_option
@previews_option
@copies_option
@risk_options
@connected
async def unset(
    client: Client,
    stack: str,
    names: Sequence[str],
    everything: bool,
    deploy: bool,
    previews: bool,
    copies: bool,
) -> Result[ChangedVariables] | Result[ChangedStack]:
    """Remove stored variables."""
    stack = stored_name(stack, previews, copies)
    if bool(names) == everything:
        raise click.UsageError("after the stack, either name the variables to remove, or pass --all")
    names = names or sorted({*await client.variables(stack), *await client.variable_operators(stack)})
    return await _change(client, stack, {}, names, deploy=deploy)


async def _find_repository(client: Client, stack: str, *, deploy: bool) -> GitSource | None:
    """Return the stack's git connection. Raises Invalid if `--deploy` could not deploy the change."""
    from_git = await client.git_source(stack)
    if deploy and owner_of(stack) != stack:
        raise Invalid(
            "--deploy cannot be combined with --previews or --copies: deploy each one that needs the change"
        )
    if deploy and not from_git:
        raise Invalid(t"stack {stack} has no repository: omit --deploy, and then run `pyswarm stack deploy`")
    return from_git


async def _pass_on(
    client: Client, stack: str, original: str, names: Sequence[str], *, deploy: bool
) -> Result[ChangedVariables] | Result[ChangedStack]:
    from_git = await _find_repository(client, stack, deploy=deploy)
    await client.pass_variables(stack, original, names)
    return await _finish_change(client, stack, names, from_git, deploy=deploy)


async def _change(
    client: Client, stack: str, values: Mapping[str, str], removed: Sequence[str], *, deploy: bool
) -> Result[ChangedVariables] | Result[ChangedStack]:
    from_git = await _find_repository(client, stack, deploy=deploy)
    await client.change_variables(stack, values, unset=removed)
    generated = {} if all(values.values()) else await client.generated_variables(stack)
    changed = _without_kept(stack, [*values, *removed], [name for name in generated if not values.get(name)])
    return await _finish_change(client, stack, changed, from_git, deploy=deploy)


async def _finish_change(
    client: Client, stack: str, names: Sequence[str], from_git: GitSource | None, *, deploy: bool
) -> Result[ChangedVariables] | Result[ChangedStack]:
    for name in names:
        click.echo(name)
    owner = owner_of(stack)
    kind = stack.removeprefix(f"{owner}:")
    subject = f"stack {stack}" if owner == stack else f"the {kind} of {owner}"
    changed = f"Changed the variables of {subject} on {current_app().cluster_description}"
    if stack == copies_name(owner):
        effect = "This takes effect with the next copy or rehearsal"
    elif owner != stack:
        effect = "This takes effect with each preview's next deploy"
    elif deploy and from_git:
        warn(changed)
        return await deploy_running(client, from_git)
    elif from_git:
        effect = advised(
            t"This takes effect with the next commit, or with `pyswarm stack git deploy {stack}`"
        )
    else:
        effect = "This takes effect with the stack's next deploy"
    return Result(data=ChangedVariables(stack=stack, names=names), notes=[changed, effect])


def _without_kept(stack: str, names: Sequence[str], kept: Sequence[str]) -> list[str]:
    """Say which of the variables keep their generated values, and return the others."""
    for name in (name for name in names if name in kept):
        warn(
            t"note: {name} keeps its value: to replace it, first run `pyswarm stack env unset {stack} {name}`"
        )
    return [name for name in names if name not in kept]


def _parse_assignment(argument: str) -> tuple[str, str]:
    name, equals, value = argument.partition("=")
    if not equals and name not in os.environ:
        raise Invalid(f"{name} is not set in your shell: write NAME=VALUE, --stdin NAME or --env-file FILE")
    return name, value if equals else os.environ[name]


def _read_files(paths: Sequence[str]) -> dict[str, str]:
    values: dict[str, str] = {}
    blank: set[str] = set()
    with explained():
        for path in paths:
            source = decode(_read_stdin(), "<stdin>", "") if path == "-" else read_env_file(path, None)
            values |= dotenv.parse(source, os.environ.get, values, blank)
    if blank:
        show_warning("a value refers to an unset variable: put values with a literal $ in single quotes")
    return values


def _read_value(name: str) -> str:
    if can_ask():
        return click.prompt(name, hide_input=True, err=True)
    value = user_text.decode(_read_stdin(), "standard input")
    if "\n" not in (line := value.removesuffix("\n")):
        value = line.removesuffix("\r")
    if not value:
        raise Invalid(f"standard input is empty: to store an empty value, write {name}=")
    return value


def _read_stdin() -> bytes:
    return text_input.read_stdin_bytes(MAX_ENV_BYTES)
