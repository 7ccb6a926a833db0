"""The canary phase of an update: which tasks run which version, and how requests are split between them."""

from collections.abc import Iterable

from pyswarm.objects import Service, Task
from pyswarm.rules.tasks.states import live, running
from pyswarm.rules.tasks.up_to_date import up_to_date
from pyswarm.specs import Canary

MAX_WEIGHT = 256
"""The proxy's highest weight for a task."""


def current(service: Service) -> Canary | None:
    """Return the service's canary settings while its update is in the canary phase."""
    status = service.update_status
    updating = status is None or status.state == "updating"  # None: the spec has just changed again
    return (
        service.spec.canary if service.in_canary and updating and service.previous_spec is not None else None
    )


def versions(service: Service, tasks: Iterable[Task]) -> tuple[list[Task], list[Task]]:
    """Return the running tasks of the new version, and those of earlier versions."""
    up = [task for task in tasks if live(task) and running(task)]
    return [t for t in up if up_to_date(service, t)], [t for t in up if not up_to_date(service, t)]


def weights(share: float, new: int, old: int) -> tuple[int, int]:
    """Return two load-balancing weights: one for each new task and one for each old task. They are chosen so that the
    new tasks together get the fraction `share` of the requests. `new` and `old` are the numbers of new and old
    tasks."""
    new_share, old_share = share / new, (1 - share) / old
    ratio = min(new_share, old_share) / max(new_share, old_share)
    low = max(1, int(MAX_WEIGHT * ratio))
    high = min(MAX_WEIGHT, round(low / ratio))
    return (low, high) if new_share <= old_share else (high, low)


def percent(share: float) -> str:
    return f"{share * 100:.3g}%"
