"""Declares which texts of each kind of reason can reveal an object of another stack. Does no I/O.

An *own* text is about what its reader sees anyway: the object that has the reason, what its spec says, or her request.
A *shared* text can be about anything, so its author passes a `Phrase`. If it has no references all the same, as from an
earlier release, only roles for the whole cluster show it. All that is not declared here is shared."""

from collections.abc import Mapping

from pyswarm.objects import Argument, Reason
from pyswarm.status.codes import Code
from pyswarm.status.phrases import Phrase, phrase, restore

_GENERAL = """
    addresses answer challenge check command condition conflict content copy count countdown cut_off device
    disk due elapsed ending engine errors exit_code failures files final found_on guard home http_port key
    kind limit managers marker minutes mismatch mistake moment move_to next_version node nodes option others
    outage peer percent period platforms plugin port ports problem processes program provider public records
    registry requests returned seconds server servers share since size starting state time type until url user
    version wildcard zone
"""
GENERAL_ARGUMENTS = frozenset(_GENERAL.split())
"""With any code, these are numbers, fixed words, or facts about nodes and the cluster."""

OWN_ARGUMENTS: Mapping[str, str] = {
    Code.AGENT_ERROR: "detail step",
    Code.BACKUP_UNREADABLE: "detail",
    Code.BACKUP_UNVERIFIED: "detail",
    Code.BIND_SOURCE_MISSING: "detail source",
    Code.CA_RATE_LIMITED: "detail",
    Code.CA_REFUSED: "detail",
    Code.CA_UNREACHABLE: "detail",
    Code.CA_UNTRUSTED: "detail",
    Code.CANNOT_BE_CLOSED: "opening",
    Code.CERTIFICATE_UNUSABLE: "detail secret",
    Code.CHALLENGE_FAILED: "detail",
    Code.CHECK_FAILS: "host path",
    Code.COMMAND_NOT_EXECUTABLE: "detail",
    Code.COMMAND_NOT_FOUND: "detail",
    Code.CONSTRAINT_INVALID: "constraint detail label",
    Code.CONSTRAINT_UNMET: "constraint label",
    Code.DATA_LEFT_IN_VOLUME: "heir path service target target_label volume",
    Code.DATA_LEFT_ON_NODE: "path service source",
    Code.DATABASE_SHARED: "volume",
    Code.DATABASE_UNREADABLE: "directory path remedy",
    Code.DEPENDENCY_NOT_DEPLOYED: "service",
    Code.DEPENDENCY_UNMET: "service",
    Code.DISK_FULL: "detail",
    Code.DNS_ADDRESSES_HARMFUL: "detail",
    Code.DNS_BLOCKED: "host",
    Code.DNS_CHALLENGE_DELEGATED: "host",
    Code.DNS_CHALLENGE_HIDES_WILDCARD: "host",
    Code.DNS_COMMAND_FAILED: "detail",
    Code.DNS_FOREIGN_RECORDS: "host",
    Code.DNS_HIDES_WILDCARD: "host",
    Code.DNS_NAME_IN_USE: "host",
    Code.DNS_NOT_PROPAGATED: "host",
    Code.DNS_OTHER_CLUSTER: "host",
    Code.DNS_PROVIDER_FAILED: "detail",
    Code.DNS_PROVIDER_HARMFUL: "detail",
    Code.DNS_PROVIDER_UNTESTED: "detail",
    Code.DNS_UNKNOWN_SETTINGS: "host",
    Code.DOMAIN_BROKEN: "kept stack",
    Code.DOMAIN_NOT_RESOLVED: "host",
    Code.DOMAIN_RESOLVES_ELSEWHERE: "address host",
    Code.ERROR: "detail",
    Code.FINISHING: "task",
    Code.HEALTH_CHECK_NOT_FOUND: "output",
    Code.HELD: "container",
    Code.HOOK_FAILED: "detail",
    Code.IMAGE_UNAVAILABLE: "cause detail image",
    Code.IMAGE_UNRESOLVED: "cause detail image",
    Code.IN_PROGRESS: "step",
    Code.INHERITED_VOLUME_UNUSED: "path target volume",
    Code.JOB_WITHOUT_DEPENDENCY: "service",
    Code.MEMORY_KILLS: "replica",
    Code.MISSING_DOCKER_SOCKET: "label",
    Code.NAMESPACE_OWNER_ELSEWHERE: "service",
    Code.NETWORK_OWNER_STOPPED: "task",
    Code.NEW_SHARED_VOLUME: "service volume",
    Code.NO_HEALTHY_TASK: "service",
    Code.NODE_CANNOT_CLOSE: "opening",
    Code.NODE_EXHAUSTED: "detail",
    Code.NOT_RESTARTED: "task",
    Code.PATH_ELSEWHERE: "source",
    Code.PORTS_MISSED: "replica",
    Code.PRE_DEPLOY_FAILED: "service",
    Code.PROJECT_FILE_CONFLICT: "path source target",
    Code.PROTECTION_KEPT: "address kept subject",
    Code.PROXY_CERTIFICATE_INVALID: "host",
    Code.PROXY_PASSWORDS_INVALID: "detail secret",
    Code.PROXY_PORT_HELD: "holder",
    Code.PUBLISHED_PORTS_CLOSED: "replica",
    Code.REBOOT_AWAITS_PROGRAM: "detail",
    Code.REBOOT_OVERDUE: "detail",
    Code.REBOOT_REFUSED: "detail",
    Code.REGISTRY_DENIED: "detail image",
    Code.REPLICA_STARTED_EMPTY: "path replica volume",
    Code.REQUESTS_FAIL: "address dependency replicas",
    Code.SECOND_DATABASE_SERVER: "service volume",
    Code.SECOND_WRITER: "service volume",
    Code.SECRET_MISSING: "secret",
    Code.SERVICE_FAILED: "service",
    Code.STARTING_WITH_DATA: "service",
    Code.STOPPED: "message",
    Code.TASK_FAILED: "task",
    Code.TASK_STUCK: "task",
    Code.TUNNEL_FAILED: "error",
    Code.TUNNEL_UNVERIFIED: "detail",
    Code.UI_KEY_ON_WORKERS: "host",
    Code.UNHEALTHY: "output",
    Code.VOLUME_BUSY: "volume",
    Code.VOLUME_DATA_MISSING: "volume",
    Code.VOLUME_DIVERGED: "kept volume",
    Code.VOLUME_ELSEWHERE: "volume",
    Code.VOLUME_EXCLUSIVE: "volume",
    Code.VOLUME_FILE_HELD: "path",
    Code.VOLUME_STARTED_EMPTY: "kept volume",
    Code.VOLUME_WENT_BACK: "kept volume",
    Code.WAITING_FOR_DISK: "paths source volumes",
    Code.WAITING_FOR_NEW_DATA: "service",
    Code.SCRUB_FAILED: "service stack",
    Code.WAITING_FOR_PATH_NODE: "source",
    Code.WAITING_FOR_VOLUME_CHECK: "volume",
    Code.WAITING_FOR_VOLUME_COPY: "volume volume_alias",
    Code.WAITING_FOR_VOLUME_MOVE: "volume volume_alias",
    Code.WAITING_FOR_VOLUME_NODE: "backed_up backup_age logged_stack members uncopied volume volume_alias",
    Code.WAITING_FOR_VOLUME_REMOVAL: "volume",
    Code.WAITING_FOR_VOLUME_RESTORE: "volume volume_alias",
}

