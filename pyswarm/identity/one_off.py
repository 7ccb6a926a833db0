"""One-off commands: jobs that run a command once with the settings of a stack's service. Does no I/O."""

from collections.abc import Sequence
from dataclasses import replace

from pyswarm.errors import Invalid
from pyswarm.identity.stack_names import stack_labels, stack_of
from pyswarm.specs import Driver, Healthcheck, RestartPolicy, ServiceMode, ServiceSpec

ONE_OFF_LABEL = "pyswarm.one-off-of"
"""Label on a one-off job (`stack run`). Its value is the name of the service from which the job's settings were
copied."""
REMOVE_ON_EXIT_LABEL = "pyswarm.remove-on-exit"
"""Label on the service of `compose run -d --rm`, which has no client that could remove it."""
_MAX_NAME = 63


def suffixed_name(stem: str, suffix: str) -> str:
    """Return `STEM-SUFFIX`, with the stem cut so that the result fits a service's name."""
    return f"{stem[: _MAX_NAME - len(suffix) - 1]}-{suffix}"


def without_logging(spec: ServiceSpec) -> ServiceSpec:
    """Return the spec for a command whose output only its attached caller may get: no log file or driver sees it."""
    return replace(spec, task=replace(spec.task, log_driver=Driver(name="none")))


def one_off(service: ServiceSpec, suffix: str, command: Sequence[str]) -> ServiceSpec:
    """Return a job that runs `command` (or the service's own, if empty) once and is never restarted.

    It has the service's image, environment, secrets, configs, networks, volumes, limits and placement. It has nothing
    through which it could receive the service's traffic: no ports, domains, aliases, fixed addresses or labels."""
    if service.volumes_per_slot:
        raise Invalid(
            f"{service.name} has volumes_per_slot, which `stack run` and pre_deploy do not support: "
            f"run the command in one replica, with `pyswarm exec {service.name}.1 COMMAND`"
        )
    task = service.task
    container = replace(
        task.container,
        args=tuple(command) or task.container.args,
        labels=stack_labels(stack_of(service)),
        healthcheck=Healthcheck(test=("NONE",)),
        hostname="",
        mac_address="",
        pre_start=(),
        post_start=(),
        pre_stop=(),
    )
    networks = tuple(replace(each, aliases=(), addresses=(), mac_address="") for each in task.networks)
    return ServiceSpec(
        name=suffixed_name(service.name, suffix),
        labels={**stack_labels(stack_of(service)), ONE_OFF_LABEL: service.name},
        task=replace(task, container=container, networks=networks, restart=RestartPolicy(condition="none")),
        mode=ServiceMode(kind="replicated-job"),
    )
