"""The one rule for rollbacks: undo a change, and keep what was changed since. Does no I/O.

A service's *version* is the part of its spec that its tasks run. A rollback always returns to a version that has
worked. So a later change of the version, such as a new variable, is undone too: it may be the cause of the failure.
Any other later change stays, such as scaling, a label or a domain's `sign_in`. A rollback also passes
through `pyswarm.rules.domains.exposure.keep_in_rollback`."""

from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace

from pyswarm.errors import Invalid
from pyswarm.rules import validate
from pyswarm.rules.stacks.outside_changes import merged
from pyswarm.specs import ServiceSpec

Change = tuple[ServiceSpec, ServiceSpec]
"""A service's spec before and after a change."""


def restored_spec(good: ServiceSpec, later: Iterable[Change]) -> ServiceSpec:
    """Return the spec for a rollback to `good`, with the `later` changes that stay."""
    spec = good
    for before, after in later:
        if same_version(before, after):
            spec = _with_change(spec, before, after)
    return spec


def same_version(first: ServiceSpec, second: ServiceSpec) -> bool:
    """Return whether two specs run the same tasks. A restart or a new registry login makes no new version."""

    def version(spec: ServiceSpec) -> object:
        host_ports = [port for port in spec.endpoint.ports if port.publish_mode == "host"]
        return replace(spec.task, force_update=0, registry_auth=""), spec.volumes_per_slot, host_ports

    return version(first) == version(second)


def _with_change(good: ServiceSpec, before: ServiceSpec, after: ServiceSpec) -> ServiceSpec:
    changed: ServiceSpec = merged(before, good, after)
    # The restored tasks listen where they did before.
    known = {route.address: route for route in good.domains}
    pairs = ((route, known.get(route.address, route)) for route in changed.domains)
    routes = tuple(replace(route, port=old.port, protocol=old.protocol) for route, old in pairs)
    changed = replace(changed, task=good.task, domains=routes)
    with suppress(Invalid):
        validate.service(changed, good)
        return changed
    return good  # the change needs the undone version, and must not make the rollback fail
