"""Runs `pyswarm backup` on a manager, and downloads the file over SSH."""

import base64
import json
from collections.abc import Sequence
from pathlib import Path

from cli.app import App
from cli.output.results import Listing, Result
from cli.ssh import options, server
from pyswarm.errors import Conflict
from pyswarm.host import durable

_DATA, _ERROR = "pyswarm-data ", "pyswarm-error "


def fetch(app: App, file: Path, passphrase: str, flags: Sequence[str]) -> Conflict | None:
    """Write a backup to `file`, but only once the download is complete. This needs root on the manager.
    Returns an error if the backup lacks anything."""
    manager, errors = _log_in(app), list[str]()
    with durable.replacing(file) as temporary, temporary.open("wb") as output:

        def write(line: str) -> None:
            if line.startswith(_ERROR):
                errors.append(line.removeprefix(_ERROR).removeprefix("Error: "))
                return
            output.write(base64.b64decode(line.partition(_DATA)[2]))

        manager.call("backup", *flags, stdin=f"{passphrase}\n".encode(), show=write)
    return Conflict("\n".join([f"{file} was saved, but {errors[0]}", *errors[1:]])) if errors else None


def list_backups(app: App, *, as_json: bool) -> Result[Listing]:
    """Return a manager's automatic backups."""
    lines: list[str] = []
    _log_in(app).call("list_backups", *(["--format=json"] if as_json else []), show=lines.append)
    if as_json:
        return Result(data=Listing(items=json.loads(lines[-1])["items"]))
    return Result(text="\n".join(lines))


def _log_in(app: App) -> server.Server:
    app.run(lambda client: client.info())  # selects a manager that is up
    assert app.endpoint is not None and app.endpoint.login is not None, "the caller has checked for ssh://"
    return server.log_in(app.endpoint.login, options.prompt_for_password)
