"""Node commands for images and registries."""

from collections.abc import Sequence
from typing import Literal, NotRequired, TypedDict

from pyswarm.api.node_commands.request import Identified, NodeRequest, Nothing, Pruned, Struct
from pyswarm.plumbing.message import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class ListImages(NodeRequest[Sequence[Struct]]):
    """List images. Returns the Engine API's ImageSummary objects."""

    verb = "image.ls"
    all: bool = False
    """Include the hidden images that count as build cache."""
    users: bool = True
    """Count each image's containers, which takes longer."""


@dataclass(frozen=True, slots=True, kw_only=True)
class InspectImage(NodeRequest[Struct]):
    verb = "image.inspect"
    name: str


class Pulled(TypedDict):
    id: str
    digest: str
    newer: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class PullImage(NodeRequest[Pulled]):
    verb = "image.pull"
    reference: str
    auth: str = ""
    """Registry credentials, encoded as in Docker's X-Registry-Auth header. The `auth` field of the other commands has
    the same form."""
    platform: str = ""
    bars: bool = False
    """Report progress with byte counts."""


class Pushed(TypedDict):
    digest: str
    size: int


@dataclass(frozen=True, slots=True, kw_only=True)
class PushImage(NodeRequest[Pushed]):
    verb = "image.push"
    reference: str
    auth: str = ""
    bars: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class TagImage(NodeRequest[Nothing]):
    verb = "image.tag"
    source: str
    target: str


@dataclass(frozen=True, slots=True, kw_only=True)
class RemoveImages(NodeRequest[list[dict[str, str]]]):
    """Remove images. As in the Engine API, the result has an `Untagged` entry for each removed name and a `Deleted`
    entry for each deleted image."""

    verb = "image.rm"
    references: tuple[str, ...]
    force: bool = False
    keep_parents: bool = False
    keep_needed: bool = False
    """Refuse to delete an image that was not pulled, if the leader has last listed it as needed. The agent sets this
    for itself while no manager can check the removal."""


class ImageHold(TypedDict):
    """Images that a prune keeps for one cause. A node answers with those that it has, and with the bytes that neither
    its containers nor an earlier hold need."""

    cause: Literal["service", "history", "backup", "restore_point", "base", "unknown"]
    stack: str
    images: list[str]
    size: NotRequired[int]


class PrunedImages(Pruned):
    kept: NotRequired[list[ImageHold]]


@dataclass(frozen=True, slots=True, kw_only=True)
class PruneImages(NodeRequest[PrunedImages]):
    verb = "image.prune"
    all: bool = False
    before: float | None = None
    """Prune only images created before this Unix time."""
    labels: tuple[str, ...] = ()
    without: tuple[str, ...] = ()
    keep: tuple[str, ...] = ()
    """References of images to keep. For 0.10.0's nodes, the leader also adds those of `holds`."""
    holds: tuple[ImageHold, ...] | None = None
    steps: str = ""
    """If not "", prune only the build cache. The value "old" prunes cache that is older than an hour, and "all"
    prunes all of it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageHistory(NodeRequest[Sequence[Struct]]):
    """Return an image's history as the Engine API's HistoryResponseItem objects."""

    verb = "image.history"
    name: str


class Located(TypedDict):
    present: list[str]
    local: list[str]
    """The present images that did not come from a registry."""
    pulled: list[str]
    """The present images that the node has pulled from their registry."""
    by_users: list[str]
    """The pinned names of all images that users have built, loaded or tagged."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LocateImages(NodeRequest[Located]):
    """Report which of these images of revisions the node has."""

    verb = "image.locate"
    references: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class IdentifyImages(NodeRequest[dict[str, list[str]]]):
    """Return all stored names and digests of the image that each reference or id leads to on the node, if any."""

    verb = "image.identify"
    references: tuple[str, ...] = ()


