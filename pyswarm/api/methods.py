"""The gRPC methods, as one constant each, with their messages, the roles that may call them, whether they may be
repeated, and the work that they leave running.

Callers and handlers name a method by its constant, so that the type checker knows its request and its response:
`await stub.unary(methods.GET, GetRequest(...))` is an `ObjectBox`."""

import dataclasses
from collections.abc import Callable, Mapping
from typing import Any, Literal

from pyswarm.api import lasting_work as work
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
from pyswarm.api.copies import CopyPlan, CopyStackRequest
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
from pyswarm.api.domains import (
    DomainCAResponse,
    DomainsResponse,
    MaintenanceRequest,
    MaintenanceResponse,
    RenewCertificateRequest,
)
from pyswarm.api.drains import ConfirmRoutesResponse, HeldImagesResponse, NodeImagesRequest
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
from pyswarm.api.reboots import RebootNodesRequest
from pyswarm.api.refreshes import (
    CopyVolumesRequest,
    PlanRefreshRequest,
    RefreshPlan,
    SwitchStackRequest,
    SwitchStackResponse,
)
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
from pyswarm.api.replacements import ReplacementRequest, ReplacementResponse
from pyswarm.api.restore_points import RestorePointsRequest, RestorePointsResponse
from pyswarm.api.restores import DownloadProgress, DownloadRequest, PlanRestoreRequest, RestorePlan
from pyswarm.api.risks import CheckRisksRequest, RisksResponse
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
    PassVariablesRequest,
    StackKeyRequest,
    StackKeyResponse,
    VariablesRequest,
    VariableValues,
)
from pyswarm.objects import (
    Assignments,
    PersonRole,
    Preview,
    User,
)

Role = Literal["anyone", "worker", "manager", "admin", "user"]
"""Who may call a gRPC method.

`anyone`: any caller, even without a certificate, as on the port through which new nodes join. `worker`: any node of the
cluster, acting only for itself. `manager`: a manager node. `admin`: a member of the Unix group that owns the local
socket, or a remote client with a context's certificate. `user`: a registered user, who also needs the method's
`user_role`."""

UserRole = PersonRole | Literal["guest"]
"""`guest` admits a user without any role. It admits an idle session too, because that still opens private domains."""

type Leaves[RequestT, ResponseT] = Callable[[RequestT, ResponseT | None], work.LastingWork | None]
"""A function of `pyswarm.api.lasting_work`."""


@dataclasses.dataclass(frozen=True, slots=True)
class Method[RequestT, ResponseT]:
    service: str
    name: str
    request: type[RequestT]
    response: type[ResponseT]
    client_stream: bool = False
    server_stream: bool = False
    roles: frozenset[Role] = frozenset()
    user_role: UserRole = "admin"
    """The role that a registered user needs, for at least one stack, to call this method of the Control service. The
    handler checks the objects that the call touches. For what `deployer` admits, see `manager.auth.deployers`."""
    repeatable: bool = False
    """Whether the method is read-only or idempotent."""
    read_request: RequestT | None = None
    """The one request that only reads, if the method's other requests write."""
    leaves: Leaves[RequestT, ResponseT] = work.nothing
    """Describes the work that goes on in the cluster if the caller is interrupted."""

    def may_repeat(self, request: RequestT) -> bool:
        """Return whether the request may be sent to the next leader, although the lost one may have served it."""
        return self.repeatable or request == self.read_request

    @property
    def full_name(self) -> str:
        return f"{self.service}.{self.name}"

    @property
    def path(self) -> str:
        return f"/pyswarm.v1.{self.service}/{self.name}"


class Unary[RequestT, ResponseT](Method[RequestT, ResponseT]):
    """A method with one request and one response."""

    def __init__(
        self,
        service: str,
        name: str,
        request: type[RequestT],
        response: type[ResponseT],
        roles: frozenset[Role],
        *,
        user_role: UserRole = "admin",
        repeatable: bool = False,
        read_request: RequestT | None = None,
        leaves: Leaves[RequestT, ResponseT] = work.nothing,
    ) -> None:
        super().__init__(
            service,
            name,
            request,
            response,
            roles=roles,
            user_role=user_role,
            repeatable=repeatable,
            read_request=read_request,
            leaves=leaves,
        )


class ServerStream[RequestT, ResponseT](Method[RequestT, ResponseT]):
    """A method with one request and a stream of responses."""

    def __init__(
        self,
        service: str,
        name: str,
        request: type[RequestT],
        response: type[ResponseT],
        roles: frozenset[Role],
        *,
        user_role: UserRole = "admin",
    ) -> None:
        super().__init__(
            service, name, request, response, server_stream=True, roles=roles, user_role=user_role
        )


