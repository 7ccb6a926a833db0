"""The leader's control loop (reconciliation loop), which moves the cluster toward its desired state.

Only this loop writes the cluster state. User requests and agents' status reports arrive as *mutations*: functions that
change that state. One iteration of the loop is called a *round*, and has three steps:

1. Apply the waiting mutations in memory. This is called *staging*.
2. Run the reconcilers that these changes affect or whose timers are due, until none has more to do. Each reconciler
   sees the changes of the earlier ones.
3. Commit all changes in one compare-and-set transaction, which fails if this manager is no longer the leader.

A new service is therefore created, allocated and scheduled in one Raft write. All status reports that arrive during one
write are committed together in the next.

If the commit fails, the round is rolled back. Its requests are retried after a write conflict, and fail otherwise. If
the commit times out, its outcome is unknown, so the state is reloaded from the store before the loop does anything
else. A round that is too large for one transaction is split into several, and the first holds all changes by mutations.
"""

import asyncio
import logging
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine, Generator, Iterable, Mapping, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any

from manager.core.planner import Planner, Transaction
from manager.core.state import Changed, Reconciler, State, View
from manager.store import NOT_LEADING, Change, Delete, Deposed, Fence, Put, StaleWrite, Store
from manager.store.layout import CommitTooLarge
from pyswarm.errors import Conflict, Invalid, Unavailable
from pyswarm.identity.mentions import mention_stack
from pyswarm.objects import Kind, Network, Object, Service, kind_of
from pyswarm.plumbing.clock import Clock
from pyswarm.plumbing.concurrency import within
from pyswarm.plumbing.retrying import retry
from pyswarm.status.phrases import phrase
from pyswarm.transport.wire import with_version

log = logging.getLogger(__name__)

MAX_CHANGES = 2_000
"""The maximum number of objects per store transaction. A larger batch of changes is committed in parts of this size,
with the users' requests first."""
MAX_PLANNED = 250
"""Once the reconcilers have changed this many objects in a round, their remaining work waits for the next."""
MAX_STAGING = 0.25
"""Once a round has spent this many seconds on requests, the other requests wait for the next."""
LEADERSHIP_LOST = "this manager lost leadership while the write was in progress: check whether it was applied"
SHORT_ROUND, MAX_PAUSE = 0.005, 0.2
"""If an iteration of the control loop blocks the process for more than `SHORT_ROUND` seconds, the loop then pauses for
as long as it blocked, up to `MAX_PAUSE` seconds. This leaves time for heartbeats, the leader's lease and client
streams, and lets new requests be batched into the next iteration."""
RELOAD_RETRY_DELAY = 0.2
"""Seconds between attempts to reach an unresponsive store."""
UNSETTLED_PAUSE = 0.1
"""Seconds before the control loop's next iteration if the reconcilers still had work left after the last one."""
MAX_SLEEP = 10.0
"""The longest sleep in seconds, so that changes of the system clock are noticed."""
CLOCK_TOLERANCE = 1.0
"""The largest backward clock step, in seconds, that is handled by waiting for the clock to catch up."""
MAX_ATTEMPTS = 5
"""How many times a request is tried, when its write conflicts with a concurrent change, before it fails."""


type Mutation[T] = Callable[[Transaction], T]
Observer = Callable[[int, Sequence[Changed]], None]
"""A callback that runs after every commit. It gets the store revision and the changed objects, with their new version
numbers. During the call, the in-memory state has no uncommitted changes. It must not block."""


_requester: ContextVar[str] = ContextVar("requester", default="")


@contextmanager
def requested_by(name: str) -> Generator[None]:
    """Attribute the changes that this asyncio task submits to a user, or with "" to the managers."""
    token = _requester.set(name)
    try:
        yield
    finally:
        _requester.reset(token)


@dataclass(slots=True)
class _Request[T]:
    mutation: Mutation[T]
    done: asyncio.Future[T]
    by: str
    result: T | None = None
    error: Exception | None = None
    """The error that the mutation raised. Like a result, it is reported only after the round has been committed,
    because it may be caused by stale state or by another request's uncommitted change."""
    attempts: int = 0