class Collected(TypedDict):
    remaining: int
    """The number of obsolete images that cannot be removed yet."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CollectImages(NodeRequest[Collected]):
    """Remove the images that deploys built, except those in `keep`."""

    verb = "image.collect"
    keep: tuple[str, ...] = ()
    expendable: tuple[str, ...] = ()
    """The images in `keep` that only old revisions need. The node may remove them when it runs out of space."""
    defer: bool = False
    """Remove images only once space is needed."""
    purged: tuple[str, ...] = ()
    """The images that are not kept as a build cache."""


class Resolved(TypedDict):
    pinned: str
    """The image reference with its digest: `name:tag@sha256:...`."""
    digest: str
    created: float
    platforms: NotRequired[list[str]]
    """The platforms (`os/architecture`) that can run the image; empty if unknown."""
    warning: NotRequired[str]
    outage: NotRequired[bool]
    """Whether `warning` is due to an unavailable registry."""
    is_gone: NotRequired[bool]
    """Whether `warning` is due to a registry that lacks the tag. Sent since 0.10.0."""
    built: NotRequired[bool]
    members: NotRequired[dict[str, str]]
    """For a multi-platform image: each member's architecture, by its digest."""
    from_deploy: NotRequired[bool]
    """Whether the tag names a deploy's build, which no user has built, loaded or tagged."""
    rate_limit: NotRequired[str]
    """The error, if the registry has resolved the tag, but has refused the manifest because of its rate limit."""
    env: NotRequired[list[str]]
    """For `TaskSpec.image_env`, if the node has the image or `reads_env` was set."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ResolveImage(NodeRequest[Resolved]):
    verb = "image.resolve"
    reference: str
    auth: str = ""
    built: bool = False
    """Resolve the image only if it was built in the cluster. The result's `created` is then its build time."""
    local: bool = False
    """Accept any image that has this name on the node, as if it were a build."""
    reads_env: bool = False
    """Fetch the image's variables even from its registry, which may count that as a pull."""
    loaded: bool = False
    """With `built`, also accept a digest that was loaded from an archive. Agents before 0.10.0 ignore this."""


@dataclass(frozen=True, slots=True, kw_only=True)
class EnsureImage(NodeRequest[Identified]):
    """Make the image available on the node in the same way as before a task starts, fetching it from another node or
    from its registry."""

    verb = "image.ensure"
    reference: str
    policy: str = ""
    auth: str = ""
    mount: bool = False
    """Also mount the image, because a task will need it soon."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PrefetchLayers(NodeRequest[Nothing]):
    """Fetch the layers that a running build has finished. They are kept for an hour, or until their image arrives."""

    verb = "image.prefetch"
    image: str
    """The id of the image that has them, as `sha256:...`."""
    source: str
    """The id of the node that runs the build."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DescribeImage(NodeRequest[Struct]):
    """Describe an image in its registry. Returns the Engine API's DistributionInspect."""

    verb = "image.describe"
    reference: str
    auth: str = ""
    needs_registry: bool = False
    """Fail unless the registry has the image, even if the node has it. The result then has only the digest."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ListTags(NodeRequest[list[str]]):
    """List a repository's tags in its registry."""

    verb = "image.tags"
    repository: str
    auth: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class CheckLogin(NodeRequest[Nothing]):
    verb = "image.login"
    server: str
    username: str = ""
    password: str = ""
    identity_token: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class SearchImages(NodeRequest[Sequence[Struct]]):
    """Search a registry. Returns the Engine API's search results."""

    verb = "image.search"
    term: str
    limit: int = 25
    auth: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class CopyImage(NodeRequest[Nothing]):
    """Stream the files of a stored image to the caller, in chunks that each carry the name of their file."""

    verb = "image.save"
    reference: str
    have: tuple[str, ...] = ()
    """Digests of uncompressed layers to leave out."""
    compress: bool = False
    """Whether the receiver can unpack compressed chunks."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SendImage(NodeRequest[Nothing]):
    """Send an image directly to another node, and reply with one progress line when the transfer starts. If that node
    cannot be reached, stream the image to the caller instead, in chunks that each carry the name of their file."""

    verb = "image.send"
    reference: str
    have: tuple[str, ...] = ()
    """Digests of uncompressed layers to leave out."""
    to: str = ""
    """The id of the receiving node. That node listens on the address and port in the field `at`, and accepts a
    connection that presents the value of the field `token`."""
    at: str = ""
    token: str = ""
    arriving: bool = False
    """Whether the sending node has only just received the image itself, and may still be unpacking it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SaveImages(NodeRequest[Nothing]):
    """Stream the images as one Docker archive."""

    verb = "image.archive"
    references: tuple[str, ...] = ()


class Loaded(TypedDict):
    loaded: list[str]


@dataclass(frozen=True, slots=True, kw_only=True)
class LoadImages(NodeRequest[Loaded]):
    """Load the images in the Docker archive that follows. Returns their names."""

    verb = "image.load"
    platforms: tuple[str, ...] = ()
    """Load only images for one of these platforms, such as `linux/arm64`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ImportImage(NodeRequest[Identified]):
    """Create an image from a root file system."""

    verb = "image.import"
    source: str
    """The URL of its tar archive, or "-" if the archive follows."""
    name: str = ""
    message: str = ""
    changes: tuple[str, ...] = ()
    """Dockerfile instructions to apply."""
    platform: str = ""
    """A platform such as `linux/arm/v7`; defaults to the node's own."""
