"""The gRPC methods, as one constant each, with their messages and the roles that may call them.

Callers and handlers name a method by its constant, so that the type checker knows its request and its response:
`await stub.unary(methods.GET, GetRequest(...))` is an `ObjectBox`."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping
from typing import Any, Generic, Literal, TypeVar

from pyswarm.api.backups import SetUpBackupsRequest, SetUpBackupsResponse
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
    HeldVolumesResponse,
    ImagePiece,
    ListenRequest,
    SessionMessage,
    SessionRequest,
    SocketPiece,
    UpdateStatusRequest,
)
from pyswarm.api.dns import DnsResponse, SetUpDnsRequest, TakeOverDnsNameRequest, Withdrawal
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
from pyswarm.api.previews import AllowInPreviewsRequest, PreviewRequest, PreviewsResponse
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
    RedirectResponse,
    RemoveUserRequest,
    SaveUserRequest,
    SetPasswordRequest,
    SetUpSsoRequest,
    SignInRequest,
    SignInResponse,
    SsoRequest,
    UsersResponse,
    VisitRequest,
)
from pyswarm.api.variables import (
    ChangeVariablesRequest,
    CheckRestoreRequest,
    DataWarnings,
    GenerateVariablesRequest,
    StackKeyRequest,
    StackKeyResponse,
    VariablesRequest,
    VariableValues,
)
from pyswarm.objects import (
    Assignments,
    Preview,
    User,
)

RequestT = TypeVar("RequestT")
ResponseT = TypeVar("ResponseT")

Role = Literal["anyone", "worker", "manager", "admin", "user"]
"""Who may call a gRPC method.

