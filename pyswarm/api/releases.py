"""Messages of the Control service about a stack's revisions: their content, their history and rollbacks."""

from dataclasses import field
from typing import Literal

from pyswarm.api.restores import RestoredCode
from pyswarm.objects import (
    Config,
    DeployStart,
    PreviewSettings,
    Reason,
    RevisionTrigger,
    Secret,
    StackRevision,
)
from pyswarm.plumbing.message import Message, dataclass
from pyswarm.specs import NetworkSpec, ServiceSpec, StrMap, VolumeSpec

KEPT_SECRET = b"pyswarm-kept-secret:"
"""The prefix of the placeholder that stands for a secret's value in the files recorded with a stack revision. The
secret's id follows the prefix. If a later deploy sends the placeholder as the secret's value, the secret keeps the
value that the cluster already stores."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SourceFile(Message):
    """A file that was read to deploy a stack."""

    name: str
    """The file's path, relative to `StackSources.root`."""
    kind: Literal["file", "config", "secret", "unused"] = "file"
    """What the file is used for. `config` and `secret`: it holds the data of a config or a secret. `unused`: it belongs
    to a secret or config that the deploy did not create, such as a build secret, and its data is not stored. `file`:
    any other file."""
    data: bytes = b""
    source: str = ""
    """The config or secret whose data this file holds. In a deploy request, this is the object's name. In a stored
    revision, it is the id of the version that was deployed."""
    is_committed: bool = False
    """For a config: whether git has its file, so that it is code, and a temporary copy gets it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StackSources(Message):
    """The files and variables from which a stack was loaded. Build contexts are not included."""

    root: str = ""
    """The absolute directory that contained all the files, on the machine that deployed them."""
    directory: str = "."
    """The project directory, below `root`."""
    compose_files: tuple[str, ...] = ()
    """The names of the files that were given with `-c`, in order."""
    env_files: tuple[str, ...] = ()
    """The names of the files that were given with `--env-file` or `COMPOSE_ENV_FILES`."""
    profiles: tuple[str, ...] = ()
    variables: StrMap = field(default_factory=dict[str, str])
    """The shell variables that the Compose files use, with their values at the time of the deploy."""
    files: tuple[SourceFile, ...] = ()
    secret_variables: StrMap = field(default_factory=dict[str, str])
    """The environment variables that the Compose files use only as the value of a secret. Maps each variable's name to
    that secret: to its name in a deploy request, and to its id in a stored revision. The id of a build
    secret is "", and the env files lack its variable. In responses to clients, these
    variables also appear in the field `variables`, with placeholders instead of their values."""
    stored_variables: tuple[str, ...] = ()
    """The variables whose values were those stored with the stack."""
    recipe_variables: tuple[str, ...] = ()
    """The variables of `x-pyswarm.generate`. Each had a value, which may have come from an encrypted file."""
    generated_variables: tuple[str, ...] = ()
    """The `variables` whose values the leader made. The leader sets this, and hides those values from clients."""
    is_trimmed: bool = False
    """Whether the env files lack the values that the stack does not use, because those may be its original's."""


