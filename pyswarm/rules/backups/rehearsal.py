"""Decides whether a cluster is a rehearsal, and says what that pauses. Does no I/O.

A rehearsal was restored on a new machine and has not taken over. It has the original's channels, repositories and
accounts, and the original may still run. So it uses none of them, except when a user's command asks for it."""

from pyswarm.objects import Cluster, Finding
from pyswarm.rules.backups.series import is_copy
from pyswarm.status.wording import CONTINUE_RESTORE, TAKE_OVER

PAUSED = (
    "this cluster is a restored copy, whose backups stay apart from the original's. Its stacks are closed, and its "
    "notifications, heartbeats, automatic git deploys, automatic image updates, "
    "DNS records and ACME certificates are paused"
)
WARNING = f"{PAUSED}. {TAKE_OVER}"
UNFINISHED = "this cluster's restore has not finished, so its services wait"
UNFINISHED_WARNING = f"{UNFINISHED}. {CONTINUE_RESTORE}"


def is_rehearsal(cluster: Cluster | None) -> bool:
    return cluster is not None and is_copy(cluster.backup_series)


def warning(cluster: Cluster | None) -> str:
    return "".join(f"{finding.text}. {finding.remedy}" for finding in findings(cluster))


def findings(cluster: Cluster | None) -> tuple[Finding, ...]:
    if cluster is not None and cluster.restoring:
        return (Finding(check="restore", text=UNFINISHED, remedy=CONTINUE_RESTORE),)
    return (Finding(check="restore", text=PAUSED, remedy=TAKE_OVER),) if is_rehearsal(cluster) else ()