`anyone`: any caller, even without a certificate, as on the port through which new nodes join. `worker`: any node of the
cluster, acting only for itself. `manager`: a manager node. `admin`: a member of the Unix group that owns the local
socket, or a remote client with a context's certificate. `user`: a registered user, whose permissions
`manager.auth.rbac` defines."""


@dataclasses.dataclass(frozen=True, slots=True)
class Method(Generic[RequestT, ResponseT]):
    service: str
    name: str
    request: type[RequestT]
    response: type[ResponseT]
    client_stream: bool = False
    server_stream: bool = False
    roles: frozenset[Role] = frozenset()

    @property
    def full_name(self) -> str:
        return f"{self.service}.{self.name}"

    @property
    def path(self) -> str:
        return f"/pyswarm.v1.{self.service}/{self.name}"


class Unary(Method[RequestT, ResponseT]):
    """A method with one request and one response."""

    def __init__(
        self,
        service: str,
        name: str,
        request: type[RequestT],
        response: type[ResponseT],
        roles: frozenset[Role],
    ) -> None:
        super().__init__(service, name, request, response, roles=roles)


class ServerStream(Method[RequestT, ResponseT]):
    """A method with one request and a stream of responses."""

    def __init__(
        self,
        service: str,
        name: str,
        request: type[RequestT],
        response: type[ResponseT],
        roles: frozenset[Role],
    ) -> None:
        super().__init__(service, name, request, response, server_stream=True, roles=roles)


class Duplex(Method[RequestT, ResponseT]):
    """A method with a stream of requests and a stream of responses."""

    def __init__(
        self,
        service: str,
        name: str,
        request: type[RequestT],
        response: type[ResponseT],
        roles: frozenset[Role],
    ) -> None:
        super().__init__(
            service, name, request, response, client_stream=True, server_stream=True, roles=roles
        )


_CONTROL: frozenset[Role] = frozenset({"admin", "manager", "user"})
_ADMINS: frozenset[Role] = frozenset({"admin"})
_NODE: frozenset[Role] = frozenset({"worker", "manager"})
_MANAGER: frozenset[Role] = frozenset({"manager"})
_ANYONE: frozenset[Role] = frozenset({"anyone", "worker", "manager", "admin", "user"})

INFO = Unary("Control", "Info", Empty, InfoResponse, _CONTROL)
LIST = Unary("Control", "List", ListRequest, ListResponse, _CONTROL)
GET = Unary("Control", "Get", GetRequest, ObjectBox, _CONTROL)
CREATE = Unary("Control", "Create", CreateRequest, ObjectBox, _CONTROL)
UPDATE = Unary("Control", "Update", UpdateRequest, ObjectBox, _CONTROL)
REMOVE = Unary("Control", "Remove", RemoveRequest, Empty, _CONTROL)
JOIN_TOKENS = Unary("Control", "JoinTokens", RotateRequest, JoinTokensResponse, _CONTROL)
ROTATE_CA = Unary("Control", "RotateCA", RotateCARequest, Empty, _CONTROL)
UNLOCK_KEY = Unary("Control", "UnlockKey", UnlockKeyRequest, UnlockKeyResponse, _CONTROL)
ISSUE_CLIENT = Unary("Control", "IssueClient", IssueClientRequest, IssueClientResponse, _CONTROL)
DEPLOY = Unary("Control", "Deploy", DeployRequest, DeployResponse, _CONTROL)
UPLOAD_BUNDLE = Unary("Control", "UploadBundle", UploadBundleRequest, UploadBundleResponse, _CONTROL)
REMOVE_STACK = Unary("Control", "RemoveStack", RemoveStackRequest, DeployResponse, _CONTROL)
CANCEL_RELEASE = Unary("Control", "CancelRelease", CancelReleaseRequest, DeployResponse, _CONTROL)
ABANDON_DEPLOY = Unary("Control", "AbandonDeploy", AbandonDeployRequest, Empty, _CONTROL)
ROLLBACK_STACK = Unary("Control", "RollbackStack", RollbackStackRequest, DeployResponse, _CONTROL)
REVISIONS = Unary("Control", "Revisions", RevisionsRequest, RevisionsResponse, _CONTROL)
GET_RELEASE_LOG = Unary("Control", "GetReleaseLog", ReleaseLogRequest, ReleaseLog, _CONTROL)
GET_REVISION = Unary("Control", "GetRevision", GetRevisionRequest, GetRevisionResponse, _CONTROL)
BUILDS = Unary("Control", "Builds", Empty, BuildsResponse, _CONTROL)
GIT_SOURCES = Unary("Control", "GitSources", Empty, GitSourcesResponse, _CONTROL)
CONNECT_GIT = Unary("Control", "ConnectGit", ConnectGitRequest, Empty, _CONTROL)
PLAN_GIT = Unary("Control", "PlanGit", PlanGitRequest, PlanReport, _CONTROL)
CHANGE_GIT = Unary("Control", "ChangeGit", ChangeGitRequest, Empty, _CONTROL)
GIT_WEBHOOK_KEY = Unary("Control", "GitWebhookKey", GitWebhookKeyRequest, GitWebhookKeyResponse, _CONTROL)
GIT_WEBHOOK = Unary("Control", "GitWebhook", GitWebhookRequest, Empty, _CONTROL)
VARIABLES = Unary("Control", "Variables", VariablesRequest, VariableValues, _CONTROL)
GENERATE_VARIABLES = Unary("Control", "GenerateVariables", GenerateVariablesRequest, VariableValues, _CONTROL)
CHANGE_VARIABLES = Unary("Control", "ChangeVariables", ChangeVariablesRequest, Empty, _CONTROL)
CHECK_VARIABLES = Unary("Control", "CheckVariables", ChangeVariablesRequest, DataWarnings, _CONTROL)
CHECK_RESTORE = Unary("Control", "CheckRestore", CheckRestoreRequest, DataWarnings, _CONTROL)
PREVIEWS = Unary("Control", "Previews", Empty, PreviewsResponse, _CONTROL)
OPEN_PREVIEW = Unary("Control", "OpenPreview", PreviewRequest, Preview, _CONTROL)
ALLOW_IN_PREVIEWS = Unary("Control", "AllowInPreviews", AllowInPreviewsRequest, Empty, _CONTROL)
STACK_KEY = Unary("Control", "StackKey", StackKeyRequest, StackKeyResponse, _CONTROL)
SET_UP_BACKUPS = Unary("Control", "SetUpBackups", SetUpBackupsRequest, SetUpBackupsResponse, _CONTROL)
BACK_UP_IMAGES = Unary("Control", "BackUpImages", Empty, Empty, _CONTROL)
SEND_STATE = Unary("Control", "SendState", Empty, Empty, _CONTROL)
CHANNELS = Unary("Control", "Channels", Empty, ChannelsResponse, _CONTROL)
ADD_CHANNEL = Unary("Control", "AddChannel", AddChannelRequest, Empty, _CONTROL)
REMOVE_CHANNEL = Unary("Control", "RemoveChannel", ChannelRequest, Empty, _CONTROL)
TEST_CHANNEL = Unary("Control", "TestChannel", ChannelRequest, Empty, _CONTROL)
EVENTS = ServerStream("Control", "Events", EventsRequest, EventMessage, _CONTROL)
LOGS = ServerStream("Control", "Logs", LogsRequest, LogMessage, _CONTROL)
EXEC = Duplex("Control", "Exec", ExecInputMessage, ExecOutputMessage, _CONTROL)
COMMAND = Duplex("Control", "Command", NodeCommand, NodeReply, _CONTROL)
FAILURES = Unary("Control", "Failures", FailuresRequest, FailuresResponse, _CONTROL)
PAST_USAGE = Unary("Control", "PastUsage", PastUsageRequest, PastUsageResponse, _CONTROL)
FIGURES = ServerStream("Control", "Figures", FiguresRequest, FiguresResponse, _CONTROL)
STATS = Unary("Control", "Stats", StatsRequest, StatsResponse, _CONTROL)
PATHS = Unary("Control", "Paths", PathsRequest, PathsResponse, _CONTROL)
DOMAINS = Unary("Control", "Domains", Empty, DomainsResponse, _CONTROL)
DOMAIN_CA = Unary("Control", "DomainCA", Empty, DomainCAResponse, _CONTROL)
RENEW_CERTIFICATE = Unary("Control", "RenewCertificate", RenewCertificateRequest, Empty, _CONTROL)
DNS = Unary("Control", "Dns", Empty, DnsResponse, _CONTROL)
SET_UP_DNS = Unary("Control", "SetUpDns", SetUpDnsRequest, DnsResponse, _CONTROL)
TAKE_OVER_DNS_NAME = Unary("Control", "TakeOverDnsName", TakeOverDnsNameRequest, Empty, _CONTROL)
USERS = Unary("Control", "Users", Empty, UsersResponse, _CONTROL)
SAVE_USER = Unary("Control", "SaveUser", SaveUserRequest, User, _CONTROL)
REMOVE_USER = Unary("Control", "RemoveUser", RemoveUserRequest, Empty, _CONTROL)
SET_PASSWORD = Unary("Control", "SetPassword", SetPasswordRequest, Empty, _CONTROL)
SIGN_IN = Unary("Control", "SignIn", SignInRequest, SignInResponse, _CONTROL)
SIGN_OUT = Unary("Control", "SignOut", Empty, Empty, _CONTROL)
RENEW_SESSION = Unary("Control", "RenewSession", Empty, Empty, _CONTROL)
SET_UP_SSO = Unary("Control", "SetUpSso", SetUpSsoRequest, UsersResponse, _CONTROL)
BEGIN_SSO = Unary("Control", "BeginSso", SsoRequest, RedirectResponse, _CONTROL)
FINISH_SSO = Unary("Control", "FinishSso", SsoRequest, SignInResponse, _CONTROL)
VISIT = Unary("Control", "Visit", VisitRequest, RedirectResponse, _CONTROL)

SESSION = ServerStream("Dispatcher", "Session", SessionRequest, SessionMessage, _NODE)
HEARTBEAT = Unary("Dispatcher", "Heartbeat", HeartbeatRequest, HeartbeatResponse, _NODE)
WATCH_ASSIGNMENTS = ServerStream("Dispatcher", "WatchAssignments", AssignmentsRequest, Assignments, _NODE)
UPDATE_STATUS = Unary("Dispatcher", "UpdateStatus", UpdateStatusRequest, Empty, _NODE)
LEAVE = Unary("Dispatcher", "Leave", Empty, Empty, _NODE)
HELD_VOLUMES = Unary("Dispatcher", "HeldVolumes", Empty, HeldVolumesResponse, _NODE)
WITHDRAW = Unary("Dispatcher", "Withdraw", Empty, Withdrawal, _NODE)
LISTEN = ServerStream("Dispatcher", "Listen", ListenRequest, Demand, _NODE)
ANSWER = Duplex("Dispatcher", "Answer", AnswerMessage, AnswerInput, _NODE)
FETCH_BUNDLE = Unary("Dispatcher", "FetchBundle", FetchBundleRequest, FetchBundleResponse, _NODE)
FETCH_IMAGE = ServerStream("Dispatcher", "FetchImage", FetchImageRequest, ImagePiece, _NODE)
DOCKER_SOCKET = Duplex("Dispatcher", "DockerSocket", SocketPiece, SocketPiece, _NODE)

GET_ROOT_CA = Unary("CA", "GetRootCA", Empty, RootCAResponse, _ANYONE)
ISSUE = Unary("CA", "Issue", IssueRequest, IssueResponse, _ANYONE)
RENEW = Unary("CA", "Renew", RenewRequest, IssueResponse, _NODE)

JOIN = Unary("Raft", "Join", JoinRaftRequest, JoinRaftResponse, _MANAGER)

UNLOCK = Unary("Lock", "Unlock", UnlockRequest, Empty, _ADMINS)

SEAL_KEYS = Unary("Vault", "SealKeys", Empty, SealKeysResponse, _ADMINS)

AnyMethod = Method[Any, Any]
"""A method in code that treats all methods alike."""

METHODS: tuple[AnyMethod, ...] = tuple(value for value in globals().values() if isinstance(value, Method))
"""All methods above, in order."""
METHOD: Mapping[str, AnyMethod] = {method.full_name: method for method in METHODS}


def of_service(service: str) -> tuple[AnyMethod, ...]:
    return tuple(method for method in METHODS if method.service == service)


def resolve(method: AnyMethod | str) -> AnyMethod:
    """Return the method, which programs written for releases before 0.5.0 pass by its full name."""
    return METHOD[method] if isinstance(method, str) else method
