"""No transaction has a refusing risk that its writer has not accepted, and a refusal changes nothing.

The control loop passes every transaction to `Judge`, which asks the table of risks itself. What a user has accepted
comes from her command line. What the leader stores of that must agree, and then counts for the writes that it makes
later on her behalf."""

from collections.abc import Callable, Collection, Generator, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from functools import partial

from manager import risks as manager_risks
from manager.core.controller import Controller, Mutation
from manager.core.factory import ObjectFactory
from manager.core.planner import Transaction
from manager.core.staged import Staged
from pyswarm.objects import GitSource, Service, StackRevision, Task, Volume
from pyswarm.status.risks import RISK_NAMES, name_refusing
from tests.sim.invariants import Violated

ACCEPTED_BY_UNDO = frozenset({"database-left-behind"})
"""An automatic rollback gives up what the failed release wrote to its own mounts, and nothing else."""
LEADERS_WRITERS = ("an automatic rollback", "the step after pre_deploy")
"""A command may hasten their writes, which are not its own."""


@dataclass(slots=True)
class Command:
    """One run of the command line or of a git job."""

    accepted: Collection[str] = ()
    changed: set[str] = field(default_factory=set[str])
    """The services and volumes that it has changed."""


_COMMAND = ContextVar[Command | None]("command", default=None)


@contextmanager
def running(command: Command) -> Generator[None]:
    """Attribute to the command the transactions of this task, and of the tasks that it starts."""
    token = _COMMAND.set(command)
    try:
        yield
    finally:
        _COMMAND.reset(token)


class JudgedController(Controller):
    def __init__(self, judge: Judge, *args, **kwargs) -> None:
        super().__init__(*args, **kwargs)
        self._judge = judge
        self._last: tuple[Transaction, Command | None]

    async def submit[T](self, mutation: Mutation[T]) -> T:
        return await super().submit(partial(self._run, mutation, _COMMAND.get()))

    def _run[T](self, mutation: Mutation[T], command: Command | None, tx: Transaction) -> T:
        self._last = tx, command
        return mutation(tx)

    def _stage(self, request, now: float) -> None:
        """Judge what the request leaves to be committed, also if it has failed."""
        super()._stage(request, now)
        self._judge.check(*self._last)


@dataclass(frozen=True, slots=True)
class Judge:
    factory: ObjectFactory
    fail: Callable[[BaseException], None]
    exercised: set[str]

    def check(self, tx: Transaction, command: Command | None) -> None:
        if not all(isinstance(change.obj, Task) for change in tx.changes):
            for problem in self._find_problems(tx, command):
                self.fail(Violated(f"acceptance: {problem}"))

    def _find_problems(self, tx: Transaction, command: Command | None) -> Iterator[str]:
        staged = Staged(tx, self.factory)
        if command is None and any(before.move for before, _ in staged.updated(Volume)):
            return  # the table takes each step of a move for its start, which has been judged
        if command is None and any(_is_found_on_disk(*pair) for pair in staged.updated(Volume)):
            return  # only the record changes, and the data's invariants judge whether it now names the right node
        writer, accepted, revision = _identify(staged, command)
        is_release = revision is not None and revision.applied_at and revision.trigger != "service"
        is_rollback = revision is not None and revision.trigger == "rollback"
        stack = revision.stack if is_release else ""
        risks = manager_risks.find(Staged(tx, self.factory, stack, is_rollback=is_rollback))
        names = set(name_refusing(risks))
        if refused := sorted(names - accepted):
            yield f"{writer} goes ahead despite {refused}: {[risk.text for risk in risks]}"
        if revision is not None and (unrecorded := sorted(names.difference(revision.accepted_risks))):
            yield f"revision {revision.number} does not record {unrecorded}"
        for kind in (StackRevision, GitSource):
            for before, after in staged.changed(kind):
                if (
                    before is None
                    and isinstance(after, StackRevision)
                    and after.started_at < tx.now
                    and is_rollback
                ):
                    continue  # a removed stack gets its history back
                if invented := sorted(_read_accepted(after) - _read_accepted(before) - accepted):
                    yield f"{after.id} records {invented}, which {writer} has not accepted"
        for _, source in staged.changed(GitSource):
            if _read_accepted(source) and not source.requested:
                yield f"{source.id} keeps an acceptance after its deploy"
        self.exercised.update(f"acceptance: {writer} with {name}" for name in names)
        if command is not None and writer not in LEADERS_WRITERS:
            command.changed.update(_list_changed(staged))


def _is_found_on_disk(before: Volume, after: Volume) -> bool:
    """Return whether the check of the disks has corrected a restored record's home node."""
    checked = set(before.unchecked_nodes) - set(after.unchecked_nodes)
    return after.node_id != before.node_id and after.node_id in checked


def _identify(staged: Staged, command: Command | None) -> tuple[str, set[str], StackRevision | None]:
    """Return the kind of writer, the risks that it accepts, and the revision that its change belongs to."""
    caller = ("a request", set(command.accepted)) if command else ("a worker", set[str]())
    for before, after in reversed(staged.changed(StackRevision)):
        if after is None or after.trigger == "existing":
            continue
        if before is None and after.automatic:
            return "an automatic rollback", set(ACCEPTED_BY_UNDO), after
        if before is not None and before.state == "pre_deploy":
            return "the step after pre_deploy", _read_accepted(before), after
        if before is None and after.trigger == "git":
            source = staged.tx.original(staged.view.get(GitSource, after.stack))
            return "a commit", _read_accepted(source), after
        if before is None and after.trigger == "image":
            return "an image update", set(), after
        if before is None or before.content != after.content:
            return *caller, after
    return *caller, None


def _read_accepted(record: StackRevision | GitSource | None) -> set[str]:
    return set(RISK_NAMES.intersection(record.accepted_risks if record else ()))


def _list_changed(staged: Staged) -> Iterator[str]:
    for before, after in (*staged.changed(Service), *staged.changed(Volume)):
        if before != after:
            yield (before or after).spec.name
