"""Formats the automatic backups of the cluster's state for `backup --list`."""

from pathlib import Path

from cli.output.results import Listing, Result, listing
from cli.output.table import Layout, row
from manager.data.state_backups import files
from manager.keys.sealer import Sealer
from pyswarm.docker import human
from pyswarm.errors import Fatal
from pyswarm.host.nodeconfig import SEAL_KEY
from pyswarm.plumbing.clock import SystemClock, rfc3339

LAYOUT = Layout(columns=("Created", "Size", "Status", "File"), others=("CreatedAt",))


def list_backups(state: Path, format: str = "") -> Result[Listing]:
    try:
        sealer = Sealer.load(state / SEAL_KEY)
    except Fatal:  # the key is locked or lost
        sealer = None
    rows = [
        row(
            Created=human.ago(file.created_at, SystemClock().now()),
            CreatedAt=rfc3339(file.created_at),
            Size=human.decimal_size(file.size),
            Status=_status(file.path, sealer),
            File=str(file.path),
        )
        for file in files.listed(state / files.DIRECTORY)
    ]
    return listing(rows, LAYOUT, format)


def _status(file: Path, sealer: Sealer | None) -> str:
    if sealer is None:
        return "unchecked"
    return "intact" if files.is_intact(file, sealer) else "unreadable"