class Controller:
    """The leader's control loop for one store. `run` continues until it is cancelled, or raises Deposed when this
    manager loses leadership."""

    def __init__(
        self,
        store: Store,
        state: State,
        reconcilers: Sequence[Reconciler],
        clock: Clock,
        fence: Fence | None = None,
        confirm: Callable[[], Awaitable[None]] | None = None,
        set_forward: Callable[[Transaction, float], None] | None = None,
        one_member: Callable[[], bool] = bool,
        publish: Callable[[int], None] = lambda revision: None,
    ) -> None:
        """Create the control loop. Its callbacks include:

        - `confirm` verifies that this manager is still the leader.
        - `set_forward` is called after the system clock has jumped forward, with the size of the jump in seconds. It
          shifts stored timestamps, so that timeouts do not expire early.
        - `publish` announces whether the in-memory state is known to be current without asking the store. It gets the
          store's revision if so, and 0 if not.
        """
        self._store = store
        self.state = state
        self._clock = clock
        self._fence = fence
        self._confirm = confirm
        self._one_member = one_member
        """Returns whether the store has a single member."""
        self._publish = publish
        self._planner = Planner(state, reconcilers)
        self._inbox: deque[_Request[Any]] = deque()
        self._wakeup = asyncio.Event()
        self._observers: list[Observer] = []
        self._settled = asyncio.Event()
        """Wakes the readers that wait for a commit to finish. Each time it is set, a fresh event takes its place."""
        self._in_round = False
        self._closed = False
        self._reload_needed = True
        self._unbatched_rounds = 0
        """The number of upcoming loop iterations that handle only one request each, because a batch of requests was too
        large for one transaction."""
        self._stale_in_a_row = 0
        self._busy = 0.0
        """Seconds for which the control loop's current iteration has blocked the event loop."""
        self._set_forward = set_forward
        self._latest, self._latest_monotonic = 0.0, 0.0
        """The time of the control loop's last iteration, on the wall clock and on the monotonic clock."""
        self._clock_jump = 0.0
        """Seconds by which the system clock has jumped forward since the last commit."""
        self._written: dict[tuple[Kind, str], Object] = {}
        """The objects that the current round (iteration of the control loop) has created or updated so far."""
        self._committed = False
        """Whether the current round has committed a store transaction. One that only deletes objects counts too."""
        self._removed_by: dict[tuple[Kind, str], str] = {}
        """The users who requested the removals that are still under way."""
        self._requested_by: dict[tuple[Kind, str], dict[str, None]] = {}
        """The users who requested each change in the control loop's current iteration."""
        self.loaded = asyncio.Event()
        """Set once the state was read from the store for the first time."""

    @property
    def store(self) -> Store:
        """The store, for bundles' chunks, which are not part of the state. Writes must carry `fence`."""
        return self._store

    @property
    def clock(self) -> Clock:
        return self._clock

    @property
    def fence(self) -> Fence | None:
        return self._fence

    async def read[T](self, query: Callable[[View], T]) -> T:
        """Call the function `query` with the committed cluster state, and return its result. Waits while changes are
        uncommitted or a commit's outcome is unknown, because the in-memory state then differs from the store. Raises
        Deposed once this manager is no longer the leader."""
        while (self._in_round or self._reload_needed) and not self._closed:
            await self._settled.wait()
        if self._closed:
            raise Deposed(NOT_LEADING)
        return query(self.state.view)

    async def read_latest[T](self, query: Callable[[View], T]) -> T:
        """Like `read`, but linearizable: it also confirms that this manager was still the leader, so a manager that
        stalled past its lease does not return stale data. The same holds for an error that `query` raises, such as
        NotFound. Raises Unavailable."""
        view = await self.read(lambda view: view)
        single_manager = self._is_single_manager()
        try:
            return query(view)
        finally:
            if self._confirm is not None and not single_manager:
                await self._confirm()

    async def until(self, condition: Callable[[View], bool]) -> None:
        """Wait until the committed state meets `condition`, which is checked after each iteration of the control loop.
        Raises Deposed."""
        while not await self.read(condition):
            await self._settled.wait()

    def _is_single_manager(self) -> bool:
        return self._one_member() and _one_manager(self.state.view)

    def observe(self, observer: Observer) -> None:
        self._observers.append(observer)

    def unobserve(self, observer: Observer) -> None:
        self._observers.remove(observer)

    @contextmanager
    def on_change(self, matches: Callable[[Changed], bool], wake: Callable[[], None]) -> Generator[None]:
        """While the block runs, call `wake` after each commit that has a matching change."""

        def observer(_revision: int, changes: Sequence[Changed]) -> None:
            if any(map(matches, changes)):
                wake()

        self.observe(observer)
        try:
            yield
        finally:
            self.unobserve(observer)

    async def submit[T](self, mutation: Mutation[T]) -> T:
        """Run the function `mutation` in the control loop's next transaction, and return its result once that is
        committed. Raises the error of the mutation or the commit, or Deposed once this manager is no longer the leader.
        The function may be run again if the transaction fails."""
        if self._closed:
            raise Deposed(NOT_LEADING)
        request: _Request[T] = _Request(
            mutation, asyncio.get_running_loop().create_future(), _requester.get()
        )
        self._inbox.append(request)
        self._wakeup.set()
        return await request.done

    async def run(self) -> None:
        try:
            while True:
                if self._reload_needed:
                    await self._exclusively(self._reload())
                await self._exclusively(self._round())
                if self._busy > SHORT_ROUND:
                    await asyncio.sleep(min(self._busy, MAX_PAUSE))
                if self._reload_needed or self._inbox:
                    continue
                if self._planner.idle:
                    await self._wait()
                else:
                    await asyncio.sleep(UNSETTLED_PAUSE)
        finally:
            self._closed = True
            self._publish(0)
            self._answer_readers()
            for request in self._inbox:
                _fail(request, Deposed(NOT_LEADING))

    async def _exclusively(self, work: Coroutine[None, None, None]) -> None:
        """Run `work` while readers of the cluster state wait, so that they never see its uncommitted changes."""
        self._in_round = True
        self._publish(0)
        try:
            await work
            if not self._reload_needed and self._is_single_manager():
                self._publish(self.state.revision)
        finally:
            self._in_round = False
            self._answer_readers()

    def _answer_readers(self) -> None:
        settled, self._settled = self._settled, asyncio.Event()
        settled.set()

    async def _wait(self) -> None:
        due = self._planner.timers.next()
        timeout = MAX_SLEEP if due is None else min(max(0.0, due - self._clock.now()), MAX_SLEEP)
        await within(timeout, self._wakeup.wait())
        self._wakeup.clear()

    async def _reload(self) -> None:
        """Reload the whole state from the store, and notify the observers of the differences."""
        known = {(kind_of(o), o.id): o for o in self.state.view.objects()}
        if self._stale_in_a_row > 1:
            await asyncio.sleep(RELOAD_RETRY_DELAY)
        listing = await retry(
            self._store.list,
            Unavailable,
            pause=RELOAD_RETRY_DELAY,
            report=lambda error: log.warning("the store is unavailable: %s", error),
        )
        self.state.load(listing.objects, listing.revision)
        self._planner.everything()
        self._reload_needed = False
        new = {(kind_of(o), o.id): o for o in listing.objects}
        changes = [Changed(known.get(key), obj) for key, obj in new.items() if known.get(key) != obj]
        changes += [Changed(obj, None) for key, obj in known.items() if key not in new]
        if changes:
            self._notify_observers(listing.revision, changes)
        self.loaded.set()

    async def _round(self) -> None:
        now, started = self._time(), self._clock.monotonic()
        accepted: list[_Request[Any]] = []
        self._written, self._requested_by, self._committed = {}, {}, False
        try:
            self._accept(accepted, now)
            requested = self.state.staging
            self._compensate_clock_jump(now)
            self._planner.wake(now)
            self._planner.sweep(now, MAX_PLANNED)
            self._busy = self._clock.monotonic() - started
            if self._busy > SHORT_ROUND:
                await asyncio.sleep(0)  # yield first: encoding the changes may take as long as planning did
            await self._commit(requested)
            if accepted and not self._committed and self._confirm is not None:
                await self._confirm()  # nothing was written, so their results come from memory
        except (StaleWrite, CommitTooLarge, Unavailable) as error:
            self._failed(accepted, error)
            if isinstance(error, Deposed):
                raise
            return
        except BaseException:
            # Leadership was lost during the commit. Only the next leader knows whether it was applied.
            self._failed(accepted, Unavailable(LEADERSHIP_LOST))
            raise
        self._stale_in_a_row, self._clock_jump = 0, 0.0
        self._answer(accepted)

    def _time(self) -> float:
        """Return the current time for this iteration of the control loop.

        If the system clock was set back by at most `CLOCK_TOLERANCE` seconds, the previous iteration's time is
        returned, so that time does not run backwards. If it was set back further, the clock's new time is returned.
        Every object is then reconciled again, because timers and stored timestamps now lie in the future."""
        now, running = self._clock.now(), self._clock.monotonic()
        gone = now - self._latest
        if gone < -CLOCK_TOLERANCE:
            log.warning("this machine's clock was set back by %.0f s", -gone)
            self._planner.everything()
            self._latest = now
        elif self._latest and gone - (running - self._latest_monotonic) > CLOCK_TOLERANCE:
            self._clock_jump += gone - (running - self._latest_monotonic)
            log.warning("this machine's clock was set forward by %.0f s", self._clock_jump)
        self._latest, self._latest_monotonic = max(now, self._latest), running
        return self._latest

    def _compensate_clock_jump(self, now: float) -> None:
        """Shift stored timestamps after the system clock jumped forward, so that running timeouts do not expire
        early."""
        if self._clock_jump and self._set_forward is not None:
            transaction = Transaction(self.state, now)
            self._set_forward(transaction, self._clock_jump)
            self._planner.note(transaction.changes)

    def _accept(self, accepted: list[_Request[Any]], now: float) -> None:
        """Apply waiting requests to the in-memory state, as many as fit in one store transaction, and add them to
        `accepted`. The remaining requests wait for the control loop's next iteration."""
        limit = 1 if self._unbatched_rounds else len(self._inbox)
        self._unbatched_rounds = max(0, self._unbatched_rounds - 1)
        end = self._clock.monotonic() + MAX_STAGING
        while self._inbox and len(accepted) < limit and self.state.staging < MAX_CHANGES:
            request = self._inbox.popleft()
            if not request.done.done():  # its caller may have been cancelled
                self._stage(request, now)
                accepted.append(request)
            if self._clock.monotonic() > end:
                return

    def _answer(self, accepted: Iterable[_Request[Any]]) -> None:
        """Give each request of a committed round the result or the error of its mutation."""
        for request in accepted:
            if request.error is not None:
                _fail(request, request.error)
            elif not request.done.done():
                request.done.set_result(_refreshed(self.state, self._written, request.result))

    def _failed(self, accepted: list[_Request[Any]], error: Exception) -> None:
        """Handle a failed commit: roll back the uncommitted changes, and fail or requeue the commit's requests
        (`accepted`).

        There is one exception. A large commit is split into several store transactions, and the first holds all changes
        that the requests asked for. If only a later transaction failed, the requests have taken effect and are reported
        as successful.
        """
        self.state.rollback()
        self._reload_needed = True
        log.warning("could not commit the control loop's changes to the store: %s", error)
        if self._committed:
            self._answer(accepted)
        elif isinstance(error, StaleWrite):
            self._stale_in_a_row += 1
            self._requeue(accepted, error)
        elif isinstance(error, CommitTooLarge) and len(accepted) > 1:
            self._unbatched_rounds = len(accepted)
            self._inbox.extendleft(reversed(accepted))
        elif isinstance(error, CommitTooLarge):
            for request in accepted:
                _fail(
                    request,
                    Invalid(
                        f"the request is too large for one transaction, split it into smaller requests: {error}"
                    ),
                )
            if not accepted:
                raise error
        else:
            for request in accepted:
                _fail(request, error)

    def _requeue(self, accepted: list[_Request[Any]], error: StaleWrite) -> None:
        """Queue requests for another attempt after their commit hit a write conflict. A request that has been tried
        `MAX_ATTEMPTS` times fails with Conflict instead."""
        for request in reversed(accepted):
            request.attempts += 1
            if request.attempts < MAX_ATTEMPTS:
                self._inbox.appendleft(request)
            else:
                text = "the request kept conflicting with concurrent changes, try again: {}"
                cause = mention_stack("", str(error))  # it may be about another request of the same round
                _fail(request, Conflict(phrase(text, cause)))

    def _stage(self, request: _Request[Any], now: float) -> None:
        transaction = Transaction(self.state, now)
        try:
            request.result, request.error = request.mutation(transaction), None
        except Exception as error:
            transaction.undo()
            request.error = error
            return
        self._planner.note(transaction.changes)
        if by := transaction.by or request.by:
            for changed in transaction.changes:
                self._requested_by.setdefault((kind_of(changed.obj), changed.obj.id), {})[by] = None

    async def _commit(self, requested: int) -> None:
        """Commit the staged changes. The first `requested` of them come from users' requests, and are committed
        together in one transaction."""
        staged = self.state.staged()
        changes = [(index, change) for index, row in enumerate(staged) if (change := _change(*row[2:]))]
        if not changes:
            self.state.rollback()
            return
        atomic_count = sum(index < requested for index, _ in changes)
        revision = await self._write([change for _, change in changes], atomic_count)
        final = self._written
        self.state.settle([*_untouched(staged, final), *final.values()], revision)
        committed = [changed for row in staged if (changed := _final(row, final, self._requested_by))]
        self._notify_observers(revision, [self._with_remover(changed) for changed in committed])

    def _with_remover(self, changed: Changed) -> Changed:
        """Attribute a deferred deletion to the user who requested it. A new leader does not know that user."""
        if _awaits_removal(changed.after):
            if changed.by and not _awaits_removal(changed.before):
                self._removed_by[kind_of(changed.obj), changed.obj.id] = changed.by
        elif _awaits_removal(changed.before):
            remover = self._removed_by.pop((kind_of(changed.obj), changed.obj.id), "")
            if remover and changed.after is None:
                return Changed(changed.before, None, remover)
        return changed

    async def _write(self, changes: Sequence[Change], atomic_count: int) -> int:
        """Commit the changes in as few transactions as possible. The first transaction holds at least the first
        `atomic_count` changes."""
        first = max(atomic_count, MAX_CHANGES)
        starts = [0, *range(first, len(changes), MAX_CHANGES)]
        parts = deque(
            changes[start:end] for start, end in zip(starts, [*starts[1:], len(changes)], strict=True)
        )
        revision = 0
        while parts:
            part = parts.popleft()
            try:
                revision = await self._store.commit(part, self._fence)
            except CommitTooLarge:
                cut = len(part) // 2 if not atomic_count else atomic_count if atomic_count < len(part) else 0
                if not cut:
                    raise
                parts.extendleft((part[cut:], part[:cut]))
                continue
            atomic_count, self._committed = 0, True
            for change in part:
                if isinstance(change, Put):
                    obj = with_version(change.obj, revision)
                    self._written[kind_of(obj), obj.id] = obj
        return revision

    def _notify_observers(self, revision: int, changes: Sequence[Changed]) -> None:
        for observer in tuple(self._observers):
            observer(revision, changes)


