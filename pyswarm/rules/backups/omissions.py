"""Words what a moment lacks. Does no I/O."""

from collections.abc import Mapping

from pyswarm.objects import Omission, OmissionCause

_CAUSES: Mapping[OmissionCause, str] = {
    "failed": "failed",
    "not-backed-up": "has no backups",
    "other-schedule": "has another schedule",
    "empty": "was empty",
    "bind": "a node's directory without backups",
}


def describe_omission(omission: Omission) -> str:
    """Return the data's name with the cause, such as `shop_cache (has no backups)`."""
    return f"{omission.name} ({_CAUSES.get(omission.cause, omission.cause)})"
