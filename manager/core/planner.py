"""Plans one iteration (round) of the leader's control loop. Does no I/O.

API requests first apply their changes to the in-memory cluster state. The reconcilers then add their own changes, and
set timers for when they need to run again.
"""

import heapq
import logging
import math
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace

from manager.core.state import Changed, Key, Plan, Reconciler, State, View
from pyswarm.objects import Meta, Object, Reason, kind_of

log = logging.getLogger(__name__)

MAX_SWEEPS = 20
"""How often the reconcilers may run in one round of the control loop. Remaining work waits for the next."""


UNCOMMITTED = -1
"""The placeholder `meta.version` of an object that a request has changed but that is not committed yet. It equals no
version that a client has read, so a second request based on the old version is rejected."""


class Transaction:
    """The writes of one request. They are applied to the in-memory state immediately, and committed to the store at the
    end of the control loop's iteration."""

    def __init__(self, state: State, now: float) -> None:
        self._state = state
        self.now = now
        self.changes: list[Changed] = []
        self._first_changes: dict[tuple[type, str], Changed] = {}
        self.by = ""
        """The user who requested the change, set by the mutation."""
        self.sees: Callable[[Object], bool] = lambda obj: True
        """Whether that user may view an object."""
        self.operates: Callable[[str], bool] = lambda stack: True
        """Whether that user has the operator role for a stack."""
        self.only_deploys: Callable[[str], bool] = lambda stack: False
        """Whether that role is only lent to her as its deployer."""
        self.risks: tuple[Reason, ...] = ()
        """The risks of the change, once it has been authorized."""
        self.kept_guards: list[Reason] = []
        """Notices about the guards that an update of a single service lacks, and that stay."""

    @property
    def view(self) -> View:
        return self._state.view

    def put(self, obj: Object) -> None:
        """Create or replace an object.

        The caller need not set `meta.version`. The control loop fills in the expected version when it commits the
        write.
        """
        known = self.view.get(kind_of(obj), obj.id)
        version = UNCOMMITTED if known is not None and known.meta.version else 0
        self._note(self._state.stage(kind_of(obj), obj.id, stamped(obj, self.now, version)))

    def delete(self, obj: Object) -> None:
        self._note(self._state.stage(kind_of(obj), obj.id, None))

    def _note(self, changed: Changed | None) -> None:
        if changed is not None:
            self.changes.append(changed)
            self._first_changes.setdefault((type(changed.obj), changed.obj.id), changed)

    def original(self, obj: Object) -> Object | None:
        """Return the object as it was before this transaction, or None if the transaction created it."""
        first = self._first_changes.get((type(obj), obj.id))
        return obj if first is None else first.before

    def undo(self, keep: int = 0) -> None:
        """Undo the changes that this transaction has staged, except the first `keep`. Other transactions' changes are
        not affected."""
        for changed in reversed(self.changes[keep:]):
            self._state.stage(kind_of(changed.obj), changed.obj.id, changed.before)
        del self.changes[keep:]


def stamped(obj: Object, now: float, version: int | None = None) -> Object:
    """Return the object with its creation and update times set, and optionally another version."""
    meta = obj.meta
    return replace(
        obj,
        meta=Meta(
            version=meta.version if version is None else version,
            created_at=meta.created_at or now,
            updated_at=now,
        ),
    )


_HEAP_SLACK = 64
"""Replaced and cancelled timers stay in the heap as stale entries. The heap is rebuilt when these outnumber the active
timers by more than this."""


