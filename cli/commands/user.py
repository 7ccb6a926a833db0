"""`pyswarm user`: manage the cluster's users and their roles."""

from collections.abc import Callable
from typing import Annotated, Any, TypedDict

import click

from cli.app import connected, current_app, format_option, quiet_option
from cli.consent import risk_options
from cli.lazy import Entry, LazyGroup
from cli.output.answers import OwnCommand
from cli.output.inspection import remove_each
from cli.output.results import Listing, Result, listing
from cli.output.table import Layout, row
from cli.parsing import text_input
from cli.reply import can_ask
from pyswarm.docker import human
from pyswarm.errors import Invalid
from pyswarm.rules.users import context_expiry
from pyswarm.rules.users.roles import GUEST, grants, roles_of
lazy from pyswarm.api import RemoveUserRequest, SaveUserRequest
lazy from pyswarm.client import Client
lazy from pyswarm.objects import User

LAYOUT = Layout(
    columns=("Name", "Roles", "CreatedAt", "Contexts"),
    others=("ID", "Provider", "Groups"),
    headers={"CreatedAt": "CREATED"},
    quiet="Name",
)


class SavedUser(TypedDict):
    name: str
    roles: str


@click.group(
    cls=LazyGroup, entries={"sso": Entry("cli.commands.sso:sso", "Connect an OpenID Connect provider")}
)
def user() -> None:
    """Manage users and their roles."""


def _role_option(help: str) -> Callable[[Callable[..., Any]], Callable[..., Any]]:
    return click.option("--role", "roles", multiple=True, metavar="ROLE[=STACK,...]", help=help)


_stdin_option = click.option("--password-stdin", is_flag=True, help="Take the password from stdin.")


def _password(from_stdin: bool, prompt: str, *, needed: bool = True) -> str:
    """Prompt twice for a password, or read it from standard input. Returns "" if it is optional and there is no
    terminal."""
    if from_stdin:
        return text_input.read_stdin_line()
    if not can_ask():
        if needed:
            raise Invalid("cannot ask for a password without a terminal: use --password-stdin")
        return ""
    if needed:
        return click.prompt(prompt, hide_input=True, confirmation_prompt=True, err=True)
    optional_prompt = f"{prompt} (leave empty for command-line access only)"
    return click.prompt(
        optional_prompt, default="", show_default=False, hide_input=True, confirmation_prompt=True, err=True
    )


@user.command(cls=OwnCommand)
@click.argument("name", metavar="USER")
@_role_option(
    "Role: viewer (default), deployer, operator or admin, for all stacks or only the listed ones. Can be repeated. "
    "A guest can only visit private domains."
)
@_stdin_option
def create(name: str, roles: tuple[str, ...], password_stdin: bool) -> Result[SavedUser]:
    """Create a user. The user signs in to the web UI with a password, and uses the command line with a context from
    `pyswarm context export --user USER`."""
    request = SaveUserRequest(
        name=name,
        grants=grants(roles or ("viewer",)),
        password=_password(password_stdin, f"Password for {name}", needed=False),
        create=True,
        guest=GUEST in roles,
    )
    return _conclude("Created", current_app().run(lambda client: client.save_user(request)))


def _conclude(verb: str, saved: User) -> Result[SavedUser]:
    return Result(f"{verb} user {saved.name}", SavedUser(name=saved.name, roles=roles_of(saved)), saved.name)


@user.command(cls=OwnCommand)
@click.argument("name", metavar="USER")
@_role_option("Replace the user's roles (see `pyswarm user create --help`).")
@click.option(
    "--revoke", is_flag=True, help="Revoke all of the user's contexts and sessions. Git deploys continue."
)
@risk_options
@connected
async def update(client: Client, name: str, roles: tuple[str, ...], revoke: bool) -> Result[SavedUser]:
    """Change a user's roles. The change applies immediately, also to existing contexts and sessions."""
    if not roles and not revoke:
        raise click.UsageError("specify what to change: --role or --revoke")
    request = SaveUserRequest(name=name, grants=grants(roles), renew=revoke, guest=GUEST in roles)
    return _conclude("Updated", await client.save_user(request))


@user.command("ls", cls=OwnCommand)
@format_option
@quiet_option("Only display names.")
@connected
async def list_users(client: Client, format: str, quiet: bool) -> Annotated[Result[Listing], LAYOUT]:
    """List users."""
    now = current_app().now()
    shown = [
        row(
            ID=each.identity,
            Name=each.name,
            Roles=roles_of(each),
            Provider=each.sso.issuer if each.sso else "",
            Groups=", ".join(each.sso.groups) if each.sso else "",
            CreatedAt=human.ago(each.created_at, now),
            Contexts=", ".join(
                f"{context.name} {context_expiry.state(context, now)}" for context in each.contexts
            ),
        )
        for each in await client.users()
    ]
    return listing(shown, LAYOUT, format, quiet)


@user.command("rm", cls=OwnCommand)
@click.argument("names", nargs=-1, required=True, metavar="USER...")
@risk_options
@connected
async def remove(client: Client, names: tuple[str, ...]) -> Result:
    """Remove one or more users. Their contexts and sessions are revoked immediately, and their git deploys stop."""
    await client.expect(RemoveUserRequest(name=name) for name in names)
    await remove_each(names, client.remove_user)
    return Result(f"Removed {', '.join(names)}", text="")


@user.command(cls=OwnCommand)
@click.argument("name", metavar="[USER]", default="")
@_stdin_option
def password(name: str, password_stdin: bool) -> Result:
    """Set a user's password, or your own. This signs the user out of all web UI sessions.

    Your own needs the current one, which --password-stdin reads from the first of two lines."""
    app = current_app()
    current_user = app.run(lambda client: client.info()).user
    if not name and current_user is None:
        raise click.UsageError("specify whose password to set: this connection is not signed in as a user")
    current = ""
    if current_user is not None and name in ("", current_user.name):
        if password_stdin:
            current = text_input.read_stdin_line()
        elif can_ask():
            current = click.prompt(
                "Current password", default="", show_default=False, hide_input=True, err=True
            )
    new = _password(password_stdin, f"New password for {name or (current_user.name if current_user else '')}")
    app.run(lambda client: client.set_password(new, name=name, current=current))
    return Result("The password is set.", text="")
