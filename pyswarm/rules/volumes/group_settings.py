"""Extends one volume's failover to the rest of its consistency group. Does no I/O.

A group fails over only if all its volumes have replicas, and all their writers are fenced. So a member without `copies`
of its own, a *follower*, takes `copies`, `every` and `failover` from a member that has `failover`, its *source*.

The values are stored in the follower's spec, where the nodes of every release read them. A comparison with what a user
has declared needs `own_spec`."""

from collections.abc import Iterable, Sequence
from dataclasses import replace

from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Volume
from pyswarm.specs import VolumeSpec


def own_spec(volume: Volume) -> VolumeSpec:
    """Return the volume's spec without the settings that it has taken from its group."""
    # No file declares an anonymous volume, so any settings that it has are its group's.
    if volume.settings_from or volume.owner:
        return replace(volume.spec, copies=0, every=0.0, failover=None)
    return volume.spec


def with_own_spec(volume: Volume, spec: VolumeSpec) -> Volume:
    """Return the volume with a newly declared spec. A follower stays one, unless the spec rules that out."""
    if volume.settings_from and _can_follow(spec):
        return replace(volume, spec=_with_settings(spec, volume.spec))
    return replace(volume, spec=spec, settings_from="")


def is_source(volume: Volume) -> bool:
    return volume.spec.failover is not None and own_spec(volume).failover is not None


def extend_settings(group: Sequence[Volume]) -> list[Volume]:
    """Return the group's volumes with the settings that they should have."""
    sources = list(filter(is_source, group))
    return [follow(member, sources) for member in group]


def follow(volume: Volume, others: Iterable[Volume]) -> Volume:
    """Return the volume with the settings of a source among `others`, or else with only its own."""
    spec = own_spec(volume)
    # Fencing stops services, which one stack must not decide for another.
    sources = [other for other in others if is_source(other) and stack_of(other) == stack_of(volume)]
    if not sources or not _can_follow(spec):
        return replace(volume, spec=spec, settings_from="")
    # With the longest time, no service is fenced sooner than its own volumes ask for.
    source = max(sources, key=lambda other: (other.spec.failover, other.spec.copies, other.spec.name))
    return replace(volume, spec=_with_settings(spec, source.spec), settings_from=source.spec.name)


def _can_follow(spec: VolumeSpec) -> bool:
    is_device = spec.driver.options.get("device") or spec.driver.options.get("type")
    return not (spec.copies or spec.per_node or is_device)


def _with_settings(spec: VolumeSpec, source: VolumeSpec) -> VolumeSpec:
    return replace(spec, copies=source.copies, every=source.every, failover=source.failover)
