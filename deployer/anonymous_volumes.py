"""Applies `--renew-anon-volumes` to a stack's specs. Does no I/O."""

from collections.abc import Sequence
from dataclasses import replace

from compose.convert import StackSpecs
from pyswarm.objects import Volume
from pyswarm.objects.anonymous_volumes import RENEWED_LABEL, renewal_count
from pyswarm.specs import ServiceSpec, with_container


def with_renewal(
    specs: StackSpecs, running: Sequence[ServiceSpec], replaced: Sequence[Volume] | None
) -> StackSpecs:
    """Give each service the renewal count of the deployed one. To renew, pass the stack's volumes as `replaced`.

    The new count exceeds theirs too, because `stack rm` and a rollback set a service's count back."""
    previous = {spec.name: renewal_count(spec.task.container.labels) for spec in running}

    def counted(spec: ServiceSpec) -> ServiceSpec:
        count = previous.get(spec.name, 0)
        if replaced is not None:
            count = 1 + max([count, *(volume.owner.renewed for volume in replaced if volume.owner)])
        labels = {**spec.task.container.labels, RENEWED_LABEL: str(count)}
        return with_container(spec, labels=labels) if count else spec

    return replace(specs, services=tuple(map(counted, specs.services)))
