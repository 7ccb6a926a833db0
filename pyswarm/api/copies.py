"""Messages of the Control service about temporary copies of a stack."""

from typing import Literal

from pyswarm.api.control import DeployRequest
from pyswarm.api.restores import RestoredCode, RestorePlan
from pyswarm.objects import StackRevision
from pyswarm.plumbing.message import Message, dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class CopyStackRequest(Message):
    stack: str
    """The copy's name."""
    original: str = ""
    action: Literal["plan", "create", "start", "keep"] = "plan"
    """`create` starts only the database servers, which a refresh then fills. `start` deploys all services, with their
    `pre_deploy` commands. `keep` ends the copy's expiry, and needs only `stack`."""
    at: float = 0.0
    """As in `PlanRefreshRequest`."""
    code: RestoredCode | None = None
    """The plan's, so that a deploy of the original in between changes nothing."""
    release: DeployRequest | None = None
    """A deploy of the original, which the copy runs instead of `code`."""
    only: tuple[str, ...] = ()
    """The services to run, besides those that they depend on. By default, all."""
    excluded: tuple[str, ...] = ()
    """The volumes that start empty."""
    skips_scrub: bool = False
    lifetime: float = 86_400.0
    """Seconds from its creation to its removal."""
    is_rehearsal: bool = False
    """See `Preview.is_rehearsal`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CopyPlan(Message):
    code: RestoredCode
    past: RestorePlan | None = None
    """As in `RefreshPlan`."""
    services: tuple[str, ...] = ()
    databases: tuple[str, ...] = ()
    """The services that run a database server with a shell and dumps."""
    scrubbing: tuple[str, ...] = ()
    """The services whose scrub step runs."""
    left_out: tuple[str, ...] = ()
    """A sentence for each service or mount that a copy cannot have."""
    withheld_variables: tuple[str, ...] = ()
    withheld_files: tuple[str, ...] = ()
    """The original's secrets and configs whose content the copy does not get, each as `KIND NAME`."""
    has_data: bool = False
    revision: StackRevision | None = None
    """The copy's revision that `create` or `start` has begun."""
