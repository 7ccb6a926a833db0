"""Passes a manager's own problems to its node's health checks and to the CLI.

They are files on the run directory's tmpfs, so they need neither the store nor free disk space."""

import json
from pathlib import Path
from typing import Literal, NamedTuple, get_args

from pyswarm.errors import Unavailable
from pyswarm.host import durable
from pyswarm.plumbing.printable import one_line

Check = Literal["etcd-data", "state-backup", "backup-destination", "manager-join"]


class ManagerFinding(NamedTuple):
    check: Check
    text: str
    remedy: str


def report(run: Path, check: Check, text: str, remedy: str) -> None:
    path = _path(run, check)
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    # The leader refuses a node whose findings are not printable.
    printable = [one_line(part) for part in (text, remedy)]
    durable.write(path, json.dumps(printable).encode())


def clear(run: Path, check: Check) -> None:
    _path(run, check).unlink(missing_ok=True)


def read(run: Path, check: Check) -> ManagerFinding | None:
    try:
        text, remedy = json.loads(_path(run, check).read_bytes())
    except OSError, ValueError:
        return None
    return ManagerFinding(check=check, text=text, remedy=remedy)


def read_all(run: Path) -> tuple[ManagerFinding, ...]:
    return tuple(finding for check in get_args(Check) if (finding := read(run, check)) is not None)


def damage(run: Path) -> str:
    """Return the cause and the fix if the manager's etcd data is damaged, and otherwise ""."""
    finding = read(run, "etcd-data")
    return f"{finding.text}. {finding.remedy}" if finding else ""


def refuse_damaged(run: Path) -> None:
    """Raise Unavailable, with the cause and the fix, if the manager's etcd data is damaged."""
    if text := damage(run):
        raise Unavailable(text)


def _path(run: Path, check: Check) -> Path:
    return run / "manager" / f"{check}.finding"
