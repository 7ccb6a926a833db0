"""Names the kind of a workload, and lists the lifecycle rules of each kind. Does no I/O.

Every workload is stored as a service with tasks, but users expect the rules of the command that created it. The
managers, the agent and the Engine API ask `RULE.holds(task)` instead of testing for the labels that mark a kind."""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum

from pyswarm.identity.one_off import ONE_OFF_LABEL
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Service, Task
from pyswarm.objects.anonymous_volumes import DISCARD_LABEL, HAND_OVER_LABEL
from pyswarm.specs import PROJECT_LABEL, ServiceSpec

DEFAULTS_LABEL = "pyswarm.defaults"
"""Marks the services of a Compose-style stack."""


class Workload(Enum):
    SWARM_SERVICE = "Swarm service"
    """From `service create`, or from a stack that `stack deploy -c FILE STACK` created."""
    STACK_SERVICE = "Service of a Compose-style stack"
    """From a stack that `stack deploy FILE` created."""
    COMPOSE_CONTAINER = "`compose up` container"
    """Also from `compose run`."""
    RUN_CONTAINER = "`run` container"
    """From `pyswarm run`, or from a Docker client through the Engine API."""
    ONE_OFF = "One-off command"
    """From `stack run` or `pre_deploy`."""


SWARM, STACK, COMPOSE, RUN, ONE_OFF = Workload


@dataclass(frozen=True, slots=True)
class Rule:
    """A statement about a workload's lifecycle, and the kinds for which it is true."""

    statement: str
    kinds: frozenset[Workload]

    def holds(self, subject: ServiceSpec | Task) -> bool:
        return workload_of(subject) in self.kinds


def _rule(statement: str, *kinds: Workload) -> Rule:
    return Rule(statement, frozenset(kinds))


FOLLOWS_AVAILABILITY = _rule("Draining or pausing its node affects it", SWARM, STACK, COMPOSE, ONE_OFF)

KEEPS_WRITABLE_LAYER = _rule("Its id and the files outside its volumes survive a restart", COMPOSE, RUN)

KEEPS_ANONYMOUS_VOLUMES = _rule("Its anonymous volumes survive a restart and an update", STACK, COMPOSE, RUN)

KEEPS_CHANGED_FILES = _rule("Its edits to a bind-mounted configuration file move with it", STACK)

STAYS_WITH_NODE_PATHS = _rule(
    "With one replica, any writable bind of an absolute path keeps it on its node", STACK
)

WAITS_FOR_SHARED_TMPFS = _rule("It waits for the node where other services use its tmpfs volume", STACK)

KEEPS_HOSTNAME = _rule("Its default host name survives a restart, an update and a move", STACK, RUN)

DEPENDS_ON_HEALTH = _rule(
    "It gets traffic only while healthy, and is stopped when it turns unhealthy", SWARM, STACK, ONE_OFF
)

PROVES_IT_SERVES = _rule(
    "A replacement must listen where its predecessor did, and answer the requests that it answered",
    SWARM,
    STACK,
)

AWAITS_PUBLISHED_PORT = _rule("Without a health check, its first start waits for a published port", STACK)

HAS_FIRST_START_GRACE = _rule(
    "Its first start may fail health checks until the progress deadline", SWARM, STACK
)

FINISHES_START_WITH_DATA = _rule(
    "If it holds data, no health check or deadline stops it before it has been healthy", STACK
)

OUTLIVES_FAILED_CHECKS = _rule(
    "No health check stops it if it runs to completion, or if nothing would replace it", STACK, COMPOSE, RUN
)

OUTLIVES_SLOW_CHECKS = _rule(
    "With one replica that holds data, checks that only time out neither stop it nor take its traffic", STACK
)

FAILS_DEPLOY_WITHOUT_CHECK = _rule("A health check whose program is missing fails its deploy", STACK)

REACHABLE_WHILE_STARTING = _rule("While no task is healthy, its DNS name reaches the starting ones", STACK)

OWNS_SERVICE_NAME = _rule(
    "With one replica, it can listen on its service's name, and connects from that name's address", STACK
)

RESOLVES_TO_CONTAINERS = _rule(
    "Its service's name resolves to the containers' addresses, whatever the `endpoint_mode`", COMPOSE
)

STOPS_WITH_NETWORK_OWNER = _rule(
    "It is stopped when the container whose network it shares exits", SWARM, STACK, COMPOSE, ONE_OFF
)

RESTARTS_ONLY_IF_PROVEN = _rule(
    "Without `restart` or `deploy`, it is restarted after an error only if it has worked before", STACK
)

RETURNS_AFTER_EVICTION = _rule(
    'With `restart: "no"`, it starts again after a drain, a move or a failover', STACK
)

