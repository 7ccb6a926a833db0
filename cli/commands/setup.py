"""`pyswarm setup`: installs the distribution's packages that a node needs."""

import os

import click

from cli.lazy import GoCommand
from cli.machine import setup
from cli.ssh.remote_command import on_selected_machine
from pyswarm.errors import Invalid


@click.command("setup", cls=GoCommand)
@click.option("--check", is_flag=True, help="Only list the missing packages; exit with 1 if there are any.")
@click.option("-y", "--yes", is_flag=True, help="Do not ask before installing.")
@on_selected_machine
def setup_command(check: bool, yes: bool) -> int:
    """Install the distribution's packages that a node needs, using apt."""
    setup.check_distribution()
    names = setup.missing()
    if not names:
        click.echo(
            "Nothing is missing. Next: `pyswarm init`, or `pyswarm join` with a token of your cluster."
        )
        return 0
    click.echo(f"Missing: {', '.join(names)}")
    if check:
        return 1
    if os.geteuid() != 0:
        raise Invalid("installing the missing packages needs root: try again with sudo")
    if not yes:
        click.confirm("Install them with apt?", default=True, abort=True)
    setup.install()
    click.echo("Done. Next: `pyswarm init`, or `pyswarm join` with a token of your cluster.")
    return 0
