"""`pyswarm user`: the people whom the cluster knows, and what they may do."""

from __future__ import annotations

import sys
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

import click

from cli.app import connected, current_app, format_option, quiet_option
from cli.lazy import LazyGroup
from cli.output.inspection import remove_each
from cli.output.table import Layout, formatted, row
from pyswarm.docker import human
from pyswarm.errors import Invalid
from pyswarm.validation.roles import grants, written

if TYPE_CHECKING:
    from pyswarm.client import Client

LAYOUT = Layout(
    columns=("Name", "Roles", "CreatedAt"), others=("ID",), headers={"CreatedAt": "CREATED"}, quiet="Name"
)


@click.group(cls=LazyGroup)
def user() -> None:
    """Manage the people who may use the cluster."""


def _role_option(help: str) -> Callable[[Callable[..., Any]], Callable[..., Any]]:
    return click.option("--role", "roles", multiple=True, metavar="ROLE[=STACK,...]", help=help)


_stdin_option = click.option("--password-stdin", is_flag=True, help="Take the password from stdin.")


def _password(from_stdin: bool, prompt: str, *, needed: bool = True) -> str:
    """As typed twice, or from standard input; "" where none is needed and nobody can be asked."""
    if from_stdin:
        return sys.stdin.readline().rstrip("\r\n")
    if not sys.stdin.isatty():
        if needed:
            raise Invalid("cannot ask for a password without a terminal: use --password-stdin")
        return ""
    if needed:
        return click.prompt(prompt, hide_input=True, confirmation_prompt=True, err=True)
    more = f"{prompt} (empty: contexts alone, no sign-in)"
    return click.prompt(
        more, default="", show_default=False, hide_input=True, confirmation_prompt=True, err=True
    )


@user.command()
@click.argument("name", metavar="USER")
@_role_option("viewer (default), operator or admin; for all stacks, or for some. Several add up.")
@_stdin_option
def create(name: str, roles: tuple[str, ...], password_stdin: bool) -> None:
    """Create a user. They sign in on the managers' page with their password, and use the command line with a context
    from `pyswarm context export --user USER`."""
    from pyswarm.api import SaveUserRequest

    request = SaveUserRequest(
        name=name,
        grants=grants(roles or ("viewer",)),
        password=_password(password_stdin, f"Password for {name}", needed=False),
        create=True,
    )
    click.echo(current_app().run(lambda client: client.save_user(request)).name)


@user.command()
@click.argument("name", metavar="USER")
@_role_option("All roles from now on: see `pyswarm user create --help`.")
@click.option("--revoke", is_flag=True, help="End all of their contexts and sessions.")
@connected
async def update(client: Client, name: str, roles: tuple[str, ...], revoke: bool) -> None:
    """Change what a user may do. It counts at once, in contexts and sessions that there are too."""
    from pyswarm.api import SaveUserRequest

    if not roles and not revoke:
        raise click.UsageError("say what to change: --role or --revoke")
    click.echo((await client.save_user(SaveUserRequest(name=name, grants=grants(roles), renew=revoke))).name)


@user.command("ls")
@format_option
@quiet_option("Only display names.")
@connected
async def list_users(client: Client, format: str, quiet: bool) -> None:
    """List users."""
    now = current_app().now()
    shown = [
        row(ID=each.id, Name=each.name, Roles=written(each.grants), CreatedAt=human.ago(each.created_at, now))
        for each in await client.users()
    ]
    click.echo(formatted(shown, LAYOUT, format, quiet), nl=False)


@user.command("rm")
@click.argument("names", nargs=-1, required=True, metavar="USER...")
@connected
async def remove(client: Client, names: tuple[str, ...]) -> None:
    """Remove one or more users. Their contexts and sessions end at once."""
    await remove_each(names, client.remove_user)


@user.command()
@click.argument("name", metavar="[USER]", default="")
@_stdin_option
def password(name: str, password_stdin: bool) -> None:
    """Set a user's password, or your own. All of their sessions on the managers' page end."""
    app = current_app()
    me = app.run(lambda client: client.info()).user
    if not name and me is None:
        raise click.UsageError("name a user")
    current = ""
    if me is not None and not any(grant.role == "admin" for grant in me.grants):
        current = (
            sys.stdin.readline().rstrip("\r\n")
            if password_stdin
            else click.prompt("Current password", hide_input=True, err=True)
        )
    new = _password(password_stdin, f"New password for {name or (me.name if me else '')}")
    app.run(lambda client: client.set_password(new, name=name, current=current))
