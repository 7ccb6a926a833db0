"""Runs `pyswarm backup` on a manager, and downloads the file over SSH."""

import base64
from collections.abc import Sequence
from pathlib import Path

import click

from cli.app import App
from cli.ssh import options, server
from pyswarm.host import durable

_DATA = "pyswarm-data "


def fetch(app: App, file: Path, passphrase: str, flags: Sequence[str]) -> None:
    """Write a backup to `file`, but only once the download is complete. This needs root on the manager."""
    manager = _log_in(app)
    with durable.replacing(file) as temporary, temporary.open("wb") as output:

        def write(line: str) -> None:
            output.write(base64.b64decode(line.partition(_DATA)[2]))

        manager.call("backup", *flags, stdin=f"{passphrase}\n".encode(), show=write)


def show_list(app: App) -> None:
    """Print a manager's automatic backups."""
    _log_in(app).call("list_backups", show=click.echo)


def _log_in(app: App) -> server.Server:
    app.run(lambda client: client.info())  # selects a manager that is up
    assert app.endpoint is not None and app.endpoint.login is not None, "the caller has checked for ssh://"
    return server.log_in(app.endpoint.login, options.prompt_for_password)
