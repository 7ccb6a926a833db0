"""Lists the features that older nodes and managers lack, and tells whether a peer has one. Does no I/O.

A peer either reports a feature, in its node's description or in a response:

    if supports(node, Feature.PORT_RANGES): ...

or shows that it lacks one by refusing the request:

    except Feature.PORT_FORWARD.refusal: ...
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Generic, TypeVar

from pyswarm.errors import Invalid, PyswarmError, UnknownRequest
from pyswarm.protocol import release_numbers

if TYPE_CHECKING:
    from pyswarm.api import DeployResponse, SessionMessage
    from pyswarm.objects import Node, Service

Report = TypeVar("Report")


@dataclass(frozen=True, slots=True)
class Introduced:
    release: str
    """The first release that has the feature."""
    without: str
    """What happens with a peer that lacks it."""

    def is_in(self, version: str) -> bool:
        """Return whether a version has the feature. Only minor releases add features."""
        return release_numbers(version)[:2] >= release_numbers(self.release)[:2]


@dataclass(frozen=True, slots=True)
class Reported(Introduced, Generic[Report]):
    """A feature that shows in a node's record or in a response."""

    shows_in: Callable[[Report], bool]


@dataclass(frozen=True, slots=True)
class Refused(Introduced):
    """A feature whose absence shows only when it is requested."""

    refusal: type[PyswarmError]
    """The error from an older peer: UnknownRequest for a manager's method, Invalid for a node command or argument."""


def supports(report: Report | None, feature: Reported[Report]) -> bool:
    """Return whether a node, or the sender of a response, has the feature. A missing node has none."""
    return report is not None and feature.shows_in(report)


def manager_without(nodes: Iterable[Node], feature: Reported[Node]) -> Node | None:
    """Return a manager that lacks the feature, if there is one."""
    return next((node for node in nodes if node.role == "manager" and not supports(node, feature)), None)


def _by_version(release: str, without: str) -> Reported[Node]:
    """A node that has not described itself yet counts as having the feature, so that joining blocks no deploy."""

    def shows_in(node: Node) -> bool:
        version = node.description.engine_version
        return not release_numbers(version) or feature.is_in(version)

    feature = Reported(release, without, shows_in)
    return feature


def _agent_0_3(without: str) -> Reported[Node]:
    """Since 0.3.0, every agent names its volumes' file system. A node without a description lacks the feature."""
    return Reported("0.3.0", without, lambda node: bool(node.description.volume_filesystem))


def _agent_0_4(without: str) -> Reported[Node]:
    """Since 0.4.0, every agent sets `project_files`. A node without a description lacks the feature."""
    return Reported("0.4.0", without, lambda node: node.description.project_files)


