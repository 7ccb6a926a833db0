"""The plans of `stop`, `kill`, `pause` and `rm`, and the parts of other plans that stop or remove services."""

from collections.abc import Sequence

from deployer.projects import specs as local
from deployer.projects.containers import containers
from deployer.projects.observed import Observed
from deployer.projects.service_providers import providers
from deployer.projects.steps import Amend, Pause, Remove, RunProvider, Signal, Step, Stop
from pyswarm.objects import Service, TaskState


def plan_stop(observed: Observed, names: Sequence[str], grace: float | None) -> list[Step]:
    return [stop_of(observed, observed.targets(names), grace), *shut_down_providers(observed, names, "stop")]


def stop_of(observed: Observed, services: Sequence[Service], grace: float | None) -> Stop:
    """Return the step that stops services, dependents first. They keep their replica counts."""
    replicated = [service for service in services if service.spec.mode.kind == "replicated"]
    return Stop({each.id: each for each in replicated}, observed.stop_order(replicated), grace)


def plan_removal(
    observed: Observed, services: Sequence[Service], grace: float | None = None, *, volumes: bool = False
) -> list[Step]:
    """Remove services, dependents first. Their anonymous volumes are deleted only with `volumes`."""
    if not services:
        return []
    # The results of hooks are deleted with their tasks, so they must be read between the stop and the removal.
    has_hooks = any(service.spec.task.container.pre_stop for service in services)
    stops = [stop_of(observed, services, grace)] if has_hooks else []
    return [
        *stops,
        Remove({each.id: each for each in services}, observed.stop_order(services), grace, volumes),
    ]


def shut_down_providers(observed: Observed, names: Sequence[str], command: str) -> list[RunProvider]:
    """Run `stop` or `down` for the provider services among `names`, or for all, dependents first."""
    found = providers(observed.project) if observed.project is not None else []
    return [RunProvider(name, command) for name in reversed(found) if not names or name in names]


def select_removable(observed: Observed, names: Sequence[str], *, running_too: bool) -> list[Service]:
    """Return the services that `rm` removes."""
    in_use = {
        task.service_id
        for task in observed.tasks
        if task.status.state <= TaskState.RUNNING and task.desired_state <= TaskState.RUNNING
    }
    return [each for each in observed.targets(names, one_offs=True) if running_too or each.id not in in_use]


def plan_pause(observed: Observed, names: Sequence[str], *, paused: bool) -> list[Step]:
    found = containers(observed.targets(names), observed.tasks)
    return [Pause(each, paused) for each in found if each.is_running and each.task.status.paused != paused]


def plan_kill(observed: Observed, names: Sequence[str], signal: str, *, remove_orphans: bool) -> list[Step]:
    """Signal the running containers. One that is killed with SIGKILL is not restarted."""
    chosen = observed.targets(names, one_offs=not names, orphans=remove_orphans)
    running = [container for container in containers(chosen, observed.tasks) if container.is_running]
    is_final = signal.upper().removeprefix("SIG") in ("KILL", "9")
    killed = {container.task.service_id for container in running if is_final}
    stops = (
        Amend(service, local.stopped)
        for service in chosen
        if service.id in killed
        and service.spec.task.restart.condition != "none"
        and service.spec.mode.kind == "replicated"
    )
    removals = plan_removal(observed, observed.orphans()) if remove_orphans else []
    return [*stops, Signal(running, signal), *removals]
