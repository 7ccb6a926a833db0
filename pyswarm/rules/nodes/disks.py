"""Describes the data disks that are short of space or inodes, and finds those of a service. Does no I/O."""

import shlex
from collections.abc import Iterable, Iterator

from pyswarm.docker import human
from pyswarm.objects import DiskShortage, Finding, Node, NodeState
from pyswarm.objects.nodes import DATA_DISK_CHECK

MAX_NAMED_SERVICES = 5


def finding_of(shortage: DiskShortage) -> Finding:
    """Return the finding of a data disk. It is never severe, because tasks that write elsewhere can still run."""
    state, path = "full" if shortage.is_full else "nearly full", shlex.quote(shortage.mount_point)
    if shortage.resource == "inodes":
        amount = f"{shortage.free} of {shortage.total} inodes are free"
        remedy = (
            f"delete files there that are not needed: `du -x --inodes -d 2 {path}` on that node counts them"
        )
    else:
        amount = f"{human.binary_size(shortage.free)} of {human.binary_size(shortage.total)} are free"
        remedy = (
            f"enlarge the disk or delete files there: `du -xh -d 2 {path}` on that node shows what uses it"
        )
    return Finding(
        check=DATA_DISK_CHECK,
        text=f"the disk at {shortage.mount_point} is {state}: {amount}, and {_name_writers(shortage)}",
        remedy=remedy,
        shortage=shortage,
    )


def _name_writers(shortage: DiskShortage) -> str:
    names = human.list_first(shortage.services, MAX_NAMED_SERVICES)
    return f"{names} {'writes' if len(shortage.services) == 1 else 'write'} there"


def of_service(name: str, nodes: Iterable[Node]) -> Iterator[tuple[Node, Finding]]:
    """Yield the findings about the data disks that a service writes to. A lost node's report may be outdated."""
    for node in nodes:
        for finding in node.description.findings:
            if (
                finding.shortage
                and name in finding.shortage.services
                and node.status.state == NodeState.READY
            ):
                yield node, finding
