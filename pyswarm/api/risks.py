"""Messages with which a client learns the risks and effects of its writes before it sends them."""

from typing import Literal

from pyswarm.api.backups import SetUpBackupsRequest
from pyswarm.api.control import (
    CreateRequest,
    DeployRequest,
    RemoveRequest,
    RemoveStackRequest,
    RotateRequest,
    UpdateRequest,
)
from pyswarm.api.domains import RenewCertificateRequest
from pyswarm.api.git import ChangeGitRequest
from pyswarm.api.notifications import ChannelRequest
from pyswarm.api.reboots import RebootNodesRequest
from pyswarm.api.releases import CancelReleaseRequest, RollbackStackRequest
from pyswarm.api.replacements import ReplacementRequest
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
    | ReplacementRequest
    | NodeCommand
)
"""The requests that have `accepted_risks`."""

EffectKind = Literal["goes", "stays", "pauses", "changes"]

_FIELDS: dict[type, str] = {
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
    ReplacementRequest: "replacement",
    NodeCommand: "node_command",
    ChannelRequest: "remove_channel",
    ChangeGitRequest: "change_git",
    RenewCertificateRequest: "renew_certificate",
    CancelReleaseRequest: "cancel_release",
    RotateRequest: "rotate_tokens",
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
    replacement: ReplacementRequest | None = None
    node_command: NodeCommand | None = None
    remove_channel: ChannelRequest | None = None
    change_git: ChangeGitRequest | None = None
    renew_certificate: RenewCertificateRequest | None = None
    cancel_release: CancelReleaseRequest | None = None
    rotate_tokens: RotateRequest | None = None

    @property
    def request(self) -> object:
        return next(filter(None, (getattr(self, name) for name in _FIELDS.values())), None)

    @classmethod
    def of(cls, write: object) -> WriteBox:
        return cls(**{_FIELDS[type(write)]: write})  # pyright: ignore[reportArgumentType] - the table pairs them


@dataclass(frozen=True, slots=True, kw_only=True)
class CheckRisksRequest(Message):
    """Asks for the risks that these writes have together. Nothing changes. A write that would fail is left out."""

    writes: tuple[WriteBox, ...] = ()
    plan: bool = False
    """Also return their `effects`, with the sizes that the nodes report now. A write that would fail then raises its
    error. See `planned_methods`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Effect(Message):
    """One line of a plan."""

    kind: EffectKind = "changes"
    text: str = ""
    """A sentence or noun phrase without a final period, with names in backticks."""
    next_steps: tuple[str, ...] = ()
    """The command lines that `text` advises. See `pyswarm.next_steps`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RisksResponse(Message):
    risks: tuple[Reason, ...] = ()
    effects: tuple[Effect, ...] = ()
