"""Says when a new number of replicas does not do what a user expects. Does no I/O."""

from pyswarm.specs import ServiceSpec


def note_on_scaling(spec: ServiceSpec) -> str | None:
    """Return a sentence for the user who has scaled a service to this spec, if she needs one."""
    if spec.stopped and spec.mode.replicas:
        return f"Service `{spec.name}` is stopped, so no task starts until you start it"
    return None
