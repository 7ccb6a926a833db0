"""The gRPC methods, with the roles that may call them."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping
from typing import Literal

from pyswarm.api.builds import BuildsResponse
from pyswarm.api.bundles import (
    FetchBundleRequest,
    FetchBundleResponse,
    UploadBundleRequest,
    UploadBundleResponse,
)
from pyswarm.api.control import (
    CreateRequest,
    DeployRequest,
    DeployResponse,
    Empty,
    EventMessage,
    EventsRequest,
    GetRequest,
    InfoResponse,
    JoinTokensResponse,
    ListRequest,
    ListResponse,
    ObjectBox,
    RemoveRequest,
    RemoveStackRequest,
    RotateCARequest,
    RotateRequest,
    UnlockKeyRequest,
    UnlockKeyResponse,
    UpdateRequest,
)
from pyswarm.api.dispatcher import (
    AnswerInput,
    AnswerMessage,
    AssignmentsRequest,
    Demand,
    FetchImageRequest,
    HeartbeatRequest,
    HeartbeatResponse,
    ImagePiece,
    ListenRequest,
    SessionMessage,
    SessionRequest,
    SocketPiece,
    UpdateStatusRequest,
)
from pyswarm.api.domains import DomainCAResponse, DomainsResponse, RenewCertificateRequest
from pyswarm.api.git import (
    ChangeGitRequest,
    ConnectGitRequest,
    GitSourcesResponse,
    GitWebhookKeyRequest,
    GitWebhookKeyResponse,
    GitWebhookRequest,
    PlanGitRequest,
    PlanReport,
)
from pyswarm.api.history import FailuresRequest, FailuresResponse, PastUsageRequest, PastUsageResponse
from pyswarm.api.membership import (
    IssueRequest,
    IssueResponse,
    JoinRaftRequest,
    JoinRaftResponse,
    RenewRequest,
    RootCAResponse,
    SealKeysResponse,
    UnlockRequest,
)
from pyswarm.api.notifications import AddChannelRequest, ChannelRequest, ChannelsResponse
from pyswarm.api.paths import PathsRequest, PathsResponse
from pyswarm.api.releases import (
    AbandonDeployRequest,
    CancelReleaseRequest,
    GetRevisionRequest,
    GetRevisionResponse,
    ReleaseLog,
    ReleaseLogRequest,
    RevisionsRequest,
    RevisionsResponse,
    RollbackStackRequest,
)
from pyswarm.api.streams import (
    ExecInputMessage,
    ExecOutputMessage,
    LogMessage,
    LogsRequest,
    NodeCommand,
    NodeReply,
)
from pyswarm.api.usage import FiguresRequest, FiguresResponse, StatsRequest, StatsResponse
from pyswarm.api.users import (
    IssueClientRequest,
    IssueClientResponse,
    RemoveUserRequest,
    SaveUserRequest,
    SetPasswordRequest,
    SignInRequest,
    SignInResponse,
    UsersResponse,
)
from pyswarm.api.variables import ChangeVariablesRequest, VariablesRequest, VariableValues
from pyswarm.objects import (
    Assignments,
    User,
)

Role = Literal["anyone", "worker", "manager", "admin", "user"]
"""Who may call a gRPC method.

