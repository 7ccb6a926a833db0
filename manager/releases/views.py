"""Reads a stored `StackRevision` as four views: its request, scope, progress and outcome. Does no I/O.

Each field of the record identifies it or belongs to one view, which a test checks. A view has attributes only
for the fields that decisions use. `updated` writes changed views back to the record."""

from collections.abc import Collection, Iterable, Set
from dataclasses import dataclass, replace
from typing import Self

from pyswarm.objects import InheritedChanges, Reason, Rescaling, RevisionState, RevisionTrigger, StackRevision
from pyswarm.status.codes import Code


@dataclass(frozen=True, slots=True)
class RevisionRequest:
    """Who asked for which specs, and with which options."""

    trigger: RevisionTrigger
    is_rollback: bool
    atomic: bool
    timeout: float

    @classmethod
    def of(cls, revision: StackRevision) -> Self:
        return cls(revision.trigger, bool(revision.restores), revision.atomic, revision.timeout)

    @property
    def deploys_files(self) -> bool:
        """Whether the specs come from Compose files."""
        return self.trigger in ("deploy", "web", "git")

    @property
    def edits_services(self) -> bool:
        """Whether the specs are those that were running, with changes to single services."""
        return self.trigger in ("service", "image")


@dataclass(frozen=True, slots=True, kw_only=True)
class RevisionScope:
    """The services that a revision answers for. Each service that it leaves in the stack is awaited or excused."""

    awaited: frozenset[str] = frozenset()
    """The services that must converge. The record calls them `services`."""
    excused: frozenset[str] = frozenset()
    """The services that were already unhealthy, and do not decide the outcome."""
    changed: frozenset[str] = frozenset()
    """The services that the revision creates, updates or removes."""
    created: frozenset[str] = frozenset()
    """The changed services that are new. A rollback removes them."""
    rescaled: tuple[Rescaling, ...] = ()
    guard: InheritedChanges | None = None
    working_routes: frozenset[str] = frozenset()
    """The addresses of the routes that must still work afterwards."""

    @classmethod
    def of(cls, revision: StackRevision) -> Self:
        return cls(
            awaited=frozenset(revision.services),
            excused=frozenset(revision.excused),
            changed=frozenset(revision.changed),
            created=frozenset(revision.created),
            rescaled=revision.rescaled,
            guard=revision.guard,
            working_routes=frozenset(revision.working_routes),
        )

    def stored_in(self, revision: StackRevision) -> StackRevision:
        return replace(
            revision,
            services=tuple(sorted(self.awaited)),
            excused=tuple(sorted(self.excused)),
            changed=tuple(sorted(self.changed)),
            created=tuple(sorted(self.created)),
            rescaled=self.rescaled,
            guard=self.guard,
            working_routes=tuple(sorted(self.working_routes)),
        )

    @property
    def inherited(self) -> frozenset[str]:
        """The services whose atomic change the revision took over from a revision that it superseded."""
        return frozenset(self.guard.services if self.guard else ())

    @property
    def removed(self) -> frozenset[str]:
        """The services that a revision in progress removes. It awaits every other service that it changes."""
        return self.changed - self.awaited

    @property
    def involved(self) -> frozenset[str]:
        """The services that a rollback of the revision may have to restore."""
        return self.awaited | self.excused | self.changed | self.inherited

    def inherited_since(self, names: Set[str]) -> int | None:
        """If any of these services is inherited, return the number of the first revision that was taken over."""
        return self.guard.since if self.guard and self.inherited & names else None

    def excusing(self, failing: Set[str]) -> Self:
        """Return the scope with exactly these services excused."""
        return replace(self, awaited=self.awaited - failing, excused=frozenset(failing))

    def with_changes_of(self, attempt: RevisionScope) -> Self:
        """Return the scope as answering for the changes that an earlier attempt made."""
        return replace(self, changed=attempt.changed, created=attempt.created, rescaled=attempt.rescaled)

    def without_rescaling(self, names: Collection[str]) -> Self:
        return replace(self, rescaled=tuple(each for each in self.rescaled if each.service not in names))

    def merged_with(self, later: RevisionScope) -> RevisionScope:
        """Return the scope of one revision that makes both changes. The later one excuses no awaited service."""
        return RevisionScope(
            awaited=later.awaited | (later.excused & self.awaited),
            excused=later.excused - self.awaited,
            changed=self.changed | later.changed,
            created=self.created | later.created,
            rescaled=(*self.rescaled, *later.rescaled),
            guard=later.guard,
            working_routes=self.working_routes | later.working_routes,
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class RevisionProgress:
    """How far a revision has got. Its methods are the transitions between states."""

    state: RevisionState
    applied_at: float
    finished_at: float
    commands: tuple[str, ...]
    """The services whose `pre_deploy` command has yet to succeed, in order. The record calls them `pre_deploy`."""
    job: str
    """The id of the job that runs the first of these commands."""
    started_early: tuple[str, ...]
    """The ids of the new services that were created for a command. They are removed if a command fails."""
    not_started: tuple[str, ...]
    """The names of the new services that the latest command ran without. They only explain its failure."""

    @classmethod
    def of(cls, revision: StackRevision) -> Self:
        return cls(
            state=revision.state,
            applied_at=revision.applied_at,
            finished_at=revision.finished_at,
            commands=revision.pre_deploy,
            job=revision.job,
            started_early=revision.started_early,
            not_started=revision.not_started,
        )

    def stored_in(self, revision: StackRevision) -> StackRevision:
        return replace(
            revision,
            state=self.state,
            applied_at=self.applied_at,
            finished_at=self.finished_at,
            pre_deploy=self.commands,
            job=self.job,
            started_early=self.started_early,
            not_started=self.not_started,
        )

    def waiting_for(self, commands: tuple[str, ...]) -> Self:
        return replace(self, state="pre_deploy", commands=commands)

    def command_started(self, job: str, started_early: Iterable[str], not_started: Iterable[str]) -> Self:
        early = (*self.started_early, *started_early)
        return replace(self, job=job, started_early=early, not_started=tuple(not_started))

    def job_removed(self) -> Self:
        return replace(self, job="")

    def command_succeeded(self) -> Self:
        return replace(self, commands=self.commands[1:])

    def applied(self, now: float) -> Self:
        return replace(self, state="deploying", applied_at=now, started_early=())

    def ended(self, state: RevisionState, now: float) -> Self:
        return replace(self, state=state, finished_at=now)


@dataclass(frozen=True, slots=True, kw_only=True)
class RevisionOutcome:
    """What came of a revision: why it failed, whether that was undone, and which of its services worked."""

    failure: Reason | None
    """The record calls it `reason`."""
    rolled_back_by: int
    rollback_refusal: Reason | None
    worked: frozenset[str]
    """The services whose version was seen to work, even if the revision failed. A rollback may restore them."""

    @classmethod
    def of(cls, revision: StackRevision) -> Self:
        return cls(
            failure=revision.reason,
            rolled_back_by=revision.rolled_back_by,
            rollback_refusal=revision.rollback_refusal,
            worked=frozenset(revision.worked),
        )

    def stored_in(self, revision: StackRevision) -> StackRevision:
        return replace(
            revision,
            reason=self.failure,
            rolled_back_by=self.rolled_back_by,
            rollback_refusal=self.rollback_refusal,
            worked=tuple(sorted(self.worked)),
        )

    def with_worked(self, names: Iterable[str]) -> Self:
        return replace(self, worked=self.worked.union(names))


@dataclass(frozen=True, slots=True)
class RevisionViews:
    """A revision's four views, and the rules that need more than one of them."""

    request: RevisionRequest
    scope: RevisionScope
    progress: RevisionProgress
    outcome: RevisionOutcome

    @property
    def guarded(self) -> frozenset[str]:
        """The services that a failure of the revision can roll back."""
        return self._atomic_changes | self.scope.inherited

    @property
    def undone(self) -> frozenset[str]:
        """The services that the revision's failure rolls back; none if it has not failed."""
        failure, scope = self.outcome.failure, self.scope
        if failure is None:
            return frozenset()
        if failure.code == Code.RELEASE_CANCELLED:
            return scope.inherited if self.request.is_rollback else scope.inherited | scope.changed
        if failure.find(Code.DOMAIN_BROKEN):  # any of the changes may be the cause
            return self.guarded
        # Inherited changes are judged first, so they have worked if the failed service is the revision's own.
        own_failed = failure.argument("service") in scope.changed - scope.inherited
        separable = self._atomic_changes.isdisjoint(scope.inherited)
        return self._atomic_changes if own_failed and separable else self.guarded

    @property
    def in_doubt(self) -> frozenset[str]:
        """The services that cannot count as having worked, even if healthy, because they stand or fall together."""
        if self.progress.state == "superseded":
            return self.guarded
        return self.undone if self.outcome.rolled_back_by else frozenset()

    @property
    def _atomic_changes(self) -> frozenset[str]:
        return self.scope.changed if self.request.atomic else frozenset()


def views(revision: StackRevision) -> RevisionViews:
    return RevisionViews(
        RevisionRequest.of(revision),
        RevisionScope.of(revision),
        RevisionProgress.of(revision),
        RevisionOutcome.of(revision),
    )


def updated(
    revision: StackRevision, *changed: RevisionScope | RevisionProgress | RevisionOutcome
) -> StackRevision:
    """Return the record with these views in place of its own."""
    for view in changed:
        revision = view.stored_in(revision)
    return revision