_Staged = tuple[Kind, str, Object | None, Object | None]
_Final = Mapping[tuple[Kind, str], Object]


def _untouched(staged: Iterable[_Staged], final: _Final) -> list[Object]:
    """Return the stored versions of the objects that were staged for writing but turned out to be unchanged. The commit
    skips such objects, so they keep their version number."""
    return [
        before
        for kind, id, before, after in staged
        if before is not None and after is not None and (kind, id) not in final
    ]


def _awaits_removal(obj: Object | None) -> bool:
    if isinstance(obj, Service):
        return obj.pending_delete or obj.retiring
    return isinstance(obj, Network) and obj.pending_delete


def _final(row: _Staged, final: _Final, by: Mapping[tuple[Kind, str], Iterable[str]]) -> Changed | None:
    """Return the change notification for one object after a commit, or None if the commit did not write that object.

    `row` is the change as it was made in memory. `final` holds the objects as they were written to the store.
    """
    kind, id, before, after = row
    written = final.get((kind, id))
    if written is None and (after is not None or before is None):
        return None
    return Changed(before, written, " and ".join(by.get((kind, id), ())))


def _change(before: Object | None, after: Object | None) -> Change | None:
    """Return the store change from the committed object to the staged one, or None if they are the same."""
    version = before.meta.version if before is not None else 0
    if after is None:
        return Delete(before) if before is not None else None
    if before is not None and _same_except_meta(before, after):
        return None
    return Put(with_version(after, version))


