"""When to stop waiting for services that do not get there; pure.

The managers try for ever, a command does not: it ends when what is left fits nowhere or fails each time, and when
nothing has got further for as long as the services' `progress_deadline` allows.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, field

from pyswarm.objects import Service
from pyswarm.specs import update_config
from pyswarm.status.convergence.progress import Progress, monitor
from pyswarm.status.tasks import updating

STANDSTILL = 30.0
"""Seconds for which something may fit nowhere with nothing else on its way: nodes come and go, and tasks stop."""
DEADLINE = 600.0
"""Seconds without progress, for services that do not say."""
FITS_NOWHERE = (
    "What is left fits nowhere. It starts as soon as there is a place for it: make one (another node, a label, smaller "
    "reservations), ask for fewer replicas, or go back with `pyswarm service rollback`."
)
NOT_THERE = (
    "What is left waits for a service that nobody has deployed. It starts as soon as that is there: deploy it, or take "
    "it out of `depends_on`."
)
FAILS = (
    "What is left fails whenever it is started. The managers go on trying, ever more rarely: put right what is named "
    "above and deploy again, or go back with `pyswarm service rollback`."
)
NO_PROGRESS = "Nothing has got further for {:g} s. The managers go on trying; `--timeout` waits longer."


@dataclass(slots=True)
class ProgressDeadline:
    """Follows what is waited for, from `began` on."""

    began: float
    _best: dict[str, tuple[int, int]] = field(default_factory=dict[str, tuple[int, int]])
    _further: float = field(init=False)
    """When something last got further than ever."""
    _moving: float = field(init=False)
    """When something was last on its way."""

    def __post_init__(self) -> None:
        self._further = self._moving = self.began

    def over(self, found: Sequence[Progress], services: Iterable[Service], now: float) -> str:
        """Why it is of no use to wait any longer, and what to do; "" while it may be."""
        going = {each.name: each for each in found if each.verdict == "going"}
        mine = [service for service in services if service.spec.name in going]
        if not going or any(_moves(going[service.spec.name], service, now) for service in mine):
            self._moving = now
        if self._got_further(going.values()):
            self._further = now
        if now - self._moving >= STANDSTILL and (reason := _standstill(going.values())):
            return reason
        patience = max(map(_deadline, mine), default=0.0)
        return NO_PROGRESS.format(patience) if patience and now - self._further >= patience else ""

    def _got_further(self, going: Collection[Progress]) -> bool:
        further = not going
        for each in going:
            standing = (each.running, -len(each.lagging))
            if each.works or standing > self._best.get(each.name, (-1, 0)):
                self._best[each.name] = standing
                further = True
        return further


def _standstill(going: Iterable[Progress]) -> str:
    """What somebody has to do before anything gets on; "" if that may happen by itself."""
    needs = {lag.needs for each in going for lag in each.lagging}
    reasons = {"place": FITS_NOWHERE, "deploy": NOT_THERE, "repair": FAILS}
    return next((reason for need, reason in reasons.items() if need in needs), "")


def _moves(each: Progress, service: Service, now: float) -> bool:
    """Whether something of the service gets on by itself: a task on its way, or an update between two of them."""
    pause = update_config(service.spec.update).delay + monitor(service)
    return any(lag.needs == "" for lag in each.lagging) or (updating(service) and now - each.since < pause)


def _deadline(service: Service) -> float:
    """Seconds without progress after which a service is not waited for any longer; 0: never."""
    config = update_config(service.spec.update)
    said = DEADLINE if config.progress_deadline is None else config.progress_deadline
    return said and said + config.delay + monitor(service)


# Names from earlier releases.
Patience = ProgressDeadline
