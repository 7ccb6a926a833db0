"""Stack revisions, and the git sources and image watches that create them."""

from dataclasses import field
from typing import Literal

from pyswarm.objects.cluster import Grant
from pyswarm.objects.meta import Meta, Reason, StoredPhrase
from pyswarm.plumbing.message import Message, dataclass
from pyswarm.specs import StrMap

RevisionTrigger = Literal["deploy", "web", "git", "image", "rollback", "service", "existing"]
"""What created a stack revision. `deploy`: `stack deploy`. `web`: the web UI. `git`: a deploy from the stack's git
repository. `image`: an automatic image update. `rollback`: a rollback. `service`: changes to single services, which is
how Docker's client deploys a stack. `existing`: a manager found the stack running without any revision, and recorded
its state."""
RevisionState = Literal["pre_deploy", "deploying", "succeeded", "failed", "superseded"]
"""The state of a stack revision. It is `superseded` if the next revision began before this one had succeeded or
failed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DeployStart(Message):
    """When a deploy started, relative to the other changes to its stack."""

    changes: int = 0
    """`StackOrder.changes` at that moment."""
    time: float = 0.0
    """The leader's time. It only orders deploys that started with the same `changes`."""

    def precedes(self, other: DeployStart) -> bool:
        return (self.changes, self.time) < (other.changes, other.time)


@dataclass(frozen=True, slots=True, kw_only=True)
class ServiceCount(Message):
    service: str = ""
    count: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class RemovedService(Message):
    """A service that has been removed from a stack, and whose logs nodes still keep."""

    id: str = ""
    name: str = ""
    removed_at: float = 0.0
    log_nodes: tuple[str, ...] = ()
    logs_lost_at: float = 0.0
    """See `Service` for this field and `log_nodes`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CopySetting(Message):
    """Whose data a stack holds, and whether it may act on the world with it. See `manager.core.closing`."""

    original: str = ""
    """The stack whose data it has been given; "" if it has only its own."""
    is_open: bool = False
    opened_in: str = ""
    """The `Cluster.series` in which it was opened. A restored cluster has a new one, so it opens its stacks anew."""
    is_left: bool = False
    """Whether its stack has been removed. It still guards the data that is left."""

    @property
    def is_closed(self) -> bool:
        return bool(self.original) and not self.is_open


@dataclass(frozen=True, slots=True, kw_only=True)
class StackOrder(Message):
    """The order of a stack's changes, their notes, and whether it is a copy. Its id is the stack's name, and it
    outlives the stack."""

    id: str
    meta: Meta = field(default_factory=Meta)
    changes: int = 0
    """The number of accepted changes, including scaling."""
    latest: DeployStart = field(default_factory=DeployStart)
    """The start of the latest change other than scaling. Deploys that started before it are refused."""
    revision: int = 0
    """That change's revision; 0 if it removed the stack."""
    author: str = ""
    trigger: RevisionTrigger = "deploy"
    scaled: tuple[ServiceCount, ...] = ()
    """By service: the value of `changes` after it was last scaled."""
    abandoned: bool = False
    """Whether a deploy has failed without a revision since the latest change."""
    project_notes: tuple[Reason, ...] = ()
    """The lasting notes that the latest deploy found in the project. See `pyswarm.status.notes`."""
    cluster_notes: tuple[Reason, ...] = ()
    """Those that the leader found at the latest deploy or rollback, without their texts."""
    pinned_in_files: tuple[str, ...] = ()
    """The services whose `image` was written with a digest. Their specs look like those with a resolved tag."""
    removed_services: tuple[RemovedService, ...] = ()
    """The services whose logs have stayed with the stack, oldest first. The stack's removal ends that."""
    purged_images: tuple[str, ...] = ()
    """After `stack rm --volumes`: the `last_images`, which the nodes need not keep for the stack's next build."""
    last_images: tuple[str, ...] = ()
    """The images that the stack had when it was last removed."""
    copy: CopySetting = field(default_factory=CopySetting)
    former_copy: CopySetting | None = None
    """The setting of a removed stack whose successor has begun without its data. It returns with that data."""
    purged_at: float = 0.0
    """When `stack rm --volumes` last ran."""