def _same_except_meta(one: Object, other: Object) -> bool:
    """Return whether two versions of an object differ only in metadata, so that nothing needs to be written.

    Returns False if `other` has an earlier `updated_at` than `one`. That is a correction for clock skew, which must be
    written (see `manager.core.clock_skew`).
    """
    return one is other or (
        other.meta.updated_at >= one.meta.updated_at
        and all(
            getattr(one, name) == getattr(other, name) for name in one.__dataclass_fields__ if name != "meta"
        )
    )


def _refreshed(state: State, written: _Final, result: Any) -> Any:  # Any: mutations can return any type
    """Update a request's return value after the commit. If `result` is a store object such as a service, return the
    committed copy, which has the final version number. Any other value is returned unchanged."""
    if hasattr(result, "meta") and hasattr(result, "id"):
        key = (kind_of(result), result.id)
        return written.get(key) or state.view.get(*key) or result
    return result


def _fail(request: _Request[Any], error: Exception) -> None:
    if not request.done.done():
        request.done.set_exception(error)


def _one_manager(view: View) -> bool:
    """Return whether the cluster state lists exactly one manager. If so, no other member can be in the middle of
    joining etcd, because the leader always records a node as a manager before adding it to etcd."""
    return sum("manager" in (n.role, n.spec.role) or n.manager_status is not None for n in view.nodes()) == 1