class Duplex[RequestT, ResponseT](Method[RequestT, ResponseT]):
    """A method with a stream of requests and a stream of responses."""

    def __init__(
        self,
        service: str,
        name: str,
        request: type[RequestT],
        response: type[ResponseT],
        roles: frozenset[Role],
        *,
        user_role: UserRole = "admin",
    ) -> None:
        super().__init__(
            service,
            name,
            request,
            response,
            client_stream=True,
            server_stream=True,
            roles=roles,
            user_role=user_role,
        )


_CONTROL: frozenset[Role] = frozenset({"admin", "manager", "user"})
_ADMINS: frozenset[Role] = frozenset({"admin"})
_NODE: frozenset[Role] = frozenset({"worker", "manager"})
_MANAGER: frozenset[Role] = frozenset({"manager"})
_ANYONE: frozenset[Role] = frozenset({"anyone", "worker", "manager", "admin", "user"})


def _repeatable[RequestT, ResponseT](
    name: str, request: type[RequestT], response: type[ResponseT], role: UserRole
) -> Unary[RequestT, ResponseT]:
    """Declare a Control method that is read-only or idempotent, and that leaves no work running."""
    return Unary("Control", name, request, response, _CONTROL, user_role=role, repeatable=True)


def _once[RequestT, ResponseT](
    name: str,
    request: type[RequestT],
    response: type[ResponseT],
    role: UserRole,
    *,
    leaves: Leaves[RequestT, ResponseT],
    read_request: RequestT | None = None,
) -> Unary[RequestT, ResponseT]:
    """Declare a Control method that a manager does not repeat: if the leader is lost, the caller gets an error."""
    return Unary(
        "Control", name, request, response, _CONTROL, user_role=role, read_request=read_request, leaves=leaves
    )