@dataclass(frozen=True, slots=True, kw_only=True)
class InheritedChanges(Message):
    """The changes of atomic revisions that were superseded before they had an outcome."""

    since: int = 0
    """The number of the first of these revisions."""
    services: tuple[str, ...] = ()
    author: str = ""
    author_id: str = ""
    """The user with whose permissions the changes are rolled back."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Rescaling(Message):
    """A revision's change to a service's replica count."""

    service: str = ""
    before: int = 0
    after: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageChange(Message):
    service: str = ""
    old: str = ""
    new: str = ""
    with_settings: bool = False
    """Whether anything else of the service changed too, apart from its scale."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Checkpoint(Message):
    """The plan or the outcome of copying a stack's data before a deploy. See
    `manager.data.restore_points.checkpoints`."""

    at: float = 0.0
    """The time of its moment; 0 if none has been taken."""
    volumes: tuple[str, ...] = ()
    """The copied volumes, by the names that users see."""
    left_out: tuple[str, ...] = ()
    """The other data that the stack writes, each with the reason."""
    obstacle: str = ""
    """Why there is no checkpoint."""
    revision: int = 0
    """The revision that a rollback to it runs; 0 if its data is from before the stack's first."""
    migrates: bool = False
    """In a plan: whether a `pre_deploy` command follows."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StackRevision(Message):
    """One deploy or rollback of a stack. All revisions with the same `stack` form that stack's history. See
    `manager.releases`."""

    id: str
    meta: Meta = field(default_factory=Meta)
    stack: str = ""
    number: int = 0
    """The revision's number within its stack, starting at 1."""
    author: str = ""
    """The name of the user who deployed the revision, as shown in events; "" if the managers created it."""
    author_id: str = ""
    """The user id of the revision's author, if the author is a registered user. Whatever the managers later do to carry
    out the revision, they do with that user's permissions."""
    trigger: RevisionTrigger = "deploy"
    commit: str = ""
    message: str = ""
    restores: int = 0
    """For a rollback: the number of the revision that it restores."""
    atomic: bool = False
    timeout: float = 0.0
    """The deploy's timeout. See `pyswarm.api.Release` for this field and `atomic`."""
    state: RevisionState = "deploying"
    reason: Reason | None = None
    """Why the revision failed."""
    output: str = ""
    """The last log lines of the task that made the revision fail, or else of its last `pre_deploy` command."""
    rolled_back_by: int = 0
    """For a failed atomic revision: the number of the revision that rolls it back."""
    rollback_refusal: Reason | None = None
    """For a failed atomic revision: why it could not be rolled back."""
    started_at: float = 0.0
    applied_at: float = 0.0
    """When the revision's specs were applied to the services; 0 until its `pre_deploy` commands have succeeded."""
    finished_at: float = 0.0
    services: tuple[str, ...] = ()
    """The names of the services that must converge."""
    changed: tuple[str, ...] = ()
    """The names of the services that the revision creates, updates or removes."""
    pre_deploy: tuple[str, ...] = ()
    """The names of the services whose `pre_deploy` command has not succeeded yet, in order. A checkpoint comes before
    them, as `pyswarm.rules.stacks.checkpoints.STEP`."""
    job: str = ""
    """The id of the job that is running the first pending `pre_deploy` command."""
    started_early: tuple[str, ...] = ()
    """The ids of new services that were created early because a `pre_deploy` command depends on them. The rest of the
    revision is applied only after its `pre_deploy` commands have run."""
    images: tuple[str, ...] = ()
    """The images that the revision uses. Pruning keeps them, so that the stack can be rolled back to this revision."""
    files: tuple[str, ...] = ()
    """The ids of the secrets and configs that the revision uses. Pruning keeps them, so that the stack can be rolled
    back to this revision."""
    bundles: tuple[str, ...] = ()
    """The ids of the bundles that the revision mounts. They are kept as long as the revision."""
    reported: bool = False
    """Whether the revision needs no further notification: one about its outcome has been queued, or none is needed."""
    has_sources: bool = False
    """Whether the revision's content includes the Compose files that it was deployed from."""
    has_trimmed_sources: bool = False
    """`StackSources.is_trimmed`, which the stack's next deploy keeps up."""
    content: bytes = b""
    """The revision's `RevisionContent`, compressed and encrypted. Empty in every API response."""
    log: bytes = b""
    """The revision's `ReleaseLog`, compressed and encrypted. Empty in every API response."""
    commit_author: str = ""
    """For a deploy from git: the author's name as the commit states it."""
    min_wait: float = 0.0
    """See `pyswarm.api.Release`."""
    start: DeployStart | None = None
    digest: str = ""
    """Equal for revisions with the same services."""
    live_commit: str = ""
    """The commit that the revision stands for, if not `commit`: a later one that changed nothing, or the one that an
    edit or image update started from."""
    excused: tuple[str, ...] = ()
    """The unchanged services that were already unhealthy, and so do not decide the outcome."""
    worked: tuple[str, ...] = ()
    """The services whose version in this revision is known to have worked, whatever the revision's outcome."""
    created: tuple[str, ...] = ()
    """The services in `changed` that did not exist before."""
    rescaled: tuple[Rescaling, ...] = ()
    declared_replicas: tuple[ServiceCount, ...] = ()
    """By service: the replica count in the stack's Compose files."""
    guard: InheritedChanges | None = None
    automatic: bool = False
    """Whether this is the rollback of a failed or cancelled revision."""
    not_started: tuple[str, ...] = ()
    """The other new services, which did not exist yet when the last `pre_deploy` command began."""
    build_node: str = ""
    """The id of the node that built the revision's images, and so has their build cache; "" if unknown."""
    from_watch: bool = False
    """Whether it is a round of `deploy --watch`, or the automatic rollback of one. It has its own retention."""
    headlines: tuple[str, ...] = ()
    """Its first changes, such as `Set GREETING`. It may be empty, as in a stack's first revision."""
    missed_attempts: int = 0
    """If an outage kept this commit or image update from running: how many attempts in a row have ended that way."""
    image_changes: tuple[ImageChange, ...] = ()
    """For a deploy from git or an image update: the images that it replaces."""
    update_warnings: tuple[str, ...] = ()
    """For an image update: its warnings. Those of a commit are in `GitSource`, since it may create no revision."""
    new_warnings: tuple[str, ...] = ()
    """The warnings to send with the revision's outcome. See `manager.releases.unattended`."""
    settings_hashes: StrMap = field(default_factory=dict[str, str])
    """For a deploy from git: by service, a hash of the settings and configs that the commit gave it."""
    update_obstacles: tuple[str, ...] = ()
    """Not stored. In a listing, a stack's newest revision says why `auto_update` does not replace it."""
    protection_digest: str = ""
    """Equal for revisions whose volumes have the same replica and backup settings."""
    steps: tuple[str, ...] = ()
    """For a rollback: the restored services that others await with `service_completed_successfully`."""
    keeps_secrets: bool = False
    """Whether this is a rollback with `keep_secrets`."""
    skipped_steps: tuple[str, ...] = ()
    """The steps that count as completed without having run, since this or an earlier rollback. A rollback to this
    revision skips them too."""
    accepted_risks: tuple[str, ...] = ()
    """The names of the refusing risks that its author has accepted."""
    declared_names: tuple[str, ...] = ()
    """The DNS names of the services in the stack's Compose files, whether or not those services exist. Empty in
    listings."""
    working_routes: tuple[str, ...] = ()
    """The addresses of the routes that worked before the revision. It fails if one of them stops working."""
    phrases: tuple[StoredPhrase, ...] = ()
    """The references in its messages. See `pyswarm.status.stored_phrases`."""
    checkpoint: Checkpoint | None = None
    """The outcome of its checkpoint; None until then, or if it needs none."""
    restored_to: float = 0.0
    """For a rollback that returns the data too: the time to which it does."""
    older_files: tuple[str, ...] = ()
    """With `restored_to`: the volumes whose restored files may be older than the database that refers to them."""
    build_sources: StrMap = field(default_factory=dict[str, str])
    """See `pyswarm.api.Release`. An image without an entry was not built, or its sources are unknown."""