ValueRoute = Literal["shell", "dotenv", "option", "compose", "file", "build", "mount"]
"""How a value gets into a deploy. `dotenv`: from a `.env` that stored variables override. `option`: from `--env-file`.
`compose`: written in a Compose file. `file`: from a service's env file, or a secret's or config's file. `build`,
`mount`: in a file that is sent whole."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LocalValue(Message):
    """A value that a copy would get from the deploying machine, and that is not committed with its project."""

    name: str = ""
    """The variable's name; "" for the whole content of a file."""
    value: bytes = field(default=b"", repr=False)
    route: ValueRoute = "shell"
    path: str = ""
    """The absolute path of its file, unless it is the shell's."""
    is_chosen: bool = False
    """Whether `--env-file` or the file for previews names its file, so that production does not read it by default."""
    is_untraceable: bool = False
    """Whether production would keep no record of it, as with a build's secret."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Release(Message):
    """Options for a deploy: its description in the stack's history, its timeout, and whether a failure rolls it
    back."""

    trigger: RevisionTrigger = "deploy"
    commit: str = ""
    """The git commit that the files came from; it ends in `-dirty` if they had uncommitted changes."""
    message: str = ""
    """One line for the history, such as the commit's subject."""
    sources: StackSources | None = None
    atomic: bool = False
    """Undo the revision's changes if it fails."""
    timeout: float = 0.0
    """Seconds after which the revision has failed if it has not converged; 0 selects the default limits."""
    git_attempt: str = ""
    """For a deploy that the managers started from a git repository: the one-time token that authorizes it
    (`GitSource.attempt`)."""
    git_notes: tuple[str, ...] = ()
    """The lines for `GitSource.notes`."""
    git_warnings: tuple[str, ...] = ()
    """The lines for `GitSource.warnings` that are known before the deploy is submitted."""
    build_log: str = ""
    commit_author: str = ""
    min_wait: float = 0.0
    """Seconds for which the caller waits. Until then, the revision does not fail merely for being slow."""
    start: DeployStart | None = None
    """`RevisionsResponse.start` from before the builds. Without it, the deploy starts when it is submitted."""
    build_node: str = ""
    """The id of the node on which the deploy built its images; "" if it built none."""
    git_given: tuple[str, ...] = ()
    """For the plan of a git connection: the `GitInputs.names` that the caller gave in place of the stored ones."""
    keep_changes: bool = False
    """Keep the changes that were made outside the files, such as scaling."""
    from_watch: bool = False
    """Whether this is a round of `deploy --watch`."""
    notes: tuple[Reason, ...] = ()
    """The lasting notes that the client found in the project, for the leader to remember."""
    risks: tuple[Reason, ...] = ()
    """The risks that only the client can find, for the leader to judge with its own."""
    local_values: tuple[LocalValue, ...] = ()
    """For a copy: the values that the leader compares with its original's. It does not store them."""
    originals: tuple[str, ...] = ()
    """For a stack's first deploy: the stacks that were deployed from the same project."""
    build_sources: StrMap = field(default_factory=dict[str, str])
    """By pinned image: a digest of what it was built from. A plan gives the present sources of the running images."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RevisionContent(Message):
    """A stack's services, networks, volumes, secrets and configs in one revision, each sorted by name."""

    services: tuple[ServiceSpec, ...] = ()
    """The services, with pinned images, networks by name, and secrets and configs by id."""
    networks: tuple[NetworkSpec, ...] = ()
    volumes: tuple[VolumeSpec, ...] = ()
    secrets: tuple[Secret, ...] = ()
    """The versions of the secrets that the services use, without their data."""
    configs: tuple[Config, ...] = ()
    """The versions of the configs that the revision's services use. The stored revision omits the configs' data; the
    manager adds it when it sends the revision to a client."""
    sources: StackSources | None = None
    """The files and variables that the stack was deployed from. None if it was not deployed from files, or if the
    caller may not see them."""
    declared: tuple[ServiceSpec, ...] = ()
    """The services as the stack's files declare them. A stored revision has them only if they may differ from
    `services`. Clients get them only with the stack's current state."""
    previews: PreviewSettings | None = None
    """The settings for the stack's previews, without a domain if it has none. None if they are unknown."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RevisionsRequest(Message):
    stack: str
    """The stack's name, or "" for the newest revision of every stack."""
    only_notes: bool = False
    """Return the stack's lasting notes instead."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StackNotes(Message):
    """A stack's lasting notes. See `pyswarm.status.notes`."""

    current: tuple[Reason, ...] = ()
    """The notes that apply now."""
    known: tuple[Reason, ...] = ()
    """The notes that earlier deploys have shown. They may lack their texts."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RevisionsResponse(Message):
    revisions: tuple[StackRevision, ...] = ()
    """The revisions, oldest first, without their content."""
    start: DeployStart | None = None
    """The start of a deploy of this stack that begins now."""
    notes: StackNotes | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class GetRevisionRequest(Message):
    stack: str
    number: int = 0
    """The number of the revision to return. 0 requests the stack's current state, which includes changes that created
    no revision, such as scaling."""
    secrets: bool = False
    """Include the values of secret files. Only administrators may ask for them."""
    reveal: bool = False
    """Include the generated values. Only operators may ask for them."""


@dataclass(frozen=True, slots=True, kw_only=True)
class GetRevisionResponse(Message):
    revision: StackRevision | None = None
    """The requested revision's record; None if the stack's current state was requested."""
    content: RevisionContent = field(default_factory=RevisionContent)
    outline: StackSources | None = None
    """For a deployer, in place of the content's sources: the names of their files and variables."""

    @property
    def readable_sources(self) -> StackSources | None:
        return self.content.sources or self.outline


@dataclass(frozen=True, slots=True, kw_only=True)
class RollbackStackRequest(Message):
    stack: str
    number: int = 0
    """The number of the revision to restore; 0 selects the last successful revision before the current one."""
    dry_run: bool = False
    keep_secrets: bool = False
    """Keep the current value of each secret that has changed since that revision."""
    accepted_risks: tuple[str, ...] | None = None
    """As in CreateRequest."""
    skipped_steps: tuple[str, ...] = ()
    """The steps that count as completed without running, with or without the stack's prefix."""
    reveal: bool = False
    """As in GetRevisionRequest, for the stack that a dry run returns."""
    replaces: int = 0
    """If set, the rollback is refused unless this is still the stack's current revision."""
    code: RestoredCode | None = None
    """For a restore that replaces no data, as of a removed stack with intact volumes: its code, instead of `number`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CancelReleaseRequest(Message):
    stack: str


@dataclass(frozen=True, slots=True, kw_only=True)
class AbandonDeployRequest(Message):
    stack: str


@dataclass(frozen=True, slots=True, kw_only=True)
class ReleaseLogRequest(Message):
    """Selects a release by its revision's number or the start of its commit id; by default, the newest deploy."""

    stack: str
    number: int = 0
    commit: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class LogSection(Message):
    """The output of a release's builds, of one `pre_deploy` command, or of the task that made it fail."""

    phase: Literal["build", "pre_deploy", "task"] = "build"
    service: str = ""
    text: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReleaseLog(Message):
    number: int = 0
    """The revision's number; 0 for a commit that has not become a revision."""
    commit: str = ""
    sections: tuple[LogSection, ...] = ()
    running: bool = False
    """Whether the log can still grow."""
