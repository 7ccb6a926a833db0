"""Messages with which a client learns the risks of its writes before it sends them."""

from __future__ import annotations

from pyswarm.api.backups import SetUpBackupsRequest
from pyswarm.api.control import (
    CreateRequest,
    DeployRequest,
    RemoveRequest,
    RemoveStackRequest,
    UpdateRequest,
)
from pyswarm.api.reboots import RebootNodesRequest
from pyswarm.api.refills import RefillRequest
from pyswarm.api.releases import RollbackStackRequest
from pyswarm.api.streams import NodeCommand
from pyswarm.api.users import RemoveUserRequest, SaveUserRequest
from pyswarm.api.variables import ChangeVariablesRequest
from pyswarm.objects import Reason
from pyswarm.plumbing.message import Message, dataclass

ALL_RISKS = "*"
"""In `accepted_risks`: the user accepts any risk."""

Write = (
    CreateRequest
    | UpdateRequest
    | RemoveRequest
    | DeployRequest
    | RemoveStackRequest
    | RollbackStackRequest
    | ChangeVariablesRequest
    | RebootNodesRequest
    | SetUpBackupsRequest
    | SaveUserRequest
    | RemoveUserRequest
    | RefillRequest
    | NodeCommand
)
"""The requests that have `accepted_risks`."""

_FIELDS = {
    CreateRequest: "create",
    UpdateRequest: "update",
    RemoveRequest: "remove",
    DeployRequest: "deploy",
    RemoveStackRequest: "remove_stack",
    RollbackStackRequest: "rollback_stack",
    ChangeVariablesRequest: "change_variables",
    RebootNodesRequest: "reboot_nodes",
    SetUpBackupsRequest: "set_up_backups",
    SaveUserRequest: "save_user",
    RemoveUserRequest: "remove_user",
    RefillRequest: "refill",
    NodeCommand: "node_command",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class WriteBox(Message):
    """An envelope that holds exactly one request."""

    create: CreateRequest | None = None
    update: UpdateRequest | None = None
    remove: RemoveRequest | None = None
    deploy: DeployRequest | None = None
    remove_stack: RemoveStackRequest | None = None
    rollback_stack: RollbackStackRequest | None = None
    change_variables: ChangeVariablesRequest | None = None
    reboot_nodes: RebootNodesRequest | None = None
    set_up_backups: SetUpBackupsRequest | None = None
    save_user: SaveUserRequest | None = None
    remove_user: RemoveUserRequest | None = None
    refill: RefillRequest | None = None
    node_command: NodeCommand | None = None

    @classmethod
    def of(cls, write: Write) -> WriteBox:
        return cls(**{_FIELDS[type(write)]: write})  # pyright: ignore[reportArgumentType] - the table pairs them


@dataclass(frozen=True, slots=True, kw_only=True)
class CheckRisksRequest(Message):
    """Asks for the risks that these writes have together. Nothing changes. A write that would fail is left out."""

    writes: tuple[WriteBox, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class RisksResponse(Message):
    risks: tuple[Reason, ...] = ()
