"""Says which work goes on after Ctrl-C. That follows from the requests that were sent, whatever the command."""

from __future__ import annotations

from pyswarm.transport.call_observer import CALL_OBSERVER

_RELEASE = "see `pyswarm stack history {request.stack}`"
_REMOVAL = "removal", "see `pyswarm status`, and repeat the command to remove the rest"
_BACKUP = "backup", "see `pyswarm backup --status`"
LASTING_WORK = {
    "Create": ("change", "see `pyswarm status`"),
    "Update": ("change", "see `pyswarm status`"),
    "Remove": _REMOVAL,
    "RemoveStack": _REMOVAL,
    "Deploy": ("deploy", "see `pyswarm status {request.stack}`"),
    "RollbackStack": ("rollback", _RELEASE),
    "CancelRelease": ("cancellation", _RELEASE),
    "ConnectGit": ("change", _RELEASE),
    "ChangeGit": ("change", _RELEASE),
    "RotateCA": ("rotation", "see `pyswarm info`"),
    "SetUpBackups": _BACKUP,
    "BackUpImages": _BACKUP,
    "SendState": _BACKUP,
    "RenewCertificate": ("renewal", "see `pyswarm domain ls`"),
    "SetUpDns": ("change", "see `pyswarm domain dns`"),
    "TakeOverDnsName": ("change", "see `pyswarm domain dns`"),
    "Upgrade": ("node's upgrade", "repeat the command to confirm the new version, or it rolls back"),
}
"""The work that each method or node command starts in the cluster, and how to follow it."""


class StartedWork:
    """Remembers a command's last request whose work outlasts the command."""

    def __init__(self) -> None:
        self._last: tuple[str, object, object] | None = None
        self.silent = False

    def __call__(self, method: str, request: object, response: object) -> None:
        if method in LASTING_WORK and not (
            getattr(request, "dry_run", False) or getattr(request, "dry", False)
        ):
            self._last = method, request, response

    def describe(self) -> str | None:
        if self._last is None or self.silent:
            return None
        method, request, response = self._last
        work, advice = LASTING_WORK[method]
        work, advice = _describe_update(request, response) or (work, advice.format(request=request))
        continues = "may continue" if response is None else "continues"
        return f"Interrupted. The {work} {continues} in the cluster: {advice}."


def omit_interrupt_note() -> None:
    """Omit the note, because the running command has a more precise one, or because Ctrl-C is its normal end."""
    if isinstance(work := CALL_OBSERVER.get(), StartedWork):
        work.silent = True


def _describe_update(request: object, response: object) -> tuple[str, str] | None:
    from pyswarm.api import ObjectBox, UpdateRequest

    if not isinstance(request, UpdateRequest) or not isinstance(response, ObjectBox):
        return None
    if request.back_up:
        return _BACKUP
    if (volume := response.volume) and (move := volume.move):
        name = volume.spec.name
        if not (move.snapshot or move.source):
            return (
                f"move of {name}",
                f"see `pyswarm why {name}`. Afterwards, `pyswarm volume move` can move it back",
            )
        work = f"restore of {name}" if move.snapshot else f"copy to {name}"
        return (
            work,
            f"see `pyswarm why {name}`. The previous content is kept, and `pyswarm volume ls` then lists it",
        )
    if service := response.service:
        name = service.spec.name
        undoable = (
            service.previous_spec and service.previous_spec.task != service.spec.task and not request.rollback
        )
        undo = f", or undo it with `pyswarm service rollback {name}`" if undoable else ""
        return f"update of {name}", f"see `pyswarm service ps {name}`{undo}"
    if (node := response.node) and node.spec.availability == "drain":
        name = node.hostname_or_id
        return f"drain of {name}", f"end it with `pyswarm node update --availability active {name}`"
    return None