INFO = _repeatable("Info", Empty, InfoResponse, "viewer")
LIST = _repeatable("List", ListRequest, ListResponse, "viewer")
GET = _repeatable("Get", GetRequest, ObjectBox, "viewer")
CREATE = _once("Create", CreateRequest, ObjectBox, "operator", leaves=work.change)
UPDATE = _once("Update", UpdateRequest, ObjectBox, "operator", leaves=work.update)
REMOVE = _once("Remove", RemoveRequest, RisksResponse, "operator", leaves=work.removal)
JOIN_TOKENS = _once(
    "JoinTokens",
    RotateRequest,
    JoinTokensResponse,
    "admin",
    leaves=work.nothing,
    read_request=RotateRequest(),
)
ROTATE_CA = _once("RotateCA", RotateCARequest, Empty, "admin", leaves=work.ca_rotation)
UNLOCK_KEY = _once(
    "UnlockKey",
    UnlockKeyRequest,
    UnlockKeyResponse,
    "admin",
    leaves=work.nothing,
    read_request=UnlockKeyRequest(),
)
ISSUE_CLIENT = _once("IssueClient", IssueClientRequest, IssueClientResponse, "viewer", leaves=work.nothing)
"""Only an administrator gets a certificate for another user."""
DEPLOY = _once("Deploy", DeployRequest, DeployResponse, "deployer", leaves=work.deploy)
UPLOAD_BUNDLE = _repeatable("UploadBundle", UploadBundleRequest, UploadBundleResponse, "deployer")
REMOVE_STACK = _once("RemoveStack", RemoveStackRequest, DeployResponse, "deployer", leaves=work.removal)
CANCEL_RELEASE = _once(
    "CancelRelease", CancelReleaseRequest, DeployResponse, "deployer", leaves=work.cancellation
)
ABANDON_DEPLOY = _once("AbandonDeploy", AbandonDeployRequest, Empty, "deployer", leaves=work.nothing)
ROLLBACK_STACK = _once(
    "RollbackStack", RollbackStackRequest, DeployResponse, "deployer", leaves=work.rollback
)
REVISIONS = _repeatable("Revisions", RevisionsRequest, RevisionsResponse, "viewer")
GET_RELEASE_LOG = _repeatable("GetReleaseLog", ReleaseLogRequest, ReleaseLog, "deployer")
RESTORE_POINTS = _repeatable("Moments", RestorePointsRequest, RestorePointsResponse, "viewer")
PLAN_RESTORE = _repeatable("PlanRestore", PlanRestoreRequest, RestorePlan, "operator")
DOWNLOAD = ServerStream(
    "Control", "Download", DownloadRequest, DownloadProgress, _CONTROL, user_role="deployer"
)
PLAN_REFRESH = _repeatable("PlanRefresh", PlanRefreshRequest, RefreshPlan, "deployer")
COPY_VOLUMES = ServerStream(
    "Control", "CopyVolumes", CopyVolumesRequest, DownloadProgress, _CONTROL, user_role="deployer"
)
GET_REVISION = _repeatable("GetRevision", GetRevisionRequest, GetRevisionResponse, "viewer")
"""The revision's files need the operator role."""
BUILDS = _repeatable("Builds", Empty, BuildsResponse, "viewer")
GIT_SOURCES = _repeatable("GitSources", Empty, GitSourcesResponse, "viewer")
CONNECT_GIT = _once("ConnectGit", ConnectGitRequest, Empty, "operator", leaves=work.git_change)
PLAN_GIT = _once("PlanGit", PlanGitRequest, PlanReport, "operator", leaves=work.nothing)
CHANGE_GIT = _once("ChangeGit", ChangeGitRequest, Empty, "operator", leaves=work.git_change)
GIT_WEBHOOK_KEY = _once(
    "GitWebhookKey", GitWebhookKeyRequest, GitWebhookKeyResponse, "operator", leaves=work.nothing
)
GIT_WEBHOOK = _once("GitWebhook", GitWebhookRequest, Empty, "admin", leaves=work.nothing)
"""The web UI's process passes on what a git server has signed."""
VARIABLES = _repeatable("Variables", VariablesRequest, VariableValues, "viewer")
"""The values need the operator role."""
GENERATE_VARIABLES = _once(
    "GenerateVariables", GenerateVariablesRequest, VariableValues, "deployer", leaves=work.nothing
)
CHANGE_VARIABLES = _once(
    "ChangeVariables", ChangeVariablesRequest, RisksResponse, "operator", leaves=work.nothing
)
PASS_VARIABLES = _once("PassVariables", PassVariablesRequest, Empty, "operator", leaves=work.nothing)
CHECK_VARIABLES = _repeatable("CheckVariables", ChangeVariablesRequest, DataWarnings, "operator")
CHECK_RESTORE = _repeatable("CheckRestore", CheckRestoreRequest, DataWarnings, "operator")
REBOOT_NODES = _once("RebootNodes", RebootNodesRequest, RisksResponse, "admin", leaves=work.reboot)
REPLACE_DATA = _once(
    "RefillVolumes", ReplacementRequest, ReplacementResponse, "deployer", leaves=work.replacement
)
CHECK_RISKS = _repeatable("CheckRisks", CheckRisksRequest, RisksResponse, "operator")
PREVIEWS = _repeatable("Previews", Empty, PreviewsResponse, "viewer")
OPEN_PREVIEW = _once("OpenPreview", PreviewRequest, Preview, "deployer", leaves=work.nothing)
COPY_STACK = _once("CopyStack", CopyStackRequest, CopyPlan, "deployer", leaves=work.copy)
ALLOW_IN_PREVIEWS = _once("AllowInPreviews", AllowInPreviewsRequest, Empty, "admin", leaves=work.nothing)
STACK_KEY = _once("StackKey", StackKeyRequest, StackKeyResponse, "deployer", leaves=work.nothing)
SET_UP_BACKUPS = _once("SetUpBackups", SetUpBackupsRequest, SetUpBackupsResponse, "admin", leaves=work.backup)
BACK_UP_IMAGES = _once("BackUpImages", Empty, Empty, "admin", leaves=work.backup)
SEND_STATE = _once("SendState", Empty, Empty, "admin", leaves=work.backup)
CHANNELS = _repeatable("Channels", Empty, ChannelsResponse, "admin")
ADD_CHANNEL = _once("AddChannel", AddChannelRequest, Empty, "admin", leaves=work.nothing)
REMOVE_CHANNEL = _once("RemoveChannel", ChannelRequest, Empty, "admin", leaves=work.nothing)
TEST_CHANNEL = _once("TestChannel", ChannelRequest, Empty, "admin", leaves=work.nothing)
EVENTS = ServerStream("Control", "Events", EventsRequest, EventMessage, _CONTROL, user_role="viewer")
LOGS = ServerStream("Control", "Logs", LogsRequest, LogMessage, _CONTROL, user_role="viewer")
EXEC = Duplex("Control", "Exec", ExecInputMessage, ExecOutputMessage, _CONTROL, user_role="operator")
COMMAND = Duplex("Control", "Command", NodeCommand, NodeReply, _CONTROL, user_role="viewer")
"""Each verb needs a role too: see `manager.auth.command_permissions`."""
FAILURES = _repeatable("Failures", FailuresRequest, FailuresResponse, "viewer")
PAST_USAGE = _repeatable("PastUsage", PastUsageRequest, PastUsageResponse, "viewer")
FIGURES = ServerStream("Control", "Figures", FiguresRequest, FiguresResponse, _CONTROL, user_role="viewer")
STATS = _repeatable("Stats", StatsRequest, StatsResponse, "viewer")
PATHS = _repeatable("Paths", PathsRequest, PathsResponse, "viewer")
DOMAINS = _repeatable("Domains", Empty, DomainsResponse, "viewer")
DOMAIN_CA = _once("DomainCA", Empty, DomainCAResponse, "viewer", leaves=work.nothing)
RENEW_CERTIFICATE = _once(
    "RenewCertificate", RenewCertificateRequest, Empty, "operator", leaves=work.certificate_renewal
)
MAINTENANCE = _once("Maintenance", MaintenanceRequest, MaintenanceResponse, "operator", leaves=work.nothing)
SWITCH_STACK = _once("SwitchStack", SwitchStackRequest, SwitchStackResponse, "operator", leaves=work.nothing)
CONFIRM_ROUTES = _repeatable("ConfirmRoutes", Empty, ConfirmRoutesResponse, "admin")
NODE_IMAGES = _repeatable("NodeImages", NodeImagesRequest, HeldImagesResponse, "admin")
DNS = _repeatable("Dns", Empty, DnsResponse, "viewer")
SET_UP_DNS = _once("SetUpDns", SetUpDnsRequest, DnsResponse, "admin", leaves=work.dns_change)
TAKE_OVER_DNS_NAME = _once("TakeOverDnsName", TakeOverDnsNameRequest, Empty, "admin", leaves=work.dns_change)
USERS = _repeatable("Users", Empty, UsersResponse, "admin")
SAVE_USER = _once("SaveUser", SaveUserRequest, User, "admin", leaves=work.nothing)
REMOVE_USER = _once("RemoveUser", RemoveUserRequest, Empty, "admin", leaves=work.nothing)
SET_PASSWORD = _once("SetPassword", SetPasswordRequest, Empty, "viewer", leaves=work.nothing)
"""Only an administrator sets another user's password."""
SIGN_IN = _once("SignIn", SignInRequest, SignInResponse, "admin", leaves=work.nothing)
SIGN_OUT = _once("SignOut", Empty, Empty, "guest", leaves=work.nothing)
RENEW_SESSION = _once("RenewSession", Empty, Empty, "viewer", leaves=work.nothing)
SET_UP_SSO = _once("SetUpSso", SetUpSsoRequest, UsersResponse, "admin", leaves=work.nothing)
BEGIN_SSO = _repeatable("BeginSso", SsoRequest, RedirectResponse, "admin")
FINISH_SSO = _once("FinishSso", SsoRequest, SignInResponse, "admin", leaves=work.nothing)
VISIT = _repeatable("Visit", VisitRequest, RedirectResponse, "guest")

