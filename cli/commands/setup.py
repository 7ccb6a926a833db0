"""`pyswarm setup`: installs the distribution's packages that a node needs."""

import os
from collections.abc import Sequence
from typing import TypedDict

import click

from cli.machine import setup
from cli.output.answers import OwnCommand
from cli.output.results import Result, Unhealthy
from cli.reply import can_ask
from cli.ssh.remote_command import on_selected_machine
from pyswarm.errors import Invalid, Unconfirmed

_NEXT = "Next: `pyswarm init`, or `pyswarm join` with a token of your cluster."


class Packages(TypedDict):
    missing: Sequence[str]
    installed: Sequence[str]
    """The packages that this command has installed."""


@click.command("setup", cls=OwnCommand)
@click.option("--check", is_flag=True, help="Only list the missing packages; exit with 1 if there are any.")
@click.option("-y", "--yes", is_flag=True, help="Do not ask before installing.")
@on_selected_machine
def setup_command(check: bool, yes: bool) -> Result[Packages]:
    """Install the distribution's packages that a node needs, using apt."""
    setup.check_distribution()
    names = setup.missing()
    if not names:
        return Result(f"Nothing is missing. {_NEXT}", Packages(missing=[], installed=[]))
    missing = f"Missing: {', '.join(names)}"
    if check:
        return Result(missing, Packages(missing=names, installed=[]), error=Unhealthy())
    click.echo(missing)
    if os.geteuid() != 0:
        raise Invalid("installing the missing packages needs root: try again with sudo")
    if not yes:
        if not can_ask():
            raise Unconfirmed(f"add --yes to install {', '.join(names)} with apt")
        click.confirm("Install them with apt?", default=True, abort=True)
    setup.install()
    return Result(f"Done. {_NEXT}", Packages(missing=[], installed=names))
