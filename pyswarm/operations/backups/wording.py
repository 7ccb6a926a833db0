"""Puts the events of backups and restores into words."""

from pyswarm.docker import human
from pyswarm.operations.backups import events
from pyswarm.rules.domains.descriptions import utc
from pyswarm.rules.volumes.volume_owners import display_name
from pyswarm.status.wording import MOVE_STEPS


def describe(event: events.Event, now: float) -> str:
    match event:
        case events.Transferring(volume, "waiting", waits_for=work):
            return f"{display_name(volume)}: waiting for {work or 'another backup or restore'} to finish"
        case events.Transferring(volume, phase):
            return f"{display_name(volume)}: {phase}"
        case events.RestorePhase(volume, phase):
            return f"{display_name(volume)}: {MOVE_STEPS.get(phase, phase)}"
        case events.VolumesBackedUp(volumes):
            return f"Backed up {', '.join(map(display_name, volumes))}."
        case events.Starting(services):
            return f"waiting for {', '.join(services)} to serve"
        case events.ImageBackedUp(reference, other_names):
            first, *others = (name.partition("@")[0] for name in (reference, *other_names))
            return f"Backed up image {first}" + (f", also named {', '.join(others)}." if others else ".")
        case events.StateBackedUp():
            return "Backed up the cluster's state."
        case events.AlsoRestoring(volume):
            return f"volume {display_name(volume)} is also restored, to the same point in time"
        case events.BackupChosen(backup, source):
            age = human.ago(backup["time"], now).lower()
            return f"Restoring backup {backup['id'][:8]} of {source}, from {utc(backup['time'])} ({age})"
        case events.Notice(text):
            return text


def amount(transfer: events.Transferring) -> str:
    if not transfer.total:
        return ""
    return f"{human.decimal_size(transfer.done)} of {human.decimal_size(transfer.total)}"
