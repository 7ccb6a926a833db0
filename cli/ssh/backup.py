"""Runs `pyswarm backup` on a manager, and downloads the file over SSH."""

from __future__ import annotations

import base64
import os
import tempfile
from collections.abc import Sequence
from pathlib import Path

from cli.app import App
from cli.ssh import options, server

_DATA = "pyswarm-data "


def fetch(app: App, file: Path, passphrase: str, flags: Sequence[str]) -> None:
    """Write a backup to `file`, but only once the download is complete. This needs root on the manager."""
    app.run(lambda client: client.info())  # selects a manager that is up
    assert app.endpoint is not None and app.endpoint.login is not None, "the caller has checked for ssh://"
    manager = server.log_in(app.endpoint.login, options.prompt_for_password)
    descriptor, name = tempfile.mkstemp(prefix=f".{file.name}.", dir=file.parent)
    try:
        with open(descriptor, "wb") as temporary:

            def write(line: str) -> None:
                temporary.write(base64.b64decode(line.partition(_DATA)[2]))

            manager.call("backup", *flags, stdin=f"{passphrase}\n".encode(), show=write)
            temporary.flush()
            os.fsync(descriptor)
        Path(name).replace(file)
    finally:
        Path(name).unlink(missing_ok=True)
