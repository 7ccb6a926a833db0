"""Names the risks of a change, and says for each whether it refuses the change or only warns. Does no I/O.

The leader's table finds them (`manager.risks`)."""

import hashlib
import json
import re
from collections.abc import Collection, Iterable, Mapping
from enum import Enum, StrEnum, auto

from pyswarm.api import ALL_RISKS
from pyswarm.errors import Unconfirmed
from pyswarm.next_steps import steps_of
from pyswarm.objects import Reason
from pyswarm.status.codes import Code
from pyswarm.status.phrases import Phrase, from_parts, join, phrase, refer
from pyswarm.status.reasons import quote, worded_reason
from pyswarm.status.wording import text_before_change


class RiskCode(StrEnum):
    """The risks that are worded where they are found. Those in the sets below have a `Code`."""

    DATABASE_LEFT_BEHIND = "database-left-behind"
    DATA_UNUSED = "data-unused"
    FOREIGN_VOLUME_WRITTEN = "foreign-volume-written"
    DATABASE_VERSION_MISMATCH = "database-version-mismatch"
    VOLUME_DATA_HIDDEN = "volume-data-hidden"
    TRAEFIK_GUARD_IGNORED = "traefik-guard-ignored"
    SORT_ORDER_CHANGES = "sort-order-changes"
    PORT_CLOSED = "port-closed"
    VOLUME_STARTS_EMPTY = "volume-starts-empty"
    DATABASE_PORT_PUBLISHED = "database-port-published"
    OTHER_FILES_READ = "other-files-read"
    VARIABLES_INHERITED = "variables-inherited"
    PREVIEW_GETS_VALUES = "preview-gets-values"
    COPY_GETS_VALUES = "copy-gets-values"
    OLD_PASSWORD_NEEDED = "old-password-needed"
    DATA_HAS_OTHER_PASSWORD = "data-has-other-password"
    RUN_STOPPED_BY_MOVE = "run-stopped-by-move"
    REPLICA_PASSED_OVER = "replica-passed-over"
    LIVE_DATA_PASSED_OVER = "live-data-passed-over"
    HOME_MAY_STILL_WRITE = "home-may-still-write"
    OTHER_DATA_RESTORED = "other-data-restored"
    MEMBER_NOT_RESTORED = "member-not-restored"
    GROUP_SPLIT = "group-split"
    WRITES_LOST = "writes-lost"
    MIGRATION_WITHOUT_CHECKPOINT = "migration-without-checkpoint"
    DATA_REPLACED = "data-replaced"
    STACK_CLOSED = "stack-closed"
    FILES_OLDER_THAN_DATABASE = "files-older-than-database"
    LAST_NODE_DRAINED = "last-node-drained"
    DEPENDENCY_STRANDED = "dependency-stranded"
    SERVICE_STRANDED = "service-stranded"
    TARGET_DISK_FULL = "target-disk-full"
    QUORUM_NEEDS_NODE = "quorum-needs-node"
    LAST_IMAGE_COPY = "last-image-copy"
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
    LAST_ADMIN_LEAVES = "last-admin-leaves"
    UNKNOWN_ACCEPTANCE = "unknown-acceptance"


ADDED_WRITERS = frozenset({Code.SECOND_WRITER, Code.NEW_SHARED_VOLUME, Code.SECOND_DATABASE_SERVER})
OPENINGS = frozenset({Code.DOMAIN_OPENED, Code.GUARD_LOWERED, Code.GUARD_EDITED, Code.GUARD_BYPASSED})
LEFT_DATA = frozenset({Code.DATA_LEFT_IN_VOLUME, Code.DATA_LEFT_ON_NODE, RiskCode.DATA_UNUSED})
LOWERED_PROTECTION = frozenset(
    {
        Code.GUARD_EDITED,
        RiskCode.BACKUPS_END,
        RiskCode.BACKUP_SCHEDULE_ENDS,
        RiskCode.BACKUP_HOOK_REMOVED,
        RiskCode.REPLICAS_END,
        RiskCode.FAILOVER_ENDS,
    }
)
"""These only warn an operator, who can turn the protection on again. They refuse a deployer."""


class Verdict(Enum):
    REFUSE = auto()
    """The change is not made until its request accepts the risk. Only for the five harms that head `VERDICTS`."""
    WARN = auto()
    """For any other risk, such as data that merely stays behind or becomes a restore point."""


