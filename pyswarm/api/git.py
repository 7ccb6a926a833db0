"""Messages of the Control service about stacks that are deployed from git."""

from dataclasses import field
from typing import Literal

from pyswarm.api.releases import SourceFile
from pyswarm.objects import GitSettings, GitSource, Reason
from pyswarm.plumbing.message import Message, dataclass
from pyswarm.specs import StrMap

PLAN_ATTEMPT, PRIVILEGED_PLAN_ATTEMPT = "plan", "privileged-plan"
"""The values of `Release.git_attempt` for the dry run of a repository that need not be connected."""


@dataclass(frozen=True, slots=True, kw_only=True)
class GitInputs(Message):
    """The values that a deploy from git needs from outside the repository: variables and registry logins. They are
    stored encrypted."""

    variables: StrMap = field(default_factory=dict[str, str])
    """The variables for interpolation. They override the repository's `.env`."""
    logins: StrMap = field(default_factory=dict[str, str])
    """The X-Registry-Auth value for each registry."""
    env_files: tuple[SourceFile, ...] = ()
    """Files that stand in for those that a commit lacks, named by their paths in the repository."""
    variable_files: tuple[str, ...] = ()
    """The names of the `env_files` from which `variables` were read."""
    edited: tuple[str, ...] = ()
    """The variables that `stack env` has set or removed. Their lines in those files may be out of date."""
    generated: tuple[str, ...] = ()
    """The variables whose values the leader made."""

    def generated_values(self) -> dict[str, str]:
        """Return the generated variables. A stored `generated` may still name one that has been removed."""
        return {name: self.variables[name] for name in self.generated if name in self.variables}

    def names(self) -> set[str]:
        """Return the inputs' names, in the form of `InputAuthor.inputs`."""
        return {
            *(f"variable {name}" for name in self.variables),
            *(f"registry login {host}" for host in self.logins),
            *(f"env file {file.name}" for file in self.env_files),
        }


@dataclass(frozen=True, slots=True, kw_only=True)
class ConnectGitRequest(Message):
    """Connects a stack to a git repository, and deploys its latest commit. The settings replace those of an earlier
    connection, and the inputs are added to the stored ones."""

    stack: str
    settings: GitSettings = field(default_factory=GitSettings)
    inputs: GitInputs = field(default_factory=GitInputs)
    accepted_risks: tuple[str, ...] = ()
    """As in CreateRequest. It also holds for the deploy of the latest commit, and for no later one."""
    keeps_commit: bool = False
    """Deploy the commit that the stack runs instead, and keep its pause, unless the settings select another branch."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PlanGitRequest(Message):
    """Asks what `connection` would change, without changing anything."""

    connection: ConnectGitRequest
    name_only: bool = False
    """Report only the project's name: the one that its files set, or else `connection.stack`."""
    format: str = "text"
    unchanged: bool = False
    """List unchanged objects too."""
    reveal: bool = False
    """Show values."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PlanReport(Message):
    stack: str = ""
    notes: tuple[str, ...] = ()
    """The lines to show before the plan."""
    text: str = ""
    has_changes: bool = False
    refused: bool = False
    """Whether the managers would refuse the deploy."""
    risks: tuple[Reason, ...] = ()
    """`DeployResponse.all_risks`."""
    commit: str = ""
    subject: str = ""
    """For a commit: the first line of its message."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ChangeGitRequest(Message):
    stack: str
    action: Literal["pause", "resume", "deploy", "disconnect"] = "pause"
    """The change to make to the stack's git connection. `deploy` immediately deploys the commit that the configured
    branch or tag points to, even if that commit was already deployed or has failed before."""
    keep_changes: bool = False
    """For `deploy`: see `Release.keep_changes`."""
    accepted_risks: tuple[str, ...] = ()
    """For `deploy`: as in CreateRequest."""
    commit: str = ""
    """For `deploy`: the full id of the commit to deploy, so that a later push cannot take its place."""
    keeps_commit: bool = False
    """For `deploy`: deploy the commit that the stack runs. A stack that runs nothing gets the latest commit."""


@dataclass(frozen=True, slots=True, kw_only=True)
class GitSourcesResponse(Message):
    sources: tuple[GitSource, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class GitWebhookKeyRequest(Message):
    stack: str
    rotate: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class GitWebhookKeyResponse(Message):
    key: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class GitWebhookRequest(Message):
    stack: str
    body: bytes = b""
    signature: str = ""
    """The webhook's signature: `sha256=` followed by the HMAC of the body in hexadecimal."""
    token: str = ""
    """The webhook's secret key in plain text, which GitLab sends instead of a signature."""


@dataclass(frozen=True, slots=True, kw_only=True)
class GitJob(Message):
    """What the leader gives to the process that deploys one commit (`deployer.git_job`)."""

    source: GitSource
    inputs: GitInputs = field(default_factory=GitInputs)
    subject: str = ""
    checkout: str = ""
    """The directory that holds the commit's files."""
    control: str = ""
    """The gRPC address of the control API."""
    plan: PlanGitRequest | None = None
    """If set, the commit is only planned."""
    commit_author: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class GitJobResult(Message):
    outcome: Literal["deployed", "broken", "interrupted", "planned"] = "interrupted"
    """How the deploy of the commit ended. `broken`: it failed because of the commit. `interrupted`:
    it failed because of a problem in the cluster, and is retried."""
    error: str = ""
    warnings: tuple[str, ...] = ()
    plan: PlanReport | None = None
    lacks_image: bool = False
    """Whether the commit is `broken` because a registry lacks its image. No other broken commit is retried."""
    refused_risks: tuple[str, ...] = ()
    """The names of the risks because of which the commit is `broken`."""
