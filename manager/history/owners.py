"""Decides whose share of the history an object uses."""

from pyswarm.identity.stack_names import read_stack_label, stack_of
from pyswarm.identity.workloads import ONE_OFF, RUN, workload_of
from pyswarm.objects import Node, Object, Service, Task, Volume, kind_of


def owner_of(obj: Object) -> str:
    """Return the owner. Containers and one-off jobs get new names all the time, so they are grouped."""
    match obj:
        case Task():
            name, labels, spec, kind = obj.service_name, obj.service_labels, obj.spec, workload_of(obj)
        case Service():
            name, labels, spec, kind = obj.spec.name, obj.spec.labels, obj.spec.task, workload_of(obj.spec)
        case Node():
            return obj.id
        case Volume():
            return f"volumes:{stack_of(obj)}"
        case _:
            return f"{kind_of(obj)}s:"
    if kind is RUN:
        return f"containers:{spec.container.image.partition('@')[0][:100]}"
    return f"jobs:{read_stack_label(labels)}" if kind is ONE_OFF else name
