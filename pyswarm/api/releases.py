"""Messages of the Control service about a stack's revisions: their content, their history and rollbacks."""

from __future__ import annotations

from dataclasses import field
from typing import Literal

from pyswarm.objects import Config, RevisionTrigger, Secret, StackRevision
from pyswarm.specs import NetworkSpec, ServiceSpec, StrMap, VolumeSpec
from pyswarm.transport.message import Message, dataclass

KEPT_SECRET = b"pyswarm-kept-secret:"
"""Followed by a secret's id, this stands in for the secret's value in a revision's files. A deploy that gives it as the
value of that secret keeps the stored value."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SourceFile(Message):
    """A file that was read to deploy a stack."""

    name: str
    """Its path below `StackSources.root`."""
    kind: Literal["file", "config", "secret", "unused"] = "file"
    """`config` and `secret` files are the data of that object. An `unused` file belongs to a secret or config that the
    deploy did not create, such as a build secret, and its data is not kept."""
    data: bytes = b""
    source: str = ""
    """For a config or secret: its name in a request, and the id of its version in a revision."""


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
    """The names of the files that were given with `--env-file`."""
    profiles: tuple[str, ...] = ()
    variables: StrMap = field(default_factory=dict[str, str])
    """The shell variables that the Compose files use, with their values at the time of the deploy."""
    files: tuple[SourceFile, ...] = ()
    secret_variables: StrMap = field(default_factory=dict[str, str])
    """The variables that are only the value of a secret, each with that secret as in `SourceFile.source`. Clients get
    them among `variables`, with placeholders."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Release(Message):
    """A deploy's metadata for the stack's history, and its options for failure handling."""

    trigger: RevisionTrigger = "deploy"
    commit: str = ""
    """The git commit that the files came from; it ends in `-dirty` if they had uncommitted changes."""
    message: str = ""
    """One line for the history, such as the commit's subject."""
    sources: StackSources | None = None
    atomic: bool = False
    """Roll the whole stack back if the revision fails."""
    timeout: float = 0.0
    """Seconds after which the revision has failed if it has not converged; 0 waits for as long as it makes progress."""
    git_attempt: str = ""
    """For a deploy that the managers started from a repository: `GitSource.attempt`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RevisionContent(Message):
    """A stack's services, networks, volumes, secrets and configs in one revision, each sorted by name."""

    services: tuple[ServiceSpec, ...] = ()
    """The services, with pinned images, networks by name, and secrets and configs by id."""
    networks: tuple[NetworkSpec, ...] = ()
    volumes: tuple[VolumeSpec, ...] = ()
    secrets: tuple[Secret, ...] = ()
    """The versions that the services use, without their data."""
    configs: tuple[Config, ...] = ()
    """The versions that the services use. Their data is not stored here, but is filled in for clients."""
    sources: StackSources | None = None
    """None if the stack was not deployed from files, or if the caller may not see them."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RevisionsRequest(Message):
    stack: str
    """The stack's name, or "" for the newest revision of every stack."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RevisionsResponse(Message):
    revisions: tuple[StackRevision, ...] = ()
    """The revisions, oldest first, without their content."""


@dataclass(frozen=True, slots=True, kw_only=True)
class GetRevisionRequest(Message):
    stack: str
    number: int = 0
    """0 requests the current state, which includes changes that made no revision, such as scaling."""
    secrets: bool = False
    """Include the values of secret files. Only administrators may ask for them."""


@dataclass(frozen=True, slots=True, kw_only=True)
class GetRevisionResponse(Message):
    revision: StackRevision | None = None
    """None for the current state."""
    content: RevisionContent = field(default_factory=RevisionContent)


@dataclass(frozen=True, slots=True, kw_only=True)
class RollbackStackRequest(Message):
    stack: str
    number: int = 0
    """The revision to restore; 0 is the last one that worked before the current one."""
    dry_run: bool = False
