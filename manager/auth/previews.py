"""Keeps previews away from production, whoever changes them. Does no I/O.

A preview has the rights of an operator of its own stack (`Access.authorize`), less what this module refuses."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import fields

from manager.auth import privileges
from manager.state import Changed, View, base_name
from pyswarm.errors import Conflict, PermissionDenied
from pyswarm.message import Message
from pyswarm.objects import (
    Config,
    Network,
    Object,
    Preview,
    Secret,
    Service,
    StackPreviews,
    Volume,
    kind_of,
    unique_name,
)
from pyswarm.rules import previews as rules
from pyswarm.specs import VolumeSpec
from pyswarm.stack_names import stack_of

_RULES = {
    "mode": "runs one replica of each service",
    "endpoint": "publishes no ports",
    "cron": "has no schedules",
    "domains": "takes its domains' TLS settings from `x-pyswarm.previews`",
    "labels": "has neither container names nor backups",
    "task": "has no reservations, no fixed addresses, and no names on networks that it shares",
    "ipam": "has no fixed subnets",
}
"""Why a field of a spec is refused. Any other field is named."""


def changes_by_preview(view: View, changes: Iterable[Changed]) -> dict[str, list[Changed]]:
    """Return the changes to previews' objects, by the preview's stack."""
    by_stack: dict[str, list[Changed]] = {}
    for changed in changes if any(view.all(StackPreviews)) else ():
        for stack in {stack_of(obj) for obj in (changed.before, changed.after) if obj}:
            if view.stack(stack).preview:
                by_stack.setdefault(stack, []).append(changed)
    return by_stack


def check(view: View, changed: Changed) -> None:
    """Raise PermissionDenied if a change gives a preview's object a spec that a preview may not have."""
    before, after = changed.before, changed.after
    if not isinstance(after, (Service, Network, Volume, Secret, Config)):
        return
    preview = view.stack(stack_of(after)).preview
    if preview is None or (isinstance(before, type(after)) and before.spec == after.spec):
        return
    refuse_if_removed(preview)
    if objection := _objection(view, preview, after):
        raise PermissionDenied(f"{kind_of(after)} {after.spec.name}: a preview {objection}")


def refuse_if_removed(preview: Preview) -> None:
    if preview.state != "active":
        raise Conflict(
            f"stack {preview.stack} is the preview {preview.name} of {preview.of}, which was removed"
        )


def _objection(view: View, preview: Preview, obj: Object) -> str:
    def is_own(network_id: str) -> bool:
        network = view.get(Network, network_id)
        return network is not None and stack_of(network) == preview.stack

    match obj:
        case Service(spec=spec):
            hosts = {route.host for route in spec.domains}
            if foreign := sorted(host for host in hosts if not rules.owns_host(preview, host)):
                return f"cannot have the domain {foreign[0]}: its own is {preview.host}"
            if len(hosts.union(_hosts(view, preview))) > rules.MAX_HOSTS:
                return f"has at most {rules.MAX_HOSTS} hosts"
            restricted = rules.restricted_service(spec, preview, is_own)
            return _node_access(privileges.of_task(spec.task)) or _difference(spec, restricted)
        case Volume(spec=spec):
            access = privileges.of_volume(spec, VolumeSpec())
            return _difference(spec, rules.restricted_volume(spec)) or _node_access(access)
        case Network(spec=spec):
            return _difference(spec, rules.restricted_network(spec))
        case _:
            return ""


def _hosts(view: View, preview: Preview) -> Iterable[str]:
    own = (s for s in view.services_with_domains() if stack_of(s) == preview.stack)
    return (route.host for service in own if not service.pending_delete for route in service.spec.domains)


def _node_access(settings: list[str]) -> str:
    remedy = "remove that in compose.preview.yml"
    return f"gets no access to its node ({', '.join(settings)}): {remedy}" if settings else ""


def _difference(spec: Message, restricted: Message) -> str:
    names = (field.name for field in fields(spec))
    differing = (name for name in names if getattr(spec, name) != getattr(restricted, name))
    return next((_RULES.get(name, f"cannot set `{name}`") for name in differing), "")


def permission(obj: Object) -> str:
    """Return the entry of `StackPreviews.allowed` that covers an object."""
    return f"{kind_of(obj)} {base_name(obj) if isinstance(obj, (Secret, Config)) else unique_name(obj)}"


def check_use(
    view: View, preview: Preview, obj: Object, remedy: str = "replace it in compose.preview.yml"
) -> None:
    """Raise PermissionDenied unless the object is the preview's own, or an administrator lets it use the object."""
    record = view.get(StackPreviews, preview.of)
    is_allowed = record is not None and permission(obj) in record.allowed
    if not is_allowed and stack_of(obj) != preview.stack:
        raise PermissionDenied(
            f"a preview may not use {permission(obj)}, which is not its own: {remedy}, or "
            f"have an administrator run `pyswarm preview allow {preview.of} {permission(obj)}`"
        )
