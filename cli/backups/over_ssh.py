"""Runs `pyswarm backup` on a manager, and downloads the file over SSH."""

import base64
from collections.abc import Sequence
from pathlib import Path

import click

from cli.app import App
from cli.ssh import options, server
from pyswarm.errors import Conflict
from pyswarm.host import durable

_DATA, _ERROR = "pyswarm-data ", "pyswarm-error "


def fetch(app: App, file: Path, passphrase: str, flags: Sequence[str]) -> None:
    """Write a backup to `file`, but only once the download is complete. This needs root on the manager.
    Raises Conflict afterwards if the backup lacks anything."""
    manager, errors = _log_in(app), list[str]()
    with durable.replacing(file) as temporary, temporary.open("wb") as output:

        def write(line: str) -> None:
            if line.startswith(_ERROR):
                errors.append(line.removeprefix(_ERROR).removeprefix("Error: "))
                return
            output.write(base64.b64decode(line.partition(_DATA)[2]))

        manager.call("backup", *flags, stdin=f"{passphrase}\n".encode(), show=write)
    if errors:
        raise Conflict("\n".join([f"{file} was saved, but {errors[0]}", *errors[1:]]))


def show_list(app: App) -> None:
    """Print a manager's automatic backups."""
    _log_in(app).call("list_backups", show=click.echo)


def _log_in(app: App) -> server.Server:
    app.run(lambda client: client.info())  # selects a manager that is up
    assert app.endpoint is not None and app.endpoint.login is not None, "the caller has checked for ssh://"
    return server.log_in(app.endpoint.login, options.prompt_for_password)