@dataclass(frozen=True, slots=True, kw_only=True)
class GitSettings(Message):
    """Where in a git repository a stack's files are, and how they are deployed."""

    url: str = ""
    ref: str = ""
    """A branch, a tag or a full commit id; "" is the repository's default branch."""
    path: str = ""
    """The project's directory in the repository."""
    files: tuple[str, ...] = ()
    """The Compose files, relative to `path`; empty for the default names."""
    profiles: tuple[str, ...] = ()
    secret: str = ""
    """The name of the secret that holds the repository's credentials."""
    follow: bool = False
    """Whether each new commit is deployed."""
    poll: float = 60.0
    """Seconds between checks for a new commit. 0 disables polling, so that only the webhook triggers a check."""
    prune: bool = False
    privileged: bool = False
    """Whether commits have an administrator's rights, and not only their stack's. Only administrators can allow it."""
    compose_defaults: bool = False
    """Whether the stack gets Compose's defaults instead of Swarm's, if a commit creates it."""
    timeout: float = 0.0
    """The `Release.timeout` of each commit."""
    previews: tuple[str, ...] = ()
    """Shell-style patterns for the branches that get a preview."""
    rehearse: bool = False
    """Whether each commit first runs on a temporary copy of the stack's data."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BrokenCommit(Message):
    """A git commit that could not be deployed and so created no stack revision: its Compose file was invalid, a build
    failed or the deploy was refused."""

    commit: str = ""
    subject: str = ""
    error: str = ""
    at: float = 0.0
    author: str = ""
    log: bytes = b""
    """The output of its builds, in the form of `StackRevision.log`. Empty in every API response."""
    missed_attempts: int = 0
    """How many attempts in a row found its image missing from the registry; 0 if it does not wait for one."""


@dataclass(frozen=True, slots=True, kw_only=True)
class InputAuthor(Message):
    """A user and the stored inputs of a stack that they were the last to set. See `manager.auth.authors`."""

    name: str = ""
    user_id: str = ""
    grant: Grant = field(default_factory=Grant)
    """The user's role for the stack at that time."""
    inputs: tuple[str, ...] = ()
    """Each input's kind and name: `variable NAME`, `env file PATH`, `registry login HOST`, `git secret NAME` or
    `git connection`. A variable that an operator has removed stays in the list."""


