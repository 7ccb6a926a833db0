"""Messages of the Control service about stacks that are deployed from git."""

from __future__ import annotations

from dataclasses import field
from typing import Literal

from pyswarm.objects import GitSettings, GitSource
from pyswarm.specs import StrMap
from pyswarm.transport.message import Message, dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class GitInputs(Message):
    """The variables and registry logins for deploys from git, which are not in the repository. Stored encrypted."""

    variables: StrMap = field(default_factory=dict[str, str])
    """The variables for interpolation. They override the repository's `.env`."""
    logins: StrMap = field(default_factory=dict[str, str])
    """The X-Registry-Auth value for each registry."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ConnectGitRequest(Message):
    """Connects a stack to a git repository, replacing any earlier connection, and deploys its latest commit."""

    stack: str
    settings: GitSettings = field(default_factory=GitSettings)
    inputs: GitInputs = field(default_factory=GitInputs)


@dataclass(frozen=True, slots=True, kw_only=True)
class ChangeGitRequest(Message):
    stack: str
    action: Literal["pause", "resume", "deploy", "disconnect"] = "pause"
    """`deploy` deploys the ref's commit now, even if it was deployed or found broken before."""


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
    """`sha256=` and the HMAC of the body in hexadecimal."""
    token: str = ""
    """The key itself, which GitLab sends instead of a signature."""


@dataclass(frozen=True, slots=True, kw_only=True)
class GitJob(Message):
    """What the leader gives to the process that deploys one commit (`cli.releases.git_job`)."""

    source: GitSource
    inputs: GitInputs = field(default_factory=GitInputs)
    subject: str = ""
    checkout: str = ""
    """The directory that holds the commit's files."""
    control: str = ""
    """The gRPC address of the control API."""


@dataclass(frozen=True, slots=True, kw_only=True)
class GitJobResult(Message):
    outcome: Literal["deployed", "broken", "interrupted"] = "interrupted"
    """`broken`: the commit is at fault and is not retried. `interrupted`: the cluster is at fault, and the job is
    retried."""
    error: str = ""
    warnings: tuple[str, ...] = ()