class Timers:
    """The reconcilers' timers, at most one per (reconciler, key)."""

    def __init__(self) -> None:
        self._heap: list[tuple[float, int, Key]] = []
        self._at: dict[tuple[int, Key], float] = {}

    def replace(self, index: int, reconciled: Iterable[Key], plan: Plan) -> None:
        """Update one reconciler's timers from the `plan` that it has just returned. `index` identifies the reconciler.

        A key names one item to reconcile, such as a service. `plan.wake` maps keys to the times at which they should be
        reconciled again.

        The keys in `reconciled` were just handled, so their old timers are dropped and only the times in `plan.wake`
        apply. For any other key, the earlier of its existing timer and its time in `plan.wake` applies.
        """
        answered = set(reconciled)
        for key in answered - plan.wake.keys():
            self._at.pop((index, key), None)
        for key, when in plan.wake.items():
            previous = self._at.get((index, key))
            if previous is None or when < previous or (when > previous and key in answered):
                self._at[index, key] = when
                heapq.heappush(self._heap, (when, index, key))
        if len(self._heap) > 2 * len(self._at) + _HEAP_SLACK:
            self._heap = [(when, index, key) for (index, key), when in self._at.items()]
            heapq.heapify(self._heap)

    def due(self, now: float) -> dict[int, set[Key]]:
        """Remove and return the keys whose timers are due, by reconciler."""
        keys: dict[int, set[Key]] = {}
        while self._heap and self._heap[0][0] <= now:
            when, index, key = heapq.heappop(self._heap)
            if self._at.get((index, key)) == when:
                del self._at[index, key]
                keys.setdefault(index, set()).add(key)
        return keys

    def next(self) -> float | None:
        """Return the time of the earliest timer."""
        while self._heap and self._at.get(self._heap[0][1:]) != self._heap[0][0]:
            heapq.heappop(self._heap)
        return self._heap[0][0] if self._heap else None

    def clear(self) -> None:
        self._heap.clear()
        self._at.clear()


class Planner:
    """Runs the reconcilers on the in-memory cluster state and stages their changes. This is the part of the control
    loop that does no I/O, so the simulation tests use it too."""

    def __init__(self, state: State, reconcilers: Sequence[Reconciler]) -> None:
        self._state = state
        self._reconcilers = reconcilers
        self.timers = Timers()
        self._pending: list[set[Key]] = [set() for _ in reconcilers]

    def everything(self) -> None:
        """Queue all objects for every reconciler. This is done when a leader starts or the state was reloaded."""
        self.timers.clear()
        for index, reconciler in enumerate(self._reconcilers):
            self._pending[index] = set(reconciler.everything(self._state.view))

    def note(self, changes: Iterable[Changed]) -> None:
        """Queue the items (such as services or nodes) that each reconciler must check because of these changes."""
        for changed in changes:
            for index, reconciler in enumerate(self._reconcilers):
                self._pending[index].update(reconciler.keys(changed, self._state.view))

    def wake(self, now: float) -> None:
        for index, keys in self.timers.due(now).items():
            self._pending[index] |= keys

    @property
    def idle(self) -> bool:
        """Return whether no reconciler has queued work."""
        return not any(self._pending)

    def sweep(self, now: float, budget: float = math.inf) -> None:
        """Run the reconcilers in order until none has queued work, at most MAX_SWEEPS times. No further pass starts
        once they have changed `budget` objects."""
        end = self._state.staging + budget
        for _ in range(MAX_SWEEPS):
            if self.idle or self._state.staging >= end:
                return
            for index, reconciler in enumerate(self._reconcilers):
                self._run_reconciler(index, reconciler, now)
        log.warning(
            "the reconcilers still have work left after %d iterations; continuing after a pause", MAX_SWEEPS
        )

    def _run_reconciler(self, index: int, reconciler: Reconciler, now: float) -> None:
        keys, self._pending[index] = sorted(self._pending[index]), set()
        if not keys:
            return
        plan = reconciler.plan(self._state.view, keys, now)
        self.timers.replace(index, keys, plan)
        self.note(self._stage(plan, now))

    def _stage(self, plan: Plan, now: float) -> list[Changed]:
        changes = [self._state.stage(kind_of(obj), obj.id, stamped(obj, now)) for obj in plan.puts]
        changes += [self._state.stage(kind_of(obj), obj.id, None) for obj in plan.deletes]
        return [changed for changed in changes if changed is not None]
