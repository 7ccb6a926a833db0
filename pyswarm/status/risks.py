"""Creates and identifies risks: the reasons that a user should know before a change. Does no I/O.

The leader's table finds them (`manager.changes.risks.table`), except the one about a deploy's files, which only the
loader can know (`deployer.earlier_selection`)."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Collection, Iterable
from enum import StrEnum

from pyswarm.objects import Argument, Reason
from pyswarm.status.codes import Code


class RiskCode(StrEnum):
    """The risks that are worded where they are found. Those in the sets below have a `Code`."""

    DATA_DISCARDED = "data-discarded"
    FOREIGN_VOLUME_WRITTEN = "foreign-volume-written"
    DATABASE_VERSION_MISMATCH = "database-version-mismatch"
    DATABASE_PORT_PUBLISHED = "database-port-published"
    OTHER_FILES_READ = "other-files-read"
    OLD_PASSWORD_NEEDED = "old-password-needed"
    DATA_HAS_OTHER_PASSWORD = "data-has-other-password"
    DATA_LACKS_MIGRATION = "data-lacks-migration"
    RUN_STOPPED_BY_MOVE = "run-stopped-by-move"
    REPLICA_PASSED_OVER = "replica-passed-over"
    LIVE_DATA_PASSED_OVER = "live-data-passed-over"
    HOME_MAY_STILL_WRITE = "home-may-still-write"
    OTHER_DATA_RESTORED = "other-data-restored"
    MEMBER_NOT_RESTORED = "member-not-restored"
    GROUP_SPLIT = "group-split"
    LAST_NODE_DRAINED = "last-node-drained"
    DEPENDENCY_STRANDED = "dependency-stranded"
    SERVICE_STRANDED = "service-stranded"
    TARGET_DISK_FULL = "target-disk-full"
    QUORUM_NEEDS_NODE = "quorum-needs-node"
    NODE_HAS_IMAGES = "node-has-images"
    NODE_HAS_DATA = "node-has-data"
    RUN_MAY_OVERLAP = "run-may-overlap"
    RUN_STOPPED_BY_REBOOT = "run-stopped-by-reboot"
    REBOOT_REPEATED = "reboot-repeated"
    REBOOT_PAUSES_SERVICES = "reboot-pauses-services"
    REPLICAS_END = "replicas-end"
    FAILOVER_ENDS = "failover-ends"
    BACKUPS_END = "backups-end"
    BACKUP_SCHEDULE_ENDS = "backup-schedule-ends"
    BACKUP_HOOK_REMOVED = "backup-hook-removed"
    RETENTION_SHORTENED = "retention-shortened"
    SIGN_INS_END = "sign-ins-end"
    PROVIDER_CALLBACK_CHANGES = "provider-callback-changes"
    CREDENTIALS_END = "credentials-end"
    GIT_DEPLOYS_END = "git-deploys-end"
    GIT_DEPLOYS_CONTINUE = "git-deploys-continue"
    SECRETS_KNOWN = "secrets-known"
    FROM_OLDER_LEADER = "from-older-leader"
    """A warning that release 0.7.0 sends only as text."""


ADDED_WRITERS = frozenset({Code.SECOND_WRITER, Code.NEW_SHARED_VOLUME})
OPENINGS = frozenset({Code.DOMAIN_OPENED, Code.GUARD_LOWERED, Code.GUARD_BYPASSED})
LEFT_DATA = frozenset({Code.DATA_LEFT_IN_VOLUME, Code.DATA_LEFT_ON_NODE, Code.DATA_LEFT_IN_TRASH})
NEVER_AUTOMATIC = frozenset(
    {RiskCode.DATA_DISCARDED, RiskCode.FOREIGN_VOLUME_WRITTEN, RiskCode.DATABASE_VERSION_MISMATCH}
)
"""A deploy that no user has asked for is refused if it has one of these."""


def new_risk(code: RiskCode, text: str, /, **subject: str) -> Reason:
    """Create a risk. A user who accepts it accepts its code for this `subject`, and for no other."""
    arguments = tuple(Argument(name=name, value=value) for name, value in sorted(subject.items()))
    return Reason(code=code.value, arguments=arguments, text=text)


def risk_id(risk: Reason) -> str:
    """Return the name by which a request accepts the risk. It does not depend on the wording."""
    identity = [risk.code, *([argument.name, argument.value] for argument in risk.arguments)]
    return hashlib.sha256(json.dumps(identity).encode()).hexdigest()[:16]


def select_questions(risks: Iterable[Reason], accepted: Collection[str] = ()) -> list[Reason]:
    """Return the risks that still need the user's consent. A new shared volume needs none, since it has no data."""
    return [risk for risk in risks if risk.code != Code.NEW_SHARED_VOLUME and risk_id(risk) not in accepted]