class Feature:
    """The table of features, by release."""

    BACKUP_SERIES = _agent_0_3("backups are not pruned, and a restore takes each volume's latest")
    BLOCK_TRANSFER = _agent_0_3("a changed file of a volume is sent whole")
    BUILD_MIRRORS = Refused("0.3.0", "the whole build context is sent as an archive", Invalid)
    DESCRIPTION_UPDATES: Reported[SessionMessage] = Reported(
        "0.3.0",
        "the agent opens a new session to send its description",
        lambda first: first.takes_descriptions,
    )
    DIRECT_IMAGE_TRANSFER = _agent_0_3("the leader relays the image")
    DOMAINS = _by_version("0.3.0", "the node runs no proxy; with such a manager, domains are refused")
    KEPT_REPLICAS = _agent_0_3("a replica of replaced data is overwritten")
    PORT_RANGES = _agent_0_3("the ingress table has one entry per port")
    PREFLIGHT: Reported[Node] = Reported(
        "0.3.0", "a task is stopped without checking its replacement", lambda node: node.description.preflight
    )
    RELEASE_OPTIONS: Reported[DeployResponse] = Reported(
        "0.3.0",
        "--atomic, pre_deploy and secret placeholders are refused",
        lambda answer: answer.keeps_revisions,
    )
    REVISIONS = Refused("0.3.0", "a deploy is not compared with earlier ones", UnknownRequest)
    VOLUME_GROUPS = _agent_0_3("volumes are frozen and settled one at a time")

    BIND_PROBES = _agent_0_4("a deploy does not check that bind sources exist on the node")
    KEEP_SECRETS: Reported[DeployResponse] = Reported(
        "0.4.0", "a rollback with --keep-secrets is refused", lambda dry_run: dry_run.restored is not None
    )
    PATH_REPORTS = Refused("0.4.0", "no tunnels are shown", UnknownRequest)
    PEER_TABLE = _agent_0_4("the node's paths stay plain; such a manager and encryption exclude each other")
    PORT_FORWARD = Refused("0.4.0", "port-forward is refused", Invalid)
    PROJECT_FILES = _agent_0_4("the node gets no task that mounts a project's files")
    PROXY_OPTIONS = _by_version("0.4.0", "a domain that uses the newer options gets a warning")
    RELEASE_IMAGES = _agent_0_4("the images that deploys built are neither tracked nor collected")
    RELEASE_LOGS = Refused("0.4.0", "only the last lines of a pre_deploy command are kept", UnknownRequest)
    STORED_VARIABLES = Refused("0.4.0", "a stack has no stored variables", UnknownRequest)
    UI_DOMAIN = _by_version(
        "0.4.0", "the proxy does not serve the web UI; with such a manager, it is refused"
    )

    INHERITED_VOLUMES = _by_version(
        "0.5.0", "its tasks' anonymous volumes go to the trash, and it gets no task that inherits one"
    )
    BACKUP_SETUP = Refused("0.5.0", "`backup --to` is refused", UnknownRequest)
    CLUSTER_BACKUPS = _by_version("0.5.0", "`backup --to` is refused")
    IMAGE_BACKUPS = _by_version("0.5.0", "another node backs up its images, or their backup fails")
    PREFETCH_MOUNTS = _by_version("0.5.0", "a prefetched image is mounted only when its task is prepared")
    RENAMED_RESTORES = _by_version("0.5.0", "a restore from another volume's backups is refused")
    DNS_RECORDS = _by_version("0.5.0", "with such a manager, `domain dns` is refused")
    DNS_STATUS = Refused("0.5.0", "a drain or `leave` does not wait for DNS", UnknownRequest)
    HELD_REPLICAS = Refused("0.5.0", "`docker stop` of a Compose-style replica is refused", Invalid)

    MANUAL_SCALING: Reported[Service] = Reported(
        "0.6.0",
        "an autoscaled service ignores a new count, and `service scale` fails",
        lambda scaled: scaled.spec.mode.replicas == scaled.replicas,
    )
    GENERATED_VALUES = Refused("0.6.0", "a deploy that needs a generated value is refused", UnknownRequest)
    PAUSED_SCHEDULES = _by_version("0.6.0", "with such a manager, `service pause` is refused")
    SHARED_VOLUMES = _by_version("0.6.0", "`volumes_from` does not share the anonymous volumes on the node")
    STACK_KEYS = _by_version("0.6.0", "with such a manager, `stack key` creates no key")
    DATA_KEYS = Refused("0.6.0", "only the user's own key decrypts SOPS files", UnknownRequest)
    VOLUME_COPY = _by_version("0.6.0", "`volume copy` is refused, and a volume that gets a name starts empty")
    WILDCARD_PATHS = _by_version(
        "0.6.0", "a new path with `*` is refused; while one exists, it runs no proxy"
    )
    PREVIEWS = _by_version(
        "0.6.0", "with such a manager, previews are refused; such a node keeps a removed preview's data"
    )
    PREVIEW_METHODS = Refused("0.6.0", "no previews are listed, and `--preview` is refused", UnknownRequest)
    SIGN_IN = _by_version(
        "0.6.0",
        "its proxy admits nobody to a domain with `sign_in`; with such a manager, `user sso` is refused",
    )
    LAYER_PREFETCH = _by_version("0.6.0", "the node gets an image's layers only after its build")
    REPLACED_BINDS = Refused("0.6.0", "a deploy does not warn about a replaced bind source", Invalid)

    GENERATIONS = _by_version(
        "0.7.0",
        "the node creates a volume that it has lost, and its disk is not compared with restored state",
    )
    DATA_CHECKS = Refused(
        "0.7.0", "a restore or a new password does not name what data depends on", UnknownRequest
    )
    SINGLE_COMPOSE_STARTS = Refused("0.7.0", "`compose start` replaces all replicas if one exited", Invalid)
    COMPRESSION = _by_version("0.7.0", "contexts, layers and volumes travel uncompressed")
    SUPPLIED_BASES = _by_version("0.7.0", "a preview's build gets none of the node's images as a base")

    IMAGE_COMPRESSION_FIELD = _by_version(
        "0.8.0", "it is asked to compress an image by an entry among the digests"
    )
    REQUESTED_BACKUPS = _by_version(
        "0.8.0", "a requested backup prunes nothing, but later counts as scheduled"
    )
    ATTACH_WITH_RESTARTS = _by_version("0.8.0", "a container with a restart policy waits for no client")
    DURABLE_VOLUME_REMOVAL = _by_version("0.8.0", "a node that misses a `volume rm` keeps the data")
    PRE_START = _by_version(
        "0.8.0", "a node gets no task with `pre_start`; with such a manager, it is refused"
    )
    VOLUME_READERS = _by_version("0.8.0", "a node on which a task reads a volume gets no replica of it")
    DRAIN_CHECKS = Refused("0.8.0", "a drain waits neither for routes nor for images", UnknownRequest)
    REBOOTS = _by_version("0.8.0", "`node reboot` is refused for the node, and with such a manager for all")
    IMAGE_ALIASES = Refused("0.8.0", "a preview's images are checked only as they are written", Invalid)
    RISK_CHECKS = Refused("0.8.0", "risky changes are neither refused nor announced", UnknownRequest)
    BUILD_BATCHES = _by_version("0.8.0", "with `--no-cache`, each service runs the common steps itself")

    PLAIN_PATH_PROBES = _by_version(
        "0.9.0", "its plain paths are not monitored; with such a leader, none are"
    )
    DATABASE_DUMPS = _by_version(
        "0.9.0", "its databases are not dumped; with such a manager, `dump` is refused"
    )
    REFILLS = _by_version(
        "0.9.0", "`database upgrade` is refused for the node, and with such a manager for all"
    )
    SKIPPED_STEPS: Reported[DeployResponse] = Reported(
        "0.9.0",
        "a rollback with --skip-step is refused",
        lambda dry_run: dry_run.stack_revision is not None and bool(dry_run.stack_revision.steps),
    )
    SECRET_DIGESTS = _by_version("0.9.0", "a secret's file can stay in a node's copy of a build context")
    OWN_BASES = _by_version(
        "0.9.0", "an operator's build finds only the bases that its own sandbox has built"
    )
    KEPT_LOGS = _by_version("0.9.0", "a task's log is deleted with the task's record")
    DRAIN_OUTCOMES = _by_version(
        "0.9.0",
        "with such a manager, no outcome is stored, and `--wait` judges a drain from the task history",
    )
    ROUTE_CHECKS = _by_version("0.9.0", "failed requests count neither against its tasks nor their updates")
