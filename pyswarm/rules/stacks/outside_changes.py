"""Finds and keeps the changes to a stack's services that were made outside its files, such as scaling. Does no I/O.

They are the differences between a service as its files *declared* it and as it is *running*."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import is_dataclass, replace
from typing import Any  # the value of any field of a spec

from pyswarm.images.references import tagged
from pyswarm.rules.services.change_sentences import sentences
from pyswarm.rules.services.spec_diff import FieldChange, diff, entries
from pyswarm.specs import ServiceSpec, with_container, with_replicas

Specs = Mapping[str, ServiceSpec]


def changes(declared: ServiceSpec, running: ServiceSpec) -> tuple[FieldChange, ...]:
    return differences(declared, with_changes(declared, running, declared))


def differences(old: ServiceSpec, new: ServiceSpec) -> tuple[FieldChange, ...]:
    """Like `diff`, but without digests and the markers of domains, which users do not write."""

    def as_written(spec: ServiceSpec) -> ServiceSpec:
        domains = tuple(replace(route.without_guard(), ended=()) for route in spec.domains)
        spec = with_container(spec, image=tag(spec))
        return replace(spec, task=replace(spec.task, image_env=()), domains=domains)

    return diff(as_written(old), as_written(new))


def kept(declared: Specs, running: Specs, wanted: Iterable[ServiceSpec]) -> Iterator[ServiceSpec]:
    """Yield the services of a deploy that undoes no outside change."""
    for spec in wanted:
        if spec.name not in declared:
            yield spec
        elif spec.name in running:
            yield with_changes(declared[spec.name], running[spec.name], spec)


def warnings(declared: Specs, running: Specs, deployed: Iterable[ServiceSpec]) -> Iterator[str]:
    """Yield a warning for each service whose outside changes a deploy undoes."""
    for spec in (spec for spec in deployed if spec.name in declared):
        undone = ["it creates the service again"]
        if spec.name in running:
            unharmed = with_changes(declared[spec.name], running[spec.name], spec)
            undone = sentences(differences(unharmed, spec), values=False)
        if undone:
            yield f"service {spec.name} was changed outside its files, and this deploy undoes that: {'; '.join(undone)}"


def with_changes(declared: ServiceSpec, running: ServiceSpec, wanted: ServiceSpec) -> ServiceSpec:
    """Return `wanted` with the outside changes, except where it differs from `declared` too. A restart, a new digest
    and the count of an autoscaled service are no such changes."""
    spec: ServiceSpec = merged(declared, running, wanted)
    source = running if tag(running) != tag(declared) == tag(wanted) else wanted
    task = replace(
        with_container(spec, image=source.task.container.image).task,
        built_image=source.task.built_image,
        image_env=source.task.image_env,
        registry_auth=source.task.registry_auth,
        placement=replace(spec.task.placement, image_platforms=source.task.placement.image_platforms),
        force_update=wanted.task.force_update,
    )
    spec = replace(spec, task=task)
    return with_replicas(spec, wanted.mode.replicas) if spec.autoscale else spec


def tag(spec: ServiceSpec) -> str:
    return tagged(spec.task.container.image).partition("@")[0]


def merged(base: Any, ours: Any, theirs: Any, name: str = "") -> Any:
    """Merge two changes to the field `name`. Where both changed one value, `theirs` wins. A removal wins too."""
    if ours == base or theirs == base:
        return theirs if ours == base else ours
    old, left, right = (entries(value, name) for value in (base, ours, theirs))
    if old is None or left is None or right is None:
        return theirs
    values = {
        key: merged(old[key], left[key], right[key], key) if key in old else right.get(key, left.get(key))
        for key in (*right, *left)
        if key not in old or (key in left and key in right)
    }
    if is_dataclass(theirs) and not isinstance(theirs, type):
        return replace(theirs, **values)
    return values if isinstance(theirs, Mapping) else tuple(values.values())