# Risks and lasting notes have no template, so one scope holds for their text and all their arguments.
_OWN = """
    data-unused database-version-mismatch volume-data-hidden traefik-guard-ignored sort-order-changes
    port-closed volume-starts-empty database-port-published other-files-read old-password-needed
    data-has-other-password replica-passed-over live-data-passed-over
    variables-inherited preview-gets-values copy-gets-values
    writes-lost data-replaced stack-closed files-older-than-database migration-without-checkpoint
    home-may-still-write replicas-end failover-ends backups-end backup-schedule-ends backup-hook-removed
    unknown-acceptance retention-shortened setting-ignored syntax-outdated project-renamed static-address-shared
    override-file-unused dotenv-overridden variables-unused variables-not-generated build-node-chosen
    build-platforms-ignored bind-content-left-out bind-separate-from-parent bind-separate-from-stacks
    bind-stays-behind bind-stops-first files-world-writable owners-postponed owners-too-many preview-renamed
    preview-without-labels preview-without-jobs preview-without-url anonymous-volume-kept
    anonymous-volume-emptied anonymous-volume-unshared node-path-ties-service node-path-stays-behind
    tmpfs-unshared volume-on-each-node volume-hooks-unused too-few-nodes-for-copies nodes-lack-socket
    nodes-lack-platform limit-ignored database-port-public firewall-bypassed traefik-middlewares-ignored
    traefik-routes-unserved traffic-unencrypted domain-port-chosen domain-from-cluster-ca
"""
OWN_WORDINGS = frozenset(_OWN.split())


def read_argument(code: str, argument: Argument) -> Phrase:
    name = argument.name
    is_own = name in GENERAL_ARGUMENTS or name in OWN_ARGUMENTS.get(code, "").split() or code in OWN_WORDINGS
    if is_own and not argument.parts:
        return phrase("{}", argument.value)
    return restore(argument.value, argument.parts)


def read_wording(reason: Reason) -> Phrase:
    """Return the text of a reason that has no template."""
    if reason.code in OWN_WORDINGS and not reason.parts:
        return phrase("{}", reason.text)
    return restore(reason.text, reason.parts)
