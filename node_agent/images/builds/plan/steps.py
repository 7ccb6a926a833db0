"""The plan of a build: its stages and their steps, with all variables expanded and all defaults filled in."""

import hashlib
import json
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, fields
from typing import Any, Literal

URL = re.compile(r"https?://")
PROXY_VARIABLES = ("http_proxy", "https_proxy", "ftp_proxy", "no_proxy", "all_proxy")
SCRIPT_DIRECTORY = "/dev/pipes"
"""The directory in which a step finds its `Run.script`."""
ImageConfig = Mapping[str, Any]  # Any: JSON, whose unknown keys a built image inherits
"""The `config` object of an image's configuration, with `Env`, `Cmd` and so on."""
_NOT_IN_KEY = {"in_key": False}


# ---------------------------------------------------------------------------------- origins of files


@dataclass(frozen=True, slots=True)
class FromStage:
    number: int


@dataclass(frozen=True, slots=True)
class FromImage:
    name: str
    """The name in the Dockerfile. An additional context of that name may stand for another image."""
    platform: str


@dataclass(frozen=True, slots=True)
class FromContext:
    name: str | None = None
    """The name of an additional context that is not an image, or None for the main context."""


@dataclass(frozen=True, slots=True)
class Scratch:
    """An empty file system."""


Origin = FromStage | FromImage | FromContext | Scratch


@dataclass(frozen=True, slots=True)
class InlineFile:
    """A here-document. Its name is a valid file name, and its text is encoded with `surrogateescape`."""

    name: str
    text: str


# ---------------------------------------------------------------------------------- mounts, with absolute paths


@dataclass(frozen=True, slots=True, kw_only=True)
class BindMount:
    target: str
    origin: Origin = field(default=FromContext(), metadata=_NOT_IN_KEY)
    source: str = "/"
    read_only: bool = True
    """If False, the step may write, and its writes are discarded."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CacheMount:
    """A directory that outlives the step. There is one for each id, owner, mode and initial content."""

    target: str
    id: str = field(metadata=_NOT_IN_KEY)
    sharing: Literal["shared", "private", "locked"] = field(default="shared", metadata=_NOT_IN_KEY)
    origin: Origin | None = field(default=None, metadata=_NOT_IN_KEY)
    """A new cache starts with the directory `source` of this origin."""
    source: str = "/"
    read_only: bool = False
    uid: int = 0
    gid: int = 0
    mode: int = 0o755


@dataclass(frozen=True, slots=True, kw_only=True)
class TmpfsMount:
    target: str
    size: int | None = None
    read_only: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class SecretMount:
    """A secret as the file `target`, as the variable `env`, or as both."""

    id: str
    target: str | None
    env: str | None = None
    required: bool = False
    uid: int = 0
    gid: int = 0
    mode: int = 0o400


@dataclass(frozen=True, slots=True, kw_only=True)
class SshMount:
    """An SSH agent's socket. `Run.env` already has SSH_AUTH_SOCK."""

    target: str
    id: str = "default"
    required: bool = False
    uid: int = 0
    gid: int = 0
    mode: int = 0o600


Mount = BindMount | CacheMount | TmpfsMount | SecretMount | SshMount


# ---------------------------------------------------------------------------------- operations


@dataclass(frozen=True, slots=True, kw_only=True)
class Run:
    argv: tuple[str, ...]
    platform: str
    env: Mapping[str, str] = field(default_factory=dict[str, str])
    """The variables of ENV and ARG."""
    proxy_env: Mapping[str, str] = field(default_factory=dict[str, str], metadata=_NOT_IN_KEY)
    """Build arguments such as HTTP_PROXY, which need no ARG. No name is also in `env`."""
    user: str = ""
    cwd: str = "/"
    mounts: tuple[Mount, ...] = ()
    network: Literal["default", "none", "host"] = "default"
    """The flag of RUN as written, because it is part of the cache key. `RunOptions.network_of` resolves it."""
    script: InlineFile | None = None
    """A file to mount in SCRIPT_DIRECTORY with mode 755. `argv` executes it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Copy:
    """A COPY or ADD. It copies `sources` in order, and then `inline_files`."""

    origin: Origin = field(default=FromContext(), metadata=_NOT_IN_KEY)
    sources: tuple[str, ...] = ()
    """Paths and patterns in the origin, not normalized. For ADD, those that match `URL` are downloaded."""
    inline_files: tuple[InlineFile, ...] = ()
    destination: str
    """An absolute, normalized path. It ends in a slash if the Dockerfile names it as a directory."""
    chown: str | None = None
    chmod: int | str | None = None
    """Permission bits, or a symbolic mode for `apply_mode`."""
    parents: bool = False
    exclude: tuple[str, ...] = ()
    checksum: str | None = None
    unpack_files: bool = False
    unpack_downloads: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class MakeDirectory:
    """Creates a WORKDIR and its missing parents, with mode 755."""

    path: str
    chown: str | None = None


Operation = Run | Copy | MakeDirectory


# ---------------------------------------------------------------------------------- the plan


@dataclass(frozen=True, slots=True, kw_only=True)
class Step:
    line: int
    """The line in the Dockerfile. An ONBUILD trigger has that of the FROM that set it off."""
    text: str
    """The instruction as written, on one line."""
    history: str
    """The `created_by` of the step's entry in the image's history."""
    operation: Operation | None = None
    """None if the step changes no files."""

    @property
    def origins(self) -> Sequence[Origin]:
        """The origins of the files that the step copies or mounts."""
        match self.operation:
            case Copy(origin=origin):
                return [origin]
            case Run(mounts=mounts):
                with_files = [mount for mount in mounts if isinstance(mount, BindMount | CacheMount)]
                return [mount.origin for mount in with_files if mount.origin is not None]
            case _:
                return []


@dataclass(frozen=True, slots=True, kw_only=True)
class Stage:
    number: int
    """The position among all stages of the Dockerfile, from 0."""
    name: str | None
    line: int
    text: str
    """The FROM instruction as written."""
    base: Origin
    platform: str
    steps: tuple[Step, ...]
    config: ImageConfig
    """The configuration after the last step, including all that is inherited."""
    author: str | None = None
    """The last MAINTAINER of this stage or of a stage that it is based on."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Plan:
    stages: Mapping[int, Stage]
    """The stages that the target needs, by ascending number. A stage needs only earlier ones."""
    platform: str
    """The platform that the build is for."""
    warnings: tuple[str, ...] = ()

    @property
    def target(self) -> Stage:
        return self.stages[max(self.stages)]

    @property
    def shipped_stages(self) -> Sequence[Stage]:
        """The target, and then the stages that it is based on."""
        stages = [self.target]
        while isinstance(base := stages[-1].base, FromStage):
            stages.append(self.stages[base.number])
        return stages


def step_key(parent: str, operation: Operation, inputs: Sequence[str] = ()) -> str:
    """Return the cache key of an operation on the file system whose identity is `parent`.

    `inputs` are the digests of the files that it reads, in order. Their origins are not part of the key, so two
    Dockerfiles share a step however they name and number their stages.
    """
    text = json.dumps([parent, operation, list(inputs)], default=_key_fields, sort_keys=True)
    return hashlib.sha256(text.encode()).hexdigest()


def _key_fields(part: Operation | Mount | InlineFile) -> Mapping[str, object]:
    names = [member.name for member in fields(part) if member.metadata.get("in_key", True)]
    return {type(part).__name__: {name: getattr(part, name) for name in names}}
