"""Decides whose share of the history an object uses."""

from __future__ import annotations

from pyswarm.objects import Node, Object, Service, Task, Volume, kind_of
from pyswarm.one_off import ONE_OFF_LABEL
from pyswarm.specs import STACK_LABEL
from pyswarm.status.standalone import is_standalone


def owner_of(obj: Object) -> str:
    """Return the owner. Containers and one-off jobs get new names all the time, so they are grouped."""
    match obj:
        case Task():
            name, labels, spec, standalone = (
                obj.service_name,
                obj.service_labels,
                obj.spec,
                is_standalone(obj),
            )
        case Service():
            name, labels, spec, standalone = (
                obj.spec.name,
                obj.spec.labels,
                obj.spec.task,
                obj.spec.standalone,
            )
        case Node():
            return obj.id
        case Volume():
            return f"volumes:{obj.spec.labels.get(STACK_LABEL, '')}"
        case _:
            return f"{kind_of(obj)}s:"
    if standalone:
        return f"containers:{spec.container.image.partition('@')[0][:100]}"
    return f"jobs:{labels.get(STACK_LABEL, '')}" if ONE_OFF_LABEL in labels else name