VERDICTS: Mapping[str, Verdict] = {
    # A service would run on empty or older data.
    RiskCode.DATABASE_LEFT_BEHIND: Verdict.REFUSE,
    Code.DATA_LEFT_IN_VOLUME: Verdict.REFUSE,
    Code.DATA_LEFT_ON_NODE: Verdict.REFUSE,
    RiskCode.VOLUME_DATA_HIDDEN: Verdict.REFUSE,
    RiskCode.REPLICA_PASSED_OVER: Verdict.REFUSE,
    RiskCode.LIVE_DATA_PASSED_OVER: Verdict.REFUSE,
    RiskCode.VOLUME_STARTS_EMPTY: Verdict.REFUSE,
    # Data would get two writers.
    Code.SECOND_DATABASE_SERVER: Verdict.REFUSE,
    RiskCode.FOREIGN_VOLUME_WRITTEN: Verdict.REFUSE,
    RiskCode.HOME_MAY_STILL_WRITE: Verdict.REFUSE,
    RiskCode.RUN_MAY_OVERLAP: Verdict.REFUSE,
    # A healthy service would go down, or run on data that no longer matches other data.
    RiskCode.PORT_CLOSED: Verdict.REFUSE,
    RiskCode.DATABASE_VERSION_MISMATCH: Verdict.REFUSE,
    RiskCode.SORT_ORDER_CHANGES: Verdict.REFUSE,
    RiskCode.OLD_PASSWORD_NEEDED: Verdict.REFUSE,
    RiskCode.OTHER_DATA_RESTORED: Verdict.REFUSE,
    RiskCode.MEMBER_NOT_RESTORED: Verdict.REFUSE,
    RiskCode.GROUP_SPLIT: Verdict.REFUSE,
    RiskCode.FILES_OLDER_THAN_DATABASE: Verdict.REFUSE,
    # The loss could not be undone.
    RiskCode.LAST_ADMIN_LEAVES: Verdict.REFUSE,
    RiskCode.WRITES_LOST: Verdict.REFUSE,
    RiskCode.MIGRATION_WITHOUT_CHECKPOINT: Verdict.REFUSE,
    RiskCode.NODE_HAS_DATA: Verdict.REFUSE,
    RiskCode.NODE_HAS_IMAGES: Verdict.REFUSE,
    RiskCode.LAST_IMAGE_COPY: Verdict.REFUSE,
    RiskCode.RETENTION_SHORTENED: Verdict.REFUSE,
    # Something private would open, or another configuration would go live.
    Code.DOMAIN_OPENED: Verdict.REFUSE,
    Code.GUARD_LOWERED: Verdict.REFUSE,
    Code.GUARD_BYPASSED: Verdict.REFUSE,
    RiskCode.TRAEFIK_GUARD_IGNORED: Verdict.REFUSE,
    RiskCode.DATABASE_PORT_PUBLISHED: Verdict.REFUSE,
    RiskCode.OTHER_FILES_READ: Verdict.REFUSE,
    RiskCode.VARIABLES_INHERITED: Verdict.REFUSE,
    RiskCode.PREVIEW_GETS_VALUES: Verdict.REFUSE,
    RiskCode.COPY_GETS_VALUES: Verdict.REFUSE,
    # Sharing uploads is normal, and data that no service misses stays where it is.
    Code.SECOND_WRITER: Verdict.WARN,
    Code.NEW_SHARED_VOLUME: Verdict.WARN,
    RiskCode.DATA_UNUSED: Verdict.WARN,
    # A protection can be turned on again.
    Code.PROTECTION_KEPT: Verdict.WARN,
    Code.GUARD_EDITED: Verdict.WARN,
    RiskCode.BACKUPS_END: Verdict.WARN,
    RiskCode.BACKUP_SCHEDULE_ENDS: Verdict.WARN,
    RiskCode.BACKUP_HOOK_REMOVED: Verdict.WARN,
    RiskCode.REPLICAS_END: Verdict.WARN,
    RiskCode.FAILOVER_ENDS: Verdict.WARN,
    # A restore was requested, and keeps the data that it replaces.
    RiskCode.DATA_REPLACED: Verdict.WARN,
    RiskCode.DATA_HAS_OTHER_PASSWORD: Verdict.WARN,
    # Work pauses or fails, and the data stays.
    RiskCode.STACK_CLOSED: Verdict.WARN,
    RiskCode.LAST_NODE_DRAINED: Verdict.WARN,
    RiskCode.SERVICE_STRANDED: Verdict.WARN,
    RiskCode.DEPENDENCY_STRANDED: Verdict.WARN,
    RiskCode.QUORUM_NEEDS_NODE: Verdict.WARN,
    RiskCode.REBOOT_PAUSES_SERVICES: Verdict.WARN,
    RiskCode.REBOOT_REPEATED: Verdict.WARN,
    RiskCode.TARGET_DISK_FULL: Verdict.WARN,
    RiskCode.RUN_STOPPED_BY_MOVE: Verdict.WARN,
    RiskCode.RUN_STOPPED_BY_REBOOT: Verdict.WARN,
    # Access only narrows, and nothing may delay a revocation.
    RiskCode.SIGN_INS_END: Verdict.WARN,
    RiskCode.PROVIDER_CALLBACK_CHANGES: Verdict.WARN,
    RiskCode.CREDENTIALS_END: Verdict.WARN,
    RiskCode.GIT_DEPLOYS_END: Verdict.WARN,
    RiskCode.GIT_DEPLOYS_CONTINUE: Verdict.WARN,
    RiskCode.SECRETS_KNOWN: Verdict.WARN,
    # A script must go on when a release drops a risk that it accepts.
    RiskCode.UNKNOWN_ACCEPTANCE: Verdict.WARN,
}
"""By the risk's code. A risk that is missing here refuses."""


