"""Keeps previews away from production, whoever changes them. Does no I/O.

A preview has the rights of an operator of its own stack (`Access.authorize`), less what this module refuses."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import fields
from typing import Any

from manager.auth import privileges
from manager.auth.built_images import identify_builds, select_builds
from manager.core.state import Changed, View
from pyswarm.errors import Conflict, PermissionDenied
from pyswarm.identity.one_off import ONE_OFF_LABEL
from pyswarm.identity.stack_names import stack_of
from pyswarm.images.references import familiar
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
from pyswarm.plumbing.message import Message
from pyswarm.rules.backups.image_rules import images_of
from pyswarm.rules.stacks import previews as rules
from pyswarm.rules.stacks.preview_fields import keep_listed
from pyswarm.specs import ServiceSpec, VolumeSpec, base_name

_RULES = {
    **dict.fromkeys(("kind", "replicas", "max_concurrent"), "runs one replica of each service"),
    **dict.fromkeys(("tls", "certificate", "key"), "takes its TLS settings from `x-pyswarm.previews`"),
    **dict.fromkeys(("aliases", "hostname"), "has no names on networks that it shares"),
    "ports": "publishes no ports",
    "cron": "has no schedules",
    "labels": "has no container names, no backups, and no labels for other tools",
    "reservations": "has no reservations",
    "ipam": "has no fixed subnets",
}
"""Why a field of a spec is refused. Any other field is named."""
_USES_BUILD = "would use production's build {}: give it a `build`"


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
    if before is None and isinstance(after, Volume) and after.original:
        return  # the managers label the restore point of a removed volume
    preview = view.stack(stack_of(after)).preview
    if preview is None or (isinstance(before, type(after)) and before.spec == after.spec):
        return
    refuse_if_removed(preview)
    earlier = [before.spec] if isinstance(before, type(after)) else []
    if isinstance(before, Service) and before.previous_spec:
        earlier.append(before.previous_spec)
    if origin := view.service_named(after.spec.labels.get(ONE_OFF_LABEL, "")):
        earlier.append(origin.spec)
    # What earlier settings or an earlier release accepted must not block a restart, a rollback or a one-off job.
    own = (spec for spec in earlier if stack_of(spec) == preview.stack and type(spec) is type(after.spec))
    accepted = [objection for spec in own for objection in _find_objections(view, preview, spec)]
    for rule, value in _find_objections(view, preview, after.spec):
        if (rule, value) not in accepted:
            raise PermissionDenied(f"{kind_of(after)} {after.spec.name}: a preview {rule}")


def refuse_if_removed(preview: Preview) -> None:
    if preview.state != "active":
        raise Conflict(
            f"stack {preview.stack} is the preview {preview.name} of {preview.of}, which was removed"
        )


def _find_objections(view: View, preview: Preview, spec: Message) -> Iterator[tuple[str, object]]:
    """Yield each rule that the spec breaks, with the value that breaks it."""

    def is_own(network_id: str) -> bool:
        network = view.get(Network, network_id)
        return network is not None and stack_of(network) == preview.stack

    if isinstance(spec, ServiceSpec):
        hosts = {route.host for route in spec.domains}
        for host in sorted(host for host in hosts if not rules.owns_host(preview, host)):
            yield f"cannot have the domain {host}: its own is {preview.host}", host
        if len(hosts.union(_hosts(view, preview))) > rules.MAX_HOSTS and not preview.is_rehearsal:
            yield f"has at most {rules.MAX_HOSTS} hosts", hosts
        for image in _find_production_builds(view, preview, images_of(spec), aliases={}):
            yield _USES_BUILD.format(image), image
        restricted, access = rules.restricted_service(spec, preview, is_own), privileges.of_task(spec.task)
    elif isinstance(spec, VolumeSpec):
        restricted, access = rules.restricted_volume(spec), privileges.of_driver(spec.driver)
    else:
        restricted, access = keep_listed(spec), None
    if access:
        yield f"gets no access to its node ({', '.join(access)}): remove that in compose.preview.yml", access
    yield from _find_differences(spec, restricted, "spec")


def find_unchecked_images(view: View, spec: ServiceSpec) -> set[str]:
    """Return the images that a spec would add to its preview, if production has builds that they could be."""
    preview = view.stack(stack_of(spec)).preview
    if preview is None or not identify_builds(view, preview.of):
        return set()
    accepted = {image for revision in view.revisions(preview.stack) for image in revision.images}
    return images_of(spec) - accepted


def check_images(view: View, specs: Iterable[ServiceSpec], aliases: Mapping[str, set[str]]) -> None:
    """Raise PermissionDenied if a preview's spec leads to production's build. `aliases` has the names and digests that
    the nodes have for each reference: `check` sees only its text."""
    for spec in specs:
        preview = view.stack(stack_of(spec)).preview
        images = find_unchecked_images(view, spec)
        if preview and (builds := _find_production_builds(view, preview, images, aliases)):
            raise PermissionDenied(f"service {spec.name}: a preview {_USES_BUILD.format(builds[0])}")


def _find_production_builds(
    view: View, preview: Preview, images: Iterable[str], aliases: Mapping[str, set[str]]
) -> list[str]:
    def is_own(name: str) -> bool:
        return familiar(name).startswith(rules.image_prefix(preview.stack))

    if preview.is_copy:  # it is there to run them, and no branch deploys to it
        return []
    return select_builds(images, identify_builds(view, preview.of), aliases, is_own)


def _hosts(view: View, preview: Preview) -> Iterable[str]:
    own = (s for s in view.services_with_domains() if stack_of(s) == preview.stack)
    return (route.host for service in own if not service.pending_delete for route in service.spec.domains)


def _find_differences(value: Any, allowed: Any, name: str) -> Iterator[tuple[str, object]]:  # Any: any field
    rule = _RULES.get(name, f"cannot set `{name}`")
    if isinstance(allowed, Message) and name not in _RULES:
        for key in (field.name for field in fields(allowed)):
            yield from _find_differences(getattr(value, key), getattr(allowed, key), key)
    elif isinstance(allowed, tuple) and len(value) == len(allowed):
        for pair in zip(value, allowed, strict=True):
            yield from _find_differences(*pair, name)
    elif isinstance(allowed, Mapping):
        yield from ((rule, entry) for entry in value.items() ^ allowed.items())
    elif value != allowed:
        yield rule, value


def permission(obj: Object) -> str:
    """Return the entry of `StackPreviews.allowed` that covers an object."""
    return f"{kind_of(obj)} {base_name(obj.spec) if isinstance(obj, (Secret, Config)) else unique_name(obj)}"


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