@dataclass(frozen=True, slots=True, kw_only=True)
class GitRedeploy(Message):
    """The outcome of deploying the running commit again, while a newer one is held back. See `GitSource`."""

    commit: str = ""
    revision: int = 0
    failure: str = ""
    refused_risks: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class GitSource(Message):
    """A stack's connection to a git repository. Its id is the stack's name. See `manager.releases.git`."""

    id: str
    meta: Meta = field(default_factory=Meta)
    settings: GitSettings = field(default_factory=GitSettings)
    author: str = ""
    author_id: str = ""
    """The id of the user who connected the stack to the repository, if registered. Every fetch and deploy runs with
    that user's permissions."""
    inputs: bytes = b""
    """The connection's `GitInputs`, encrypted. Empty in every API response."""
    webhook_key: bytes = b""
    """The key with which the git server signs webhooks, encrypted. Empty in every API response."""
    host_keys: str = ""
    """The SSH server's `known_hosts` lines, from the first connection."""
    paused: bool = False
    requested: bool = False
    """Whether a user has asked to deploy the commit that `ref` points to, even if that commit was already deployed."""
    attempt: str = ""
    """A one-time token for the deploy that is being prepared. The managers accept a deploy from git only if it carries
    this token."""
    preparing: str = ""
    """The commit whose deploy is being prepared."""
    commit: str = ""
    """The last commit that the managers tried to deploy, whether or not they succeeded."""
    revision: int = 0
    """The number of the stack revision that `commit` created; 0 if it could not be deployed."""
    failure: str = ""
    """Why `commit` could not be deployed."""
    warnings: tuple[str, ...] = ()
    """The warnings of the last deploy. A commit that cannot be deployed leaves them as they are."""
    trouble: str = ""
    """Why the last check of the repository failed, such as a network error. The next check tries again. Errors in a
    commit's own files go into `failure` instead."""
    broken: tuple[BrokenCommit, ...] = ()
    """The most recent commits that could not be deployed, oldest first. The stack's history lists them."""
    notes: tuple[str, ...] = ()
    """What the last deploy reported before its rollout: its Compose files, notices and relative binds."""
    cancellations: int = 0
    """Counts cancellations and requests to deploy. The leader stops a running fetch or build when this changes."""
    authors: tuple[InputAuthor, ...] = ()
    requested_by: str = ""
    """The user who asked for the requested deploy. The history names them in place of `author`."""
    preview_of: str = ""
    """For a branch's preview: the stack whose connection supplies the credentials, and requests each deploy."""
    keep_changes: bool = False
    """Whether the requested deploy keeps the changes that were made outside the files."""
    missed_lookups: int = 0
    """How many deploys of `commit` in a row could not look up a tag, and so may have kept an old image."""
    missed_lookup_at: float = 0.0
    has_new_variables: bool = False
    """Whether a user has changed the variables since the last deploy."""
    accepted_risks: tuple[str, ...] = ()
    """The risks that the requested deploy accepts. See `pyswarm.api.CreateRequest`."""
    refused_risks: tuple[str, ...] = ()
    """The names of the risks that hold `commit` back, if that is its `failure`."""
    phrases: tuple[StoredPhrase, ...] = ()
    """The references in its messages. See `pyswarm.status.stored_phrases`."""
    requested_commit: str = ""
    """The commit that the requested deploy is for, if the user has named one."""
    keeps_commit: bool = False
    """Whether the requested deploy is for the commit that the stack runs."""
    redeploy: GitRedeploy | None = None
    """Set if the last deploy was for the running commit, and that is not `commit`, whose outcome stays on record."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StackVariables(Message):
    """A stack's key, and its variables unless it has a git connection. Its id is the stack's name."""

    id: str
    meta: Meta = field(default_factory=Meta)
    values: bytes = b""
    """The `VariableValues`, encrypted."""
    authors: tuple[InputAuthor, ...] = ()
    age_key: bytes = b""
    """The private key for the stack's SOPS files, encrypted."""
    left: tuple[str, ...] | None = None
    """The variables that a removed stack of this name has left, and that nobody has chosen since. None in a record
    whose variables an earlier release wrote."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageWatch(Message):
    """What automatic deploys know about one service's tag. It has the same id as the service."""

    id: str
    meta: Meta = field(default_factory=Meta)
    rejected: tuple[str, ...] = ()
    """The pinned images that failed or were rolled back, oldest first. They are not tried again."""
    trouble: str = ""
    """Why the service does not get its tag's newest image."""
    skips_newest: bool = False
    """Whether the `trouble` is only that this image is rejected, which the deploy or rollback has reported."""
