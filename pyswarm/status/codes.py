"""The codes that identify each kind of `Reason` (`pyswarm.objects.Reason`), the record of why an object is in its
state.

A code's value is its name in lower case. Codes are stored in the cluster's state and sent to other pyswarm versions, so
a code that has been released must keep its name and meaning. `pyswarm.status.wording` has the text and the arguments of
each code."""

from __future__ import annotations

from enum import StrEnum, auto


class Code(StrEnum):
    ERROR = auto()
    """Any error that has no code of its own."""

    # Why a node cannot take a task.
    NODE_NOT_READY = auto()
    NODE_DOWN = auto()
    NODE_DISCONNECTED = auto()
    NODE_GONE = auto()
    NODE_PAUSED = auto()
    NODE_DRAINED = auto()
    NODE_UNHEALTHY = auto()
    CONSTRAINT_INVALID = auto()
    CONSTRAINT_UNMET = auto()
    WRONG_PLATFORM = auto()
    MISSING_PLUGIN = auto()
    MISSING_WIREGUARD = auto()
    ENCRYPTION_UNSUPPORTED = auto()
    MISSING_DEVICE = auto()
    MISSING_DOCKER_SOCKET = auto()
    PROJECT_FILES_UNSUPPORTED = auto()
    VOLUME_ELSEWHERE = auto()
    VOLUME_BUSY = auto()
    PREVIOUS_TASK_STOPPING = auto()
    NAMESPACE_OWNER_ELSEWHERE = auto()
    INSUFFICIENT_CPU = auto()
    INSUFFICIENT_MEMORY = auto()
    INSUFFICIENT_RESOURCE = auto()
    MAX_REPLICAS = auto()
    HOST_PORT_IN_USE = auto()

    # What keeps nodes from encrypting their traffic.
    NODE_TOO_OLD_TO_ENCRYPT = auto()
    NODE_CANNOT_ENCRYPT = auto()
    ENCRYPTION_NOT_APPLIED = auto()
    TUNNEL_UNVERIFIED = auto()

    # Why a task has not started.
    NO_SUITABLE_NODE = auto()
    ALLOCATION_FAILED = auto()
    WAITING_FOR_PATH_NODE = auto()
    WAITING_FOR_VOLUME_NODE = auto()
    WAITING_FOR_VOLUME_MOVE = auto()
    WAITING_FOR_VOLUME_RESTORE = auto()
    WAITING_FOR_DEPENDENCIES = auto()
    DEPENDENCY_UNMET = auto()
    DEPENDENCY_NOT_DEPLOYED = auto()
    RESTART_DELAY = auto()
    IN_PROGRESS = auto()
    STOPPING = auto()
    WAITING_FOR_PREVIOUS_TASK = auto()
    PREVIOUS_TASK_FAILED = auto()
    PREFLIGHT = auto()
    KEEPS_COMPLETING = auto()

    # Why a task failed.
    PREFLIGHT_FAILED = auto()
    EXITED = auto()
    OOM_KILLED = auto()
    NODE_OUT_OF_MEMORY = auto()
    UNHEALTHY = auto()
    HOOK_FAILED = auto()
    NOT_LISTENING = auto()
    LISTENS_ON_OTHER_ADDRESS = auto()
    LISTENS_ON_OTHER_PORT = auto()
    NOT_SERVING_TLS = auto()
    EXITED_BEFORE_SERVING = auto()
    IMAGE_UNAVAILABLE = auto()
    REGISTRY_DENIED = auto()
    COMMAND_NOT_FOUND = auto()
    COMMAND_NOT_EXECUTABLE = auto()
    BIND_SOURCE_MISSING = auto()
    PROJECT_FILE_CONFLICT = auto()
    PORT_IN_USE = auto()
    DISK_FULL = auto()
    NETWORK_OWNER_STOPPED = auto()
    CONTAINER_LOST = auto()
    NODE_EXHAUSTED = auto()
    AGENT_ERROR = auto()
    NODE_REMOVED = auto()
    NODE_DOWN_TOO_LONG = auto()
    STOPPED = auto()
    EVICTED = auto()

    # Why a service or job has failed.
    NOT_RESTARTED = auto()
    LAST_RUN_FAILED = auto()
    RUN_TIMED_OUT = auto()
    RUN_BLOCKED = auto()
    RUN_TOO_LATE = auto()
    RUN_WITHOUT_NODE = auto()
    RUNS_SKIPPED = auto()

    # Why a stack's revision has failed.
    SERVICE_FAILED = auto()
    NOT_CONVERGED = auto()
    PRE_DEPLOY_FAILED = auto()
    PRE_DEPLOY_CANCELLED = auto()
    RELEASE_CANCELLED = auto()

    # The state of an update, and its causes.
    UPDATING = auto()
    UPDATE_COMPLETED = auto()
    UPDATE_PAUSED = auto()
    UPDATE_ROLLED_BACK = auto()
    ROLLBACK_REQUESTED = auto()
    ROLLING_BACK = auto()
    ROLLBACK_COMPLETED = auto()
    ROLLBACK_PAUSED = auto()
    TASK_FAILED = auto()
    TASK_STUCK = auto()
    NO_PROGRESS = auto()
    NO_CAPACITY = auto()
    STOP_FIRST = auto()
    VOLUME_EXCLUSIVE = auto()
    CANARY = auto()
    CANARY_FAILED = auto()
    CANARY_NO_REQUESTS = auto()
    CANARY_NO_OLD_TASKS = auto()

    # Volumes.
    COPIES_MISSING = auto()
    COPY_FAILED = auto()
    FAILOVER_BLOCKED = auto()
    BACKUP_FAILED = auto()
    PRUNE_FAILED = auto()
    PROTECTION_LATE = auto()
    VOLUME_UNPROTECTED = auto()
    MOVE_FAILED = auto()
    MOVE_NODE_REMOVED = auto()
    MOVE_NODE_UNREACHABLE = auto()
    RESTORE_CANCELLED = auto()

    # Why a path through the tunnel is down or relayed.
    TUNNEL_NO_WIREGUARD = auto()
    TUNNEL_PORT_IN_USE = auto()
    TUNNEL_FAILED = auto()
    TUNNEL_NO_ROUTE = auto()
    TUNNEL_NO_HANDSHAKE = auto()
    TUNNEL_NO_PUBLIC_ADDRESS = auto()
    TUNNEL_BEHIND_NAT = auto()
    TUNNEL_NO_RELAY = auto()
    TUNNEL_LARGE_PACKETS_LOST = auto()

    # Why a node's proxy does not serve the cluster's domains.
    PROXY_NOT_INSTALLED = auto()
    PROXY_PORT_HELD = auto()
    PROXY_FAILED = auto()
    PROXY_NEEDS_UPGRADE = auto()
    PROXY_PASSWORDS_INVALID = auto()
    PROXY_CERTIFICATE_INVALID = auto()

    # Why a domain is not ready.
    PROXY_PENDING = auto()
    PROXY_PROBLEM = auto()
    ADDRESS_TAKEN = auto()
    DOMAIN_MOVING = auto()
    OVERLAY_BLOCKED = auto()
    TASK_PORT_REFUSED = auto()
    TASK_PORT_SILENT = auto()
    UI_UNREACHABLE = auto()
    OPTION_NEEDS_UPGRADE = auto()
    UI_NEEDS_UPGRADE = auto()
    NO_HEALTHY_TASK = auto()
    CERTIFICATE_PENDING = auto()
    CERTIFICATE_EXPIRING = auto()
    CERTIFICATE_EXPIRED = auto()
    RENEWAL_FAILED = auto()

    # Why an attempt to get a certificate failed.
    CERTIFICATE_UNUSABLE = auto()
    SECRET_MISSING = auto()
    CA_UNREACHABLE = auto()
    CA_UNTRUSTED = auto()
    CA_NEEDS_BINDING = auto()
    CA_RATE_LIMITED = auto()
    CA_REFUSED = auto()
    CHALLENGE_NOT_SERVED = auto()
    CHALLENGE_FAILED = auto()
    DOMAIN_NOT_RESOLVED = auto()
    DOMAIN_RESOLVES_ELSEWHERE = auto()
    WILDCARD_NEEDS_DNS = auto()
    DNS_COMMAND_FAILED = auto()

    # Why a node is not ready.
    JOINING = auto()
    HEARTBEAT_FAILURE = auto()
    SHUTTING_DOWN = auto()
    SHUT_DOWN = auto()
    LEFT_CLUSTER = auto()
    MANAGER_UNREACHABLE = auto()