SESSION = ServerStream("Dispatcher", "Session", SessionRequest, SessionMessage, _NODE)
HEARTBEAT = Unary("Dispatcher", "Heartbeat", HeartbeatRequest, HeartbeatResponse, _NODE)
WATCH_ASSIGNMENTS = ServerStream("Dispatcher", "WatchAssignments", AssignmentsRequest, Assignments, _NODE)
UPDATE_STATUS = Unary("Dispatcher", "UpdateStatus", UpdateStatusRequest, Empty, _NODE)
LEAVE = Unary("Dispatcher", "Leave", Empty, Empty, _NODE)
HELD_IMAGES = Unary("Dispatcher", "HeldImages", Empty, HeldImagesResponse, _NODE)
HELD_VOLUMES = Unary("Dispatcher", "HeldVolumes", Empty, HeldVolumesResponse, _NODE)
WITHDRAW = Unary("Dispatcher", "Withdraw", Empty, Withdrawal, _NODE)
LISTEN = ServerStream("Dispatcher", "Listen", ListenRequest, Demand, _NODE)
ANSWER = Duplex("Dispatcher", "Answer", AnswerMessage, AnswerInput, _NODE)
FETCH_BUNDLE = Unary("Dispatcher", "FetchBundle", FetchBundleRequest, FetchBundleResponse, _NODE)
FETCH_IMAGE = ServerStream("Dispatcher", "FetchImage", FetchImageRequest, ImagePiece, _NODE)
DOCKER_SOCKET = Duplex("Dispatcher", "DockerSocket", SocketPiece, SocketPiece, _NODE)

GET_ROOT_CA = Unary("CA", "GetRootCA", Empty, RootCAResponse, _ANYONE, repeatable=True)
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