`anyone`: any caller, even without a certificate, as on the port through which new nodes join. `worker`: any node of the
cluster, acting only for itself. `manager`: a manager node. `admin`: a member of the Unix group that owns the local
socket, or a remote client with a context's certificate. `user`: a registered user, whose permissions
`manager.control.auth.rbac` defines."""


@dataclasses.dataclass(frozen=True, slots=True)
class Method:
    service: str
    name: str
    request: type
    response: type
    client_stream: bool = False
    server_stream: bool = False
    roles: frozenset[Role] = frozenset()

    @property
    def path(self) -> str:
        return f"/pyswarm.v1.{self.service}/{self.name}"


_CONTROL: frozenset[Role] = frozenset({"admin", "manager", "user"})
_ADMINS: frozenset[Role] = frozenset({"admin"})
_NODE: frozenset[Role] = frozenset({"worker", "manager"})
_MANAGER: frozenset[Role] = frozenset({"manager"})
_ANYONE: frozenset[Role] = frozenset({"anyone", "worker", "manager", "admin", "user"})

METHODS: tuple[Method, ...] = (
    Method("Control", "Info", Empty, InfoResponse, roles=_CONTROL),
    Method("Control", "List", ListRequest, ListResponse, roles=_CONTROL),
    Method("Control", "Get", GetRequest, ObjectBox, roles=_CONTROL),
    Method("Control", "Create", CreateRequest, ObjectBox, roles=_CONTROL),
    Method("Control", "Update", UpdateRequest, ObjectBox, roles=_CONTROL),
    Method("Control", "Remove", RemoveRequest, Empty, roles=_CONTROL),
    Method("Control", "JoinTokens", RotateRequest, JoinTokensResponse, roles=_CONTROL),
    Method("Control", "RotateCA", RotateCARequest, Empty, roles=_CONTROL),
    Method("Control", "UnlockKey", UnlockKeyRequest, UnlockKeyResponse, roles=_CONTROL),
    Method("Control", "IssueClient", IssueClientRequest, IssueClientResponse, roles=_CONTROL),
    Method("Control", "Deploy", DeployRequest, DeployResponse, roles=_CONTROL),
    Method("Control", "UploadBundle", UploadBundleRequest, UploadBundleResponse, roles=_CONTROL),
    Method("Control", "RemoveStack", RemoveStackRequest, DeployResponse, roles=_CONTROL),
    Method("Control", "CancelRelease", CancelReleaseRequest, DeployResponse, roles=_CONTROL),
    Method("Control", "AbandonDeploy", AbandonDeployRequest, Empty, roles=_CONTROL),
    Method("Control", "RollbackStack", RollbackStackRequest, DeployResponse, roles=_CONTROL),
    Method("Control", "Revisions", RevisionsRequest, RevisionsResponse, roles=_CONTROL),
    Method("Control", "GetReleaseLog", ReleaseLogRequest, ReleaseLog, roles=_CONTROL),
    Method("Control", "GetRevision", GetRevisionRequest, GetRevisionResponse, roles=_CONTROL),
    Method("Control", "Builds", Empty, BuildsResponse, roles=_CONTROL),
    Method("Control", "GitSources", Empty, GitSourcesResponse, roles=_CONTROL),
    Method("Control", "ConnectGit", ConnectGitRequest, Empty, roles=_CONTROL),
    Method("Control", "PlanGit", PlanGitRequest, PlanReport, roles=_CONTROL),
    Method("Control", "ChangeGit", ChangeGitRequest, Empty, roles=_CONTROL),
    Method("Control", "GitWebhookKey", GitWebhookKeyRequest, GitWebhookKeyResponse, roles=_CONTROL),
    Method("Control", "GitWebhook", GitWebhookRequest, Empty, roles=_CONTROL),
    Method("Control", "Variables", VariablesRequest, VariableValues, roles=_CONTROL),
    Method("Control", "ChangeVariables", ChangeVariablesRequest, Empty, roles=_CONTROL),
    Method("Control", "Channels", Empty, ChannelsResponse, roles=_CONTROL),
    Method("Control", "AddChannel", AddChannelRequest, Empty, roles=_CONTROL),
    Method("Control", "RemoveChannel", ChannelRequest, Empty, roles=_CONTROL),
    Method("Control", "TestChannel", ChannelRequest, Empty, roles=_CONTROL),
    Method("Control", "Events", EventsRequest, EventMessage, server_stream=True, roles=_CONTROL),
    Method("Control", "Logs", LogsRequest, LogMessage, server_stream=True, roles=_CONTROL),
    Method(
        "Control",
        "Exec",
        ExecInputMessage,
        ExecOutputMessage,
        client_stream=True,
        server_stream=True,
        roles=_CONTROL,
    ),
    Method(
        "Control", "Command", NodeCommand, NodeReply, client_stream=True, server_stream=True, roles=_CONTROL
    ),
    Method("Control", "Failures", FailuresRequest, FailuresResponse, roles=_CONTROL),
    Method("Control", "PastUsage", PastUsageRequest, PastUsageResponse, roles=_CONTROL),
    Method("Control", "Figures", FiguresRequest, FiguresResponse, server_stream=True, roles=_CONTROL),
    Method("Control", "Stats", StatsRequest, StatsResponse, roles=_CONTROL),
    Method("Control", "Paths", PathsRequest, PathsResponse, roles=_CONTROL),
    Method("Control", "Domains", Empty, DomainsResponse, roles=_CONTROL),
    Method("Control", "DomainCA", Empty, DomainCAResponse, roles=_CONTROL),
    Method("Control", "RenewCertificate", RenewCertificateRequest, Empty, roles=_CONTROL),
    Method("Control", "Users", Empty, UsersResponse, roles=_CONTROL),
    Method("Control", "SaveUser", SaveUserRequest, User, roles=_CONTROL),
    Method("Control", "RemoveUser", RemoveUserRequest, Empty, roles=_CONTROL),
    Method("Control", "SetPassword", SetPasswordRequest, Empty, roles=_CONTROL),
    Method("Control", "SignIn", SignInRequest, SignInResponse, roles=_CONTROL),
    Method("Control", "SignOut", Empty, Empty, roles=_CONTROL),
    Method("Control", "RenewSession", Empty, Empty, roles=_CONTROL),
    Method("Dispatcher", "Session", SessionRequest, SessionMessage, server_stream=True, roles=_NODE),
    Method("Dispatcher", "Heartbeat", HeartbeatRequest, HeartbeatResponse, roles=_NODE),
    Method(
        "Dispatcher", "WatchAssignments", AssignmentsRequest, Assignments, server_stream=True, roles=_NODE
    ),
    Method("Dispatcher", "UpdateStatus", UpdateStatusRequest, Empty, roles=_NODE),
    Method("Dispatcher", "Leave", Empty, Empty, roles=_NODE),
    Method("Dispatcher", "Listen", ListenRequest, Demand, server_stream=True, roles=_NODE),
    Method(
        "Dispatcher",
        "Answer",
        AnswerMessage,
        AnswerInput,
        client_stream=True,
        server_stream=True,
        roles=_NODE,
    ),
    Method("Dispatcher", "FetchBundle", FetchBundleRequest, FetchBundleResponse, roles=_NODE),
    Method("Dispatcher", "FetchImage", FetchImageRequest, ImagePiece, server_stream=True, roles=_NODE),
    Method(
        "Dispatcher",
        "DockerSocket",
        SocketPiece,
        SocketPiece,
        client_stream=True,
        server_stream=True,
        roles=_NODE,
    ),
    Method("CA", "GetRootCA", Empty, RootCAResponse, roles=_ANYONE),
    Method("CA", "Issue", IssueRequest, IssueResponse, roles=_ANYONE),
    Method("CA", "Renew", RenewRequest, IssueResponse, roles=_NODE),
    Method("Raft", "Join", JoinRaftRequest, JoinRaftResponse, roles=_MANAGER),
    Method("Lock", "Unlock", UnlockRequest, Empty, roles=_ADMINS),
    Method("Vault", "SealKeys", Empty, SealKeysResponse, roles=_ADMINS),
)
METHOD: Mapping[str, Method] = {f"{m.service}.{m.name}": m for m in METHODS}
