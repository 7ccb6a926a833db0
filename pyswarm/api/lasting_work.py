"""Describes the work that a request starts in the cluster, and that goes on if its caller is interrupted.

Each function is the `leaves` of some methods in `pyswarm.api.methods`. It takes the request and the response, which is
None until it has arrived."""

from typing import NamedTuple

from pyswarm.api.control import DeployRequest, ObjectBox, UpdateRequest
from pyswarm.api.copies import CopyStackRequest
from pyswarm.api.git import ChangeGitRequest, ConnectGitRequest
from pyswarm.api.reboots import RebootNodesRequest
from pyswarm.api.releases import CancelReleaseRequest, RollbackStackRequest
from pyswarm.api.replacements import ReplacementRequest
from pyswarm.next_steps import advised
from pyswarm.objects import Service, VolumeMove
from pyswarm.objects.volume_operations import Copy, Load, Move, Restore


class LastingWork(NamedTuple):
    name: str
    """A noun, such as "restore of shop_db"."""
    advice: str
    """How to follow, finish or undo the work."""


def nothing(request: object, response: object) -> None:
    """The method's work is complete when it answers."""


def change(request: object, response: object) -> LastingWork:
    return LastingWork("change", advised(t"see `pyswarm status`"))


def removal(request: object, response: object) -> LastingWork:
    return LastingWork("removal", advised(t"see `pyswarm status`, and repeat the command to remove the rest"))


def backup(request: object, response: object) -> LastingWork:
    return LastingWork("backup", advised(t"see `pyswarm backup --status`"))


def ca_rotation(request: object, response: object) -> LastingWork:
    return LastingWork("rotation", advised(t"see `pyswarm info`"))


def certificate_renewal(request: object, response: object) -> LastingWork:
    return LastingWork("renewal", advised(t"see `pyswarm domain ls`"))


def dns_change(request: object, response: object) -> LastingWork:
    return LastingWork("change", advised(t"see `pyswarm domain dns`"))


def reboot(request: RebootNodesRequest, response: object) -> LastingWork | None:
    advice = advised(t"see `pyswarm status`, or stop it with `pyswarm node reboot --all --cancel`")
    return None if request.cancel else LastingWork("reboot", advice)


def replacement(request: ReplacementRequest, response: object) -> LastingWork | None:
    if request.action != "commit":
        return None  # it ends with its client
    return LastingWork(
        f"switch of {request.service or request.stack} to its new data", advised(t"see `pyswarm status`")
    )


def deploy(request: DeployRequest, response: object) -> LastingWork | None:
    return (
        None if request.dry_run else LastingWork("deploy", advised(t"see `pyswarm status {request.stack}`"))
    )


def copy(request: CopyStackRequest, response: object) -> LastingWork | None:
    work = LastingWork(f"copy {request.stack}", advised(t"remove it with `pyswarm stack rm {request.stack}`"))
    return work if request.action in ("create", "start") else None


def rollback(request: RollbackStackRequest, response: object) -> LastingWork | None:
    return None if request.dry_run else LastingWork("rollback", _see_history(request.stack))


def cancellation(request: CancelReleaseRequest, response: object) -> LastingWork:
    return LastingWork("cancellation", _see_history(request.stack))


def git_change(request: ConnectGitRequest | ChangeGitRequest, response: object) -> LastingWork:
    return LastingWork("change", _see_history(request.stack))


def update(request: UpdateRequest, response: ObjectBox | None) -> LastingWork:
    """A request may give only an id, so the object's name and what happens to it come from the response."""
    if request.back_up:
        return backup(request, response)
    if response is None:
        return change(request, response)
    if response.volume and response.volume.move:
        return _volume_move(response.volume.spec.name, response.volume.move)
    if response.service:
        return _service_update(response.service, is_rollback=request.rollback)
    if response.node and response.node.spec.availability == "drain":
        name = response.node.hostname_or_id
        return LastingWork(
            f"drain of {name}", advised(t"end it with `pyswarm node update --availability active {name}`")
        )
    return change(request, response)


def _volume_move(name: str, move: VolumeMove) -> LastingWork:
    follow = advised(t"see `pyswarm why {name}`")
    content_is_kept = advised(
        t"The previous content is kept, and `pyswarm volume backups {name}` then lists it"
    )
    match move.operation:
        case Move():
            return LastingWork(
                f"move of {name}", follow + ". Afterwards, `pyswarm volume move` can move it back"
            )
        case Restore():
            return LastingWork(f"restore of {name}", advised(t"{follow}. {content_is_kept}"))
        case Copy() | Load():
            return LastingWork(f"copy to {name}", advised(t"{follow}. {content_is_kept}"))


def _service_update(service: Service, *, is_rollback: bool) -> LastingWork:
    name = service.spec.name
    advice = advised(t"see `pyswarm service ps {name}`")
    replaces_tasks = service.previous_spec is not None and service.previous_spec.task != service.spec.task
    if replaces_tasks and not is_rollback:
        advice += advised(t", or undo it with `pyswarm service rollback {name}`")
    return LastingWork(f"update of {name}", advice)


def _see_history(stack: str) -> str:
    return advised(t"see `pyswarm stack history {stack}`")
