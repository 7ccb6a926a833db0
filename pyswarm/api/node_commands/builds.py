"""Node commands that build images."""

from collections.abc import Mapping, Sequence
from dataclasses import field
from typing import TypedDict

from pyswarm.api.node_commands.request import Identified, NodeRequest
from pyswarm.plumbing.message import dataclass


class BuildSecret(TypedDict, total=False):
    """A secret for `RUN --mount=type=secret,id=...`, given as its value or as a file on the node."""

    id: str
    source: str
    value: str


def build_secret(id: str, data: bytes) -> BuildSecret:
    """Build a secret from bytes. Bytes that are not valid UTF-8 are sent as lone surrogates."""
    return BuildSecret(id=id, value=data.decode(errors="surrogateescape"))


class Built(Identified):
    digests: dict[str, str]
    """The built image's digest for each requested name, as `name:tag`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BuildImage(NodeRequest[Built]):
    """Build an image. The fields cover everything in Compose's `build`."""

    verb = "image.build"
    exact = True
    context: str
    """A directory on the node, the URL of a git repository or archive, or "-" if a tar archive follows."""
    dockerfile: str = ""
    """Path relative to the context; "" means Dockerfile (or Containerfile)."""
    dockerfile_inline: str = ""
    tags: tuple[str, ...] = ()
    args: Mapping[str, str] = field(default_factory=dict[str, str])
    target: str = ""
    cache_from: tuple[str, ...] = ()
    cache_to: tuple[str, ...] = ()
    labels: Mapping[str, str] = field(default_factory=dict[str, str])
    network: str = ""
    """The network of the build steps, as `BuildNetwork.parse` reads it."""
    extra_hosts: tuple[str, ...] = ()
    """Additional /etc/hosts entries, each as `name:address` or `name=address`."""
    secrets: tuple[BuildSecret, ...] = ()
    ssh: tuple[str, ...] = ()
    """SSH agent sockets or keys for `RUN --mount=type=ssh`, each as `default` or `id=path`."""
    additional_contexts: Mapping[str, str] = field(default_factory=dict[str, str])
    platforms: tuple[str, ...] = ()
    no_cache: bool = False
    pull: bool = False
    shm_size: int = 0
    ulimits: tuple[str, ...] = ()
    """The ulimits of the build steps, each as `name=soft:hard`."""
    privileged: bool = False
    auths: Mapping[str, str] = field(default_factory=dict[str, str])
    """Logins for the registries of base images."""
    limits: Mapping[str, str | Sequence[str]] = field(default_factory=dict[str, str | Sequence[str]])
    """Resource limits of the build steps' containers, by names such as `memory` and `cpu-shares`."""
    mark_errors: bool = False
    """Mark the build steps' standard error output as `BuildEvent.is_error`."""
    mirror: str = ""
    """The name of a cached copy of the build context on the node. If this is set and `context` is "-", the client does
    not send a tar archive. Instead it updates the cached copy, with the protocol in
    `pyswarm.images.context_listing`."""
    pinned_images: Mapping[str, str] = field(default_factory=dict[str, str])
    """The ids of the images that the same deploy has built, by name. The build uses them even if the names have moved
    to other images."""
    for_deploy: bool = False
    """Whether the image is removed once no release needs it."""
    stack: str = ""
    """If the build is part of an automatic deploy from a git repository: the stack that is being deployed. The leader
    has such a build run in a sandbox (see `BuildInSandbox`), unless the user connected the stack to the repository with
    `--privileged`."""
    batch: str = ""
    """A random id for the builds of one command, which share their common steps even with `no_cache`."""
    secret_digests: tuple[str, ...] = ()
    """The SHA-256 of the files that must not stay in `mirror` after the build, besides those of `secrets`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BuildSubject(NodeRequest[Identified]):
    """The arguments of a `BuildImage` command that the leader reads before it forwards the command to a node. The other
    arguments are validated by the node that runs the build."""

    verb = BuildImage.verb
    tags: tuple[str, ...] = ()
    stack: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class BuildInSandbox(BuildImage):
    """Build an image in a sandbox that has no access to the node.

    The leader sends this command to the node instead of `BuildImage` in two cases: the build is part of a deploy from
    git, or the requesting user is not an administrator.
    """

    verb = "image.build_in_sandbox"
    owner: str
    """The name of the sandbox, which also selects its build cache. It is the user's id or, for a deploy from git, an id
    derived from the stack."""
    supplied_bases: bool = False
    """Whether the build may use the node's images that no deploy has built as base images."""
    own_stacks: tuple[str, ...] = ()
    """The build may use the node's images that are named after these stacks as base images."""
    nested_stacks: tuple[str, ...] = ()
    """The other stacks whose names begin like those images, as `shop-admin` does beside `shop`."""