def risk_name(code: str) -> str:
    """Return the name by which a user accepts the risks with this code."""
    return code.replace("_", "-")


RISK_NAMES = frozenset(map(risk_name, (*VERDICTS, *RiskCode)))
FORMER_NAMES = frozenset({"data-discarded", "data-left-in-trash", "protection-lost"})
"""A leader that still runs 0.10.0 refuses for these, so clients pass them on."""
_RISK_ID = re.compile("[0-9a-f]{16}")
_MAX_SHOWN_NAME = 80


def is_acceptance(value: str) -> bool:
    """Return whether a value in a request's `accepted_risks` can accept a risk."""
    return value in RISK_NAMES | FORMER_NAMES or value == ALL_RISKS or bool(_RISK_ID.fullmatch(value))


def describe_unknown_name(name: str) -> str:
    """Return the warning for an acceptance that is mistyped, or whose risk a later release has dropped."""
    return f"no risk is called {name[:_MAX_SHOWN_NAME]!r}, so this name accepts nothing"


def new_risk(code: RiskCode, text: str, /, **subject: str) -> Reason:
    """Create a risk. A user who accepts it accepts its code for this `subject`, and for no other."""
    return worded_reason(code.value, text, subject)


def find_unknown_acceptances(accepted: Iterable[str]) -> list[Reason]:
    """Return a warning for each of a request's first few `accepted_risks` that accept nothing."""
    unknown = [value[:_MAX_SHOWN_NAME] for value in accepted if not is_acceptance(value)]
    return [
        new_risk(RiskCode.UNKNOWN_ACCEPTANCE, describe_unknown_name(name), name=name) for name in unknown[:10]
    ]


def risk_id(risk: Reason) -> str:
    """Return the id by which a request accepts exactly this risk. It does not depend on the wording."""
    identity = [risk.code, *([argument.name, argument.value] for argument in risk.arguments)]
    return hashlib.sha256(json.dumps(identity).encode()).hexdigest()[:16]


def is_refusing(risk: Reason) -> bool:
    return VERDICTS.get(risk.code) is not Verdict.WARN


def name_refusing(risks: Iterable[Reason]) -> tuple[str, ...]:
    """Return the names of the risks that need an acceptance."""
    return tuple(sorted({risk_name(risk.code) for risk in risks if is_refusing(risk)}))


def select_questions(risks: Iterable[Reason], accepted: Collection[str] = ()) -> list[Reason]:
    """Return the risks to ask a user about. A new shared volume needs no question, since it has no data."""
    return [risk for risk in risks if risk.code != Code.NEW_SHARED_VOLUME and not is_accepted(risk, accepted)]


def require_accepted(risks: Iterable[Reason], accepted: Collection[str]) -> None:
    """Raise Unconfirmed unless every refusing risk is accepted."""
    if refused := [risk for risk in risks if is_refusing(risk) and not is_accepted(risk, accepted)]:
        cause = "these risks" if len(refused) > 1 else "this risk"
        described = [
            (risk_name(risk.code), phrase("{}{}", describe_risk(risk), _describe_safe_way(risk)))
            for risk in refused
        ]
        lines = (phrase("{}: {}", name, text) for name, text in described)
        message = join("\n", (f"nothing was changed, because of {cause}:", *lines))
        raise Unconfirmed(message, name_refusing(refused), described)


def describe_risk(risk: Reason) -> Phrase:
    """Return the text for a refusal or a question, whose advice works before the change."""
    quoted, text = quote(risk), text_before_change(risk)
    if text == risk.text:
        return from_parts(quoted.parts, steps_of(text))
    return refer(text, (reference for part in quoted.parts for reference in part.references))


def _describe_safe_way(risk: Reason) -> str:
    """Return what to do instead, for the risks whose text is also shown after the change, and so cannot say that."""
    if risk.code in (RiskCode.NODE_HAS_DATA, RiskCode.NODE_HAS_IMAGES):
        return ". To keep it, bring the node back, and move it from there first"
    return ""


def is_accepted(risk: Reason, accepted: Collection[str]) -> bool:
    return ALL_RISKS in accepted or risk_name(risk.code) in accepted or risk_id(risk) in accepted
