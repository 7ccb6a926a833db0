"""Decides what the replica count in a request means for an autoscaled service.

Clients read such a service with its current count in its spec (`with_current_count`). An update that sends another
count therefore asks for that count, whichever client it comes from. The count in a deploy's files does not."""

from dataclasses import replace

from manager.core.planner import Transaction
from pyswarm.errors import Invalid
from pyswarm.objects import AutoscaleStatus, Service
from pyswarm.specs import ServiceSpec, with_replicas


def scale_by_hand(tx: Transaction, service: Service, spec: ServiceSpec) -> tuple[Service, ServiceSpec]:
    """Stage the count that an update asks for, and return the service and the spec to update it with. Raises Invalid
    for a count that autoscaling does not allow."""
    limits, count = spec.autoscale, spec.mode.replicas
    if limits is None or service.spec.autoscale is None or count == service.replicas:
        return service, with_stored_count(service, spec)
    if count and not limits.min <= count <= limits.max:
        raise Invalid(
            f"service {spec.name} is autoscaled between {limits.min} and {limits.max} replicas, and cannot be scaled "
            f"to {count}: use a count in that range or 0, or change `x-pyswarm.autoscale`"
        )
    scaled = replace(service, autoscale_status=AutoscaleStatus.starting_at(count, tx.now, by_hand=True))
    tx.put(scaled)
    return scaled, spec


def with_stored_count(service: Service, spec: ServiceSpec) -> ServiceSpec:
    """Return a new spec for the service, whose count is no change if the service stays autoscaled."""
    stays_autoscaled = spec.autoscale is not None and service.spec.autoscale is not None
    return with_replicas(spec, service.spec.mode.replicas) if stays_autoscaled else spec
