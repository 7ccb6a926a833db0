"""Decides what a release answers for: the services that judge it, and the changes that its failure undoes.

All functions are pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence, Set
from dataclasses import dataclass, replace

from manager.releases.content import comparable_spec
from pyswarm.objects import Guard, Reason, Rescaling, StackRevision
from pyswarm.specs import ServiceSpec
from pyswarm.status.codes import Code
from pyswarm.status.revisions import good_services

Specs = Mapping[str, ServiceSpec]
"""A stack's services by name."""


@dataclass(frozen=True, slots=True)
class Health:
    """The names of a stack's services, by their condition at one moment."""

    healthy: Set[str]
    proven: Set[str]
    """The healthy services that have also outlasted their monitor period."""
    failing: Set[str]
    """A service that is neither healthy nor failing is still starting."""


@dataclass(frozen=True, slots=True)
class Baseline:
    """A stack just before a change."""

    revision: StackRevision | None
    """The current revision."""
    recorded: Specs
    """That revision's services. They differ from `running` after scaling, or if a service rolled itself back."""
    running: Specs
    health: Health


def same_versions(first: Specs, second: Specs) -> set[str]:
    """Return the services that differ at most in their scale."""
    shared = first.keys() & second.keys()
    return {name for name in shared if comparable_spec(first[name]) == comparable_spec(second[name])}


def changed_services(before: Specs, after: Specs) -> set[str]:
    return {name for name in (*before, *after) if before.get(name) != after.get(name)}


def rescalings(before: Specs, after: Specs) -> tuple[Rescaling, ...]:
    return tuple(
        Rescaling(service=name, before=before[name].mode.replicas, after=spec.mode.replicas)
        for name, spec in after.items()
        if name in before and before[name].mode.replicas != spec.mode.replicas
    )


def closed(baseline: Baseline, now: float) -> StackRevision | None:
    """Return the current revision as the next change leaves it: with an outcome, and with the services that work."""
    revision = baseline.revision
    if revision is None:
        return None
    working = same_versions(baseline.recorded, baseline.running) & baseline.health.proven
    if revision.state == "deploying":
        state = "succeeded" if working.issuperset(revision.services) else "superseded"
        revision = replace(revision, state=state, finished_at=now)
    if revision.state == "superseded":
        working -= guarded(revision)  # they stand or fall together
    elif revision.rolled_back_by and revision.reason:
        working -= undone(revision, revision.reason)
    return replace(revision, worked=tuple(sorted({*revision.worked, *working})))


def scoped(revision: StackRevision, baseline: Baseline, after: Specs) -> StackRevision:
    """Return a new revision with its scope, which includes any `services` that it has.

    `baseline.revision` must be `closed`."""
    previous, before = baseline.revision or StackRevision(id="", state="succeeded"), baseline.running
    changed = changed_services(before, after)
    revision = replace(
        revision, created=tuple(sorted(after.keys() - before.keys())), rescaled=rescalings(before, after)
    )
    guard = inherited_guard(previous, changed if revision.restores else changed - after.keys())
    awaited = {*revision.services, *judged(baseline, changed, guard)} & after.keys()
    if not changed and previous.state != "succeeded" and not (previous.restores or revision.restores):
        # Another attempt at a release answers for that release's changes.
        changed = set(previous.changed)
        revision = replace(revision, created=previous.created, rescaled=previous.rescaled)
    worked = good_services(previous) & same_versions(baseline.recorded, after)
    return replace(
        revision,
        changed=tuple(sorted(changed)),
        services=tuple(sorted(awaited)),
        excused=tuple(sorted(after.keys() - awaited)),
        worked=tuple(sorted({*revision.worked, *worked})),
        guard=guard,
        timeout=revision.timeout or (previous.timeout if guard else 0.0),
    )


def judged(baseline: Baseline, changed: Set[str], guard: Guard | None) -> set[str]:
    """Return the services that decide a release's outcome: those that it changes, those that it could break, and those
    of the previous release that it takes over."""
    names = {*changed, *baseline.health.healthy, *(guard.services if guard else ())}
    previous = baseline.revision
    if previous is None:
        return names if changed else set(baseline.running)
    if previous.state != "succeeded" and not changed:
        return names | set(previous.services)
    if previous.state == "superseded":
        return names | (set(previous.services) - baseline.health.failing)
    return names


def retried(history: Sequence[StackRevision], digest: str) -> tuple[str, ...]:
    """If a deploy repeats the last one, and that did not succeed, return the services that had to converge."""
    last = next(
        (revision for revision in reversed(history) if revision.trigger in ("deploy", "web", "git")), None
    )
    return last.services if last and last.digest == digest and last.state in ("failed", "superseded") else ()


def guarded(revision: StackRevision) -> set[str]:
    """Return the services that a failure of the revision can roll back."""
    return {
        *(revision.changed if revision.atomic else ()),
        *(revision.guard.services if revision.guard else ()),
    }


def inherited_guard(previous: StackRevision, released: Set[str]) -> Guard | None:
    """Return the atomic changes that the next revision takes over unjudged, except those to the `released` services."""
    services = guarded(previous) - released
    if previous.state != "superseded" or not services:
        return None
    own = Guard(since=previous.number, author=previous.author, author_id=previous.author_id)
    return replace(previous.guard or own, services=tuple(sorted(services)))


def undone(revision: StackRevision, failure: Reason) -> set[str]:
    """Return the services that are rolled back after this failure."""
    inherited = set(revision.guard.services if revision.guard else ())
    if failure.code == Code.RELEASE_CANCELLED:
        return inherited if revision.restores else inherited | set(revision.changed)
    own = set(revision.changed if revision.atomic else ())
    only_own_failed = failure.argument("service") in set(revision.changed) - inherited
    return own if only_own_failed and not own & inherited else own | inherited


def restored_count(service: str, count: int, undone_revisions: Sequence[StackRevision]) -> int:
    """Return a service's replica count after a rollback. A revision's change is reverted unless scaling followed it."""
    for revision in reversed(undone_revisions):
        for change in revision.rescaled if revision.applied_at else ():
            if (change.service, change.after) == (service, count):
                count = change.before
    return count
