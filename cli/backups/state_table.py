"""Formats the automatic backups of the cluster's state for `backup --list`."""

from pathlib import Path

from cli.output.table import aligned
from manager.data.state_backups import files
from manager.keys.sealer import Sealer
from pyswarm.docker import human
from pyswarm.errors import Fatal
from pyswarm.host.nodeconfig import SEAL_KEY
from pyswarm.plumbing.clock import SystemClock


def table(state: Path) -> str:
    try:
        sealer = Sealer.load(state / SEAL_KEY)
    except Fatal:  # the key is locked or lost
        sealer = None
    rows = (
        f"{human.ago(file.created_at, SystemClock().now())}\t{human.decimal_size(file.size)}\t"
        f"{_status(file.path, sealer)}\t{file.path}"
        for file in files.listed(state / files.DIRECTORY)
    )
    return aligned(["CREATED\tSIZE\tSTATUS\tFILE", *rows]).rstrip("\n")


def _status(file: Path, sealer: Sealer | None) -> str:
    if sealer is None:
        return "unchecked"
    return "intact" if files.is_intact(file, sealer) else "unreadable"
