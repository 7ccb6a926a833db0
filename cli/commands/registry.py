"""`pyswarm login` and `pyswarm logout`."""

import sys

import click

from cli.app import current_app, warn
from cli.lazy import GoCommand
from cli.parsing import text_input
from deployer import credentials
from pyswarm.errors import Invalid, PermissionDenied, PyswarmError, Unavailable
from pyswarm.images.registries import check, domain, key
lazy from pyswarm.api.node_commands import CheckLogin
lazy from pyswarm.remote import node_client


@click.command(cls=GoCommand)
@click.argument("server", required=False, default="")
@click.option("-u", "--username", default="", help="Username.")
@click.option("-p", "--password", default="", help="Password or personal access token.")
@click.option("--password-stdin", is_flag=True, help="Take the password from stdin.")
def login(server: str, username: str, password: str, password_stdin: bool) -> None:
    """Authenticate to a registry (Docker Hub, unless SERVER is given)."""
    if password and password_stdin:
        raise Invalid("--password and --password-stdin are mutually exclusive")
    if password:
        warn("WARNING! Using --password via the CLI is insecure. Use --password-stdin.")
    if password_stdin:
        if not username:
            raise Invalid("Must provide --username with --password-stdin")
        password = text_input.read_stdin().rstrip("\r\n")
    known = credentials.find(server)
    if not username and not password and known.username and known.password:
        username, password = known.username, known.password
        click.echo("Authenticating with existing credentials...")
    if not (username and password) and not sys.stdin.isatty():
        raise Invalid("cannot prompt for credentials without a terminal: use --username and --password-stdin")
    if not username:
        username = click.prompt("Username", default=known.username or None)
    if not password:
        password = click.prompt("Password", hide_input=True)
    _check(server, username, password)
    if not credentials.store(server, credentials.Login(username=username, password=password)):
        warn(f"WARNING! Your credentials are stored unencrypted in '{credentials.config_path()}'.")
    click.echo("Login Succeeded")


def _check(server: str, username: str, password: str) -> None:
    """Verify registry credentials from this machine.

    If this machine cannot reach the registry, ask the connected manager's machine to verify them. That machine may
    succeed because it has an HTTP proxy, or is configured to use the registry without TLS.
    """
    try:
        check(server, username, password)
    except Unavailable as unreachable:
        request = CheckLogin(server=domain(key(server)), username=username, password=password)
        try:
            current_app().run(lambda client: node_client.ask(client, request))
        except PermissionDenied as refusal:
            raise PermissionDenied(
                f"{refusal}; this machine could not check the login either: {unreachable}"
            ) from None
        except PyswarmError:
            raise unreachable from None


@click.command(cls=GoCommand)
@click.argument("server", required=False, default="")
def logout(server: str) -> None:
    """Log out from a registry (Docker Hub, unless SERVER is given)."""
    name = key(server)
    if credentials.erase(server):
        click.echo(f"Removing login credentials for {name}")
    else:
        click.echo(f"Not logged in to {name}")
