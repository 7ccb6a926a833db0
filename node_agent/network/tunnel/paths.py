"""Chooses the path to one peer from the replies to probes.

Time is counted in rounds of probes, and a reply counts however late it is. So an agent that gets no CPU time does not
mistake that for a failure. A path is left only for one that answers, so a stalled peer moves no traffic either.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace

from node_agent.network.tunnel.plan import DIRECT
from pyswarm.objects import PathState

CHECK_INTERVAL = 0.5
"""Seconds between rounds."""

# Rounds without a reply, after which a path is:
_DUE = 2  # probed again
SUSPECT = 4  # compared with the other paths
LOST = 8  # left, if another path works
DOWN = 20  # reported as down

# Replies in a row, after which a path:
_USABLE = 2  # can replace a lost one
_MAX_PROBATION = 64  # replaces a relay, however often it has failed
_STABLE = 200  # has its failures forgotten

_BURST = 4
"""Probes per round once a reply is overdue, so that a lossy path is not taken for a lost one."""


@dataclass(frozen=True, slots=True)
class Health:
    silence: int = 0
    """Rounds since the last reply."""
    streak: int = 0
    """Rounds with a reply since the path was last lost."""

    def after(self, answered: bool) -> Health:
        if answered:
            return Health(0, self.streak + 1)
        return Health(self.silence + 1, self.streak if self.silence + 1 < LOST else 0)

    def has_answered(self, times: int) -> bool:
        return self.streak >= times and self.silence < SUSPECT

    @property
    def probe_count(self) -> int:
        """The number of probes to send in this round."""
        if _DUE < self.silence < LOST:
            return _BURST
        return int(self.silence >= _DUE or self.streak < _USABLE)


@dataclass(frozen=True, slots=True, kw_only=True)
class Choice:
    via: int = DIRECT
    """The path that carries the traffic, even while it is down."""
    state: PathState = "unknown"
    health: Mapping[int, Health] = field(default_factory=lambda: {DIRECT: Health()})
    """The paths that are being probed."""
    probation: int = _USABLE
    """The replies after which traffic returns to the direct path. It doubles each time that path is left."""

    @property
    def direct(self) -> Health:
        return self.health[DIRECT]

    def awaiting_handshake(self) -> Choice:
        """Return the choice after a change of keys. There is no session to lose, so the direct path gets less time."""
        return replace(self, health={**self.health, DIRECT: Health(SUSPECT + 1)})

    def among(self, relays: Collection[int]) -> Choice:
        """Return the choice without the paths through nodes that are no longer relays."""
        health = {via: path for via, path in self.health.items() if via == DIRECT or via in relays}
        if self.via == DIRECT or self.via in relays:
            return replace(self, health=health)
        return replace(self, health=health, via=DIRECT, state="unknown")

    def after(self, answered: Collection[int], relays: Sequence[int]) -> Choice:
        """Return the choice after a round in which the paths in `answered` had a reply."""
        health = {via: self.health.get(via, Health()).after(via in answered) for via in (DIRECT, *relays)}
        via = self._best(health)
        probation = _USABLE if health[DIRECT].streak >= _STABLE else self.probation
        if self.via == DIRECT != via:
            probation = min(2 * probation, _MAX_PROBATION)
        state = self.state
        if health[via].streak:
            state = "direct" if via == DIRECT else "relayed"
        elif health[via].silence >= DOWN:
            state = "down"
        if health[via].silence < SUSPECT:
            health = {DIRECT: health[DIRECT], via: health[via]}
        return Choice(via=via, state=state, health=health, probation=probation)

    def _best(self, health: Mapping[int, Health]) -> int:
        if health[self.via].silence >= LOST:
            return next((via for via, path in health.items() if path.has_answered(_USABLE)), self.via)
        return DIRECT if health[DIRECT].has_answered(self.probation) else self.via