CHANGES_IN_PLACE = _rule("Its networks and resource limits change without a restart", RUN)

CAN_BE_RENAMED = _rule("It can be renamed", RUN)

EXPANDS_TEMPLATES = _rule("Templates in its settings are expanded", SWARM, STACK, COMPOSE, ONE_OFF)

REPORTS_CRASHES = _rule("A notification reports that it keeps crashing or has no node", SWARM, STACK, COMPOSE)

SECRETS_KEEP_OWNERS = _rule(
    "A secret or config is executable if its file is, and keeps an owner that you gave to the file", STACK
)
HAS_COMPOSE_NAMES = _rule(
    "`container_name` and `PROJECT-SERVICE-N` name it in DNS and on the Docker socket", STACK, COMPOSE
)

HAS_DOCKER_ID = _rule("It has a 64-digit container id, and finds it in its mount table", STACK, COMPOSE)

STAYS_STOPPED = _rule("After `docker stop`, it stays stopped until `docker start`", STACK, COMPOSE, RUN)

ANSWERS_TO_EARLIER_IDS = _rule("Its old container id still works after a restart", STACK, COMPOSE, RUN)

STOPS_AFTER_DEPENDENTS = _rule("`stack rm` stops it after the services that depend on it", STACK)

KEEPS_ENDED_LOGS = _rule("Its logs outlast the task history", SWARM, STACK)

KEEPS_OFF_FOREIGN_DATA = _rule(
    "It does not begin to write to another stack's data unasked", SWARM, STACK, COMPOSE
)

VOLUMES_FOLLOW_IMAGE = _rule(
    "In a stack, a volume that holds only its image's files gets those of each new image", SWARM, STACK
)

HAS_REVISIONS = _rule("Its stack's history records its changes", SWARM, STACK)


def keeps_anonymous_volumes(subject: ServiceSpec | Task) -> bool:
    """Return whether the cluster passes a replica's written anonymous volumes on to its next task.

    Each run of a job starts afresh. `compose up` and `run` name these volumes themselves, as their node is fixed."""
    if isinstance(subject, Task):
        container, job = subject.spec.container, subject.job_iteration is not None
    else:
        container, job = subject.task.container, subject.mode.kind not in ("replicated", "global")
    by_cluster = KEEPS_ANONYMOUS_VOLUMES.holds(subject) and workload_of(subject) not in (COMPOSE, RUN)
    return by_cluster and not job and DISCARD_LABEL not in container.labels


def successor_of(task: Task) -> tuple[str, str] | None:
    """Return the service and the replica that inherit the anonymous volumes to which a task writes, if any."""
    if workload_of(task) is ONE_OFF and HAND_OVER_LABEL in task.spec.container.labels:
        return task.service_labels[ONE_OFF_LABEL], "1"
    return (task.service_name, str(task.slot or task.node_id)) if keeps_anonymous_volumes(task) else None


def is_project_service(spec: ServiceSpec) -> bool:
    """Return whether `compose up` or `migrate` deployed the service as part of a Compose project.

    Only they set the project label on a service. A stack may have it on its containers."""
    return PROJECT_LABEL in spec.labels and workload_of(spec) is COMPOSE


def keeps_replica_containers(spec: ServiceSpec) -> bool:
    """Return whether the service's tasks get a `replica_container`. Each run of a scheduled job starts afresh."""
    return KEEPS_WRITABLE_LAYER.holds(spec) and is_project_service(spec) and spec.mode.kind == "replicated"


def workload_of(subject: ServiceSpec | Task) -> Workload:
    """Return the kind of a service, or of the service that a task was created from."""
    if isinstance(subject, Task):
        return _workload(bool(subject.layer), subject.service_labels, subject.spec.container.labels)
    return _workload(bool(subject.standalone), subject.labels, subject.task.container.labels)


def _workload(standalone: bool, labels: Mapping[str, str], container_labels: Mapping[str, str]) -> Workload:
    if standalone:
        return RUN
    if ONE_OFF_LABEL in labels:
        return ONE_OFF
    if DEFAULTS_LABEL in labels:
        return STACK
    return COMPOSE if PROJECT_LABEL in container_labels else SWARM


def describe_container(service: Service) -> Task:
    """Return the task that stands for a standalone container in node commands, whether or not it runs."""
    id, spec = service.id, service.spec
    return Task(
        id=id, layer=id, service_id=id, service_name=spec.name, service_labels=spec.labels, spec=spec.task
    )


def recorded_stack(spec: ServiceSpec) -> str:
    """Return the stack whose revisions record this service. Returns "" for services outside stacks, for one-off jobs,
    and for the containers of `compose up`."""
    return stack_of(spec) if HAS_REVISIONS.holds(spec) else ""
