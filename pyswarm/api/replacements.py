"""Messages of the Control service for replacing volumes. See `manager.data.replacements.states`."""

from collections.abc import Mapping
from dataclasses import field
from typing import Literal

from pyswarm.api.restores import RestoredCode
from pyswarm.objects import PlanBasis, Reason, Volume
from pyswarm.plumbing.message import Message, dataclass
from pyswarm.specs import ServiceSpec

LEASE = 30.0
"""Seconds after its last request at which a replacement is abandoned."""


def scratch_name(volume: str, replacement_id: str) -> str:
    """Return the name of the volume in which a replacement makes the new data of another."""
    return f"{volume[:200]}.new-{replacement_id[:8]}"


@dataclass(frozen=True, slots=True, kw_only=True)
class ReplacementRequest(Message):
    action: Literal["renew", "begin", "commit", "abandon", "stop"] = "renew"
    """`stop` follows once a replacement that `fills_first` has its data."""
    id: str
    """Chosen by the client that begins the replacement, so that every request is safe to repeat."""
    service: str = ""
    """The service whose data is replaced. A request has either this or `stack`."""
    volumes: tuple[str, ...] = ()
    """For `begin`: the names of the volumes that get new data. A stack's may have been removed, or lost their node."""
    paused: tuple[str, ...] = ()
    """For `begin`: the names of the services that stop first, and start again when the replacement has ended."""
    spec: ServiceSpec | None = None
    """For `commit`: the spec with which the service opens the new data. Its image is not looked up."""
    upgraded_from: ServiceSpec | None = None
    """For `commit`: the spec that opens the replaced data, if this is a database's upgrade."""
    is_revert: bool = False
    """For `commit`: whether the new data is that from before the last upgrade."""
    accepted_risks: tuple[str, ...] = ()
    stack: str = ""
    fills_first: bool = False
    """For `begin`: see `Replacement.fills_first`."""
    code: RestoredCode | None = None
    """The code and settings that the stack gets with the commit. `begin` tries them out."""
    cause: str = ""
    """For `commit`: the command that replaces the data, for `RestorePoint.cause`."""
    node: str = ""
    """For `begin`, if the service's files are in a directory of this node: the volume is created there, and is to keep
    the old files."""
    labels: Mapping[str, str] = field(default_factory=dict[str, str])
    """With `node`: that volume's labels."""
    job: ServiceSpec | None = None
    """For `commit`, after `node`: the one-off job that keeps the old files, and copies the new ones into place."""
    source_stack: str = ""
    """For `begin`: see `Replacement.source_stack`. It needs `stack`, and excludes `code`."""
    basis: PlanBasis | None = None
    """For `begin`: what the plan has seen, with the volumes that it reads. By default, the present state."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReplacementResponse(Message):
    volumes: tuple[Volume, ...] = ()
    """The replacement's volumes, each with its `move`."""
    risks: tuple[Reason, ...] = ()
