"""Refuses what a deployer's release must not do: accept a risk, delete for good or lower a protection. Does no I/O."""

from collections.abc import Collection, Iterable, Iterator

from manager.core.state import Changed, View
from pyswarm.errors import PermissionDenied
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Reason, Secret, Service, Volume
from pyswarm.objects.anonymous_volumes import DISCARD_LABEL
from pyswarm.rules.secrets.values import lacks_values
from pyswarm.rules.volumes.backup_rules import backup_settings
from pyswarm.specs import COPY_EVERY, ServiceSpec
from pyswarm.status.phrases import phrase
from pyswarm.status.risks import LOWERED_PROTECTION, describe_risk, is_accepted, is_refusing, risk_name


def check_risks(user: str, risks: Iterable[Reason], accepted: Collection[str]) -> None:
    """Raise PermissionDenied if the request accepts a risk that would refuse it, or if it ends a protection."""
    for risk in risks:
        if risk.code in LOWERED_PROTECTION or (is_refusing(risk) and is_accepted(risk, accepted)):
            raise _refusal(user, phrase("take the risk {} ({})", risk_name(risk.code), describe_risk(risk)))


def check_change(user: str, view: View, changed: Changed) -> None:
    """Raise PermissionDenied for the harms that no risk reports. A preview has nothing that lasts."""
    if not view.stack(stack_of(changed.obj)).preview and (harm := next(_find_harms(view, changed), None)):
        raise _refusal(user, harm)


def _find_harms(view: View, changed: Changed) -> Iterator[str]:
    match changed.before, changed.after:
        case Volume() | Secret() as deleted, None:
            yield f"delete {deleted.spec.name}"
        case Volume() as before, Volume() as after:
            yield from (
                f"{harm} of volume {after.spec.name}" for harm in _compare_volumes(view, before, after)
            )
        case Service(spec=old), Service(spec=new) if old != new:
            yield from (f"{harm} of service {new.name}" for harm in _compare_services(old, new))
        case _:
            pass


def _compare_volumes(view: View, before: Volume, after: Volume) -> Iterator[str]:
    old, new = before.spec, after.spec
    if old.copies > 1 and (new.copies < old.copies or (new.every or COPY_EVERY) > (old.every or COPY_EVERY)):
        yield "reduce the replicas"
    old_backup, new_backup = (backup_settings(volume, view.settings) for volume in (before, after))
    if (
        old_backup
        and new_backup
        and (new_backup.to != old_backup.to or new_backup.every > old_backup.every > 0)
    ):
        yield "move or delay the backups"
    if after.replacement and not before.replacement:
        yield "replace the data"


def _compare_services(old: ServiceSpec, new: ServiceSpec) -> Iterator[str]:
    if old.dump and (not new.dump or (new.dump_app_only and not old.dump_app_only)):
        yield "reduce the dumps"
    if old.scrub and not new.scrub:
        yield "remove the scrub command"
    if DISCARD_LABEL in new.task.container.labels.keys() - old.task.container.labels.keys():
        yield "discard the anonymous volumes"
    if lacks_values([new]) and not lacks_values([old]):  # a command has sent back the spec that she has read
        yield "resend the hidden values"


def _refusal(user: str, action: str) -> PermissionDenied:
    return PermissionDenied(phrase("{} may not {}: this requires the operator role", user, action))
