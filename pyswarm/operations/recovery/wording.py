"""Puts a restore's plan into words, for the command line and the web UI. A `zone` of None is this machine's."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import tzinfo

from pyswarm.api import RestoredVolume, RestorePlan, StayingCause, StayingData
from pyswarm.rules.recovery.times import format_time

_ORIGINS = {
    "backup": "a backup",
    "checkpoint": "a checkpoint",
    "replaced": "replaced data",
    "log": "PostgreSQL's log",
}
_STAYING: Mapping[StayingCause, str] = {
    "newest": "no later backup has all the files that the database refers to",
    "not-saved": "it has no backup from that time",
    "unchanged": "it was not replaced",
    "unused": "the restored services do not use it",
    "foreign": "it is not the stack's own",
    "bind": "it is a directory of its node, which has no backups",
    "lost": "it has no backup, and its services wait for its node, which is down",
}


def describe_origin(plan: RestorePlan) -> str:
    """Say what makes the plan's time reachable."""
    if plan.kind == "replaced" and plan.cause:
        return f"what `{plan.cause}` replaced"
    return _ORIGINS[plan.kind]


def describe_code(plan: RestorePlan) -> str:
    changes = "; ".join(plan.changes) or "as it is now"
    return f"revision {plan.code.revision}: {changes}"


def describe_source(plan: RestorePlan, source: RestoredVolume, zone: tzinfo | None = None) -> str:
    origin = _ORIGINS["log" if source.log_of else source.kind]
    text = f"loses the writes after {format_time(source.at, zone)}, from {origin}"
    if source.has_database and int(source.at) < int(plan.at):
        text += ", since no log reaches later"
    if source.is_too_old:
        text += "; it is older than the database"
    return f"{text}; goes to node {source.new_node}" if source.new_node else text


def describe_staying(data: StayingData) -> str:
    return f"stays as it is: {_STAYING[data.cause]}"
