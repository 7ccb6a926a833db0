"""Decides what a new revision answers for, and what it takes over from the current one.

A change to a stack first ends the current revision (`closed`), and then gets its own scope (`scoped`). All functions
are pure. ADR 0130 has worked examples."""

from collections.abc import Mapping, Sequence, Set
from dataclasses import dataclass, replace

from manager.releases.contents import comparable_spec, hash_settings
from manager.releases.views import RevisionScope, RevisionViews, updated, views
from pyswarm.identity.stack_names import member_key
from pyswarm.objects import ImageChange, InheritedChanges, Rescaling, StackRevision
from pyswarm.rules.services.change_sentences import summarize_service
from pyswarm.rules.services.steps import find_steps
from pyswarm.rules.stacks.revisions import SHOWN_HEADLINES, good_services, is_unattended
from pyswarm.specs import ServiceSpec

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
    held: Set[str] = frozenset()
    """The services whose current version waits for a dependency, and so has not been tried yet."""
    working_routes: Set[str] = frozenset()
    failing_routes: Set[str] = frozenset()
    """The addresses of the services' routes, by the last evidence about them."""
    paused: Set[str] = frozenset()
    """The services that are stopped while their data is replaced or scrubbed, which says nothing about their health."""


@dataclass(frozen=True, slots=True)
class Baseline:
    """A stack just before a change."""

    revision: StackRevision | None
    """The current revision."""
    recorded: Specs
    """That revision's services. They differ from `running` after scaling, or if a service rolled itself back."""
    running: Specs
    health: Health

    def proven(self, specs: Specs) -> set[str]:
        """Return the services that run in the version that `specs` has, and have proven to be healthy."""
        return same_versions(specs, self.running) & self.health.proven

    def failed_steps(self, specs: Specs) -> set[str]:
        """Return the steps among `specs` that have failed. Any deploy runs them again, and so answers for them."""
        return find_steps(specs.values()).intersection(self.health.failing, specs)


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


def list_headlines(stack: str, before: Specs, after: Specs) -> tuple[str, ...]:
    """Return one headline more than is shown, so that a description can say that there are more."""
    names = sorted(changed_services(before, after)) if before else ()
    texts = (summarize_service(member_key(stack, name), before.get(name), after.get(name)) for name in names)
    return tuple(dict.fromkeys(text for own in texts for text in own))[: SHOWN_HEADLINES + 1]


def closed(baseline: Baseline, now: float) -> StackRevision | None:
    """Return the current revision as the next change leaves it: with an outcome, and with the services that work."""
    revision = baseline.revision
    if revision is None:
        return None
    live, working = views(revision), baseline.proven(baseline.recorded)
    if live.progress.state != "succeeded" and live.scope.working_routes & baseline.health.failing_routes:
        working -= live.scope.changed | live.scope.inherited
    if live.progress.state == "deploying":
        state = "succeeded" if working >= live.scope.awaited else "superseded"
        revision = updated(revision, live.progress.ended(state, now))
    return updated(revision, live.outcome.with_worked(working - views(revision).in_doubt))


def scoped(revision: StackRevision, baseline: Baseline, after: Specs) -> StackRevision:
    """Return a new revision with its scope. It keeps awaiting any services that it already awaits.

    `baseline.revision` must be `closed`. `after` is the stack with the new revision's changes."""
    previous, before = baseline.revision or StackRevision(id="", state="succeeded"), baseline.running
    new, changed = views(revision), changed_services(before, after)
    # An atomic change needs no guard once its service is rolled back or removed.
    guard = inherited_guard(previous, changed if new.request.is_rollback else changed - after.keys())
    rerun = baseline.failed_steps(after) if new.request.deploys_files else set[str]()
    taken_over = rerun | released_services(baseline.health, changed | rerun, after)
    awaited = new.scope.awaited.union(judged(baseline, changed, guard), taken_over).intersection(after)
    scope = RevisionScope(
        awaited=awaited,
        excused=frozenset(after) - awaited,
        changed=frozenset(changed),
        created=frozenset(after).difference(before),
        rescaled=rescalings(before, after),
        guard=guard,
        working_routes=_select_routes(baseline.health, new, views(previous), changed),
    )
    if not changed and _is_another_attempt(new, views(previous)):
        scope = scope.with_changes_of(RevisionScope.of(previous))
    scope = replace(scope, changed=scope.changed | taken_over)
    still_good = good_services(previous) & same_versions(baseline.recorded, after)
    revision = updated(revision, scope, new.outcome.with_worked(still_good))
    revision = replace(revision, headlines=list_headlines(revision.stack, before, after))
    still_skipped = same_versions(baseline.recorded, after).intersection(previous.skipped_steps)
    revision = replace(revision, skipped_steps=tuple(sorted(still_skipped.union(revision.skipped_steps))))
    if is_unattended(revision):
        revision = replace(revision, image_changes=_list_image_changes(before, after))
    return replace(revision, timeout=new.request.timeout or (previous.timeout if guard else 0.0))


def _select_routes(
    health: Health, new: RevisionViews, previous: RevisionViews, changed: Set[str]
) -> frozenset[str]:
    """Return the routes that must work after a revision. One that overtakes, repeats or corrects an unsuccessful
    revision also answers for the routes that this may have broken."""
    corrects = previous.progress.state == "failed" and (not changed or changed & previous.scope.changed)
    takes_over = (corrects or previous.progress.state == "superseded") and not new.request.is_rollback
    return frozenset(health.working_routes).union(previous.scope.working_routes if takes_over else ())


def released_services(health: Health, changed: Set[str], specs: Specs) -> set[str]:
    """Return the held services that a change may let through, as by correcting a migration that they await. Their
    versions go live only with that change, so it answers for them."""
    reached = set(changed)
    while dependents := {
        name
        for name, spec in specs.items()
        if name not in {*reached, *health.failing}
        and any(dependency.service in reached for dependency in spec.depends_on)
    }:
        reached |= dependents
    return reached & health.held


def _list_image_changes(before: Specs, after: Specs) -> tuple[ImageChange, ...]:
    changes: list[ImageChange] = []
    for name in sorted(before.keys() & after.keys()):
        old, new = before[name].task.container.image, after[name].task.container.image
        if old != new:
            with_settings = hash_settings(before[name]) != hash_settings(after[name])
            changes.append(ImageChange(service=name, old=old, new=new, with_settings=with_settings))
    return tuple(changes)


def _is_another_attempt(new: RevisionViews, previous: RevisionViews) -> bool:
    """Return whether a revision that changes nothing tries the previous one again."""
    rollback = new.request.is_rollback or previous.request.is_rollback
    return previous.progress.state != "succeeded" and not rollback


def judged(baseline: Baseline, changed: Set[str], guard: InheritedChanges | None) -> set[str]:
    """Return the services that decide a release's outcome: those that it changes, those that it could break, and those
    of the previous release that it takes over."""
    names = {*changed, *baseline.health.healthy, *baseline.health.paused, *(guard.services if guard else ())}
    if baseline.revision is None:
        return names if changed else set(baseline.running)
    previous = views(baseline.revision)
    if previous.progress.state != "succeeded" and not changed:
        return names | previous.scope.awaited
    if previous.progress.state == "superseded":
        return names | (previous.scope.awaited - baseline.health.failing)
    return names


def retried(history: Sequence[StackRevision], digest: str) -> frozenset[str]:
    """If a deploy repeats the last one, and that did not succeed, return the services that it awaited."""
    last = next((revision for revision in reversed(history) if views(revision).request.deploys_files), None)
    if last is None or last.digest != digest or last.state not in ("failed", "superseded"):
        return frozenset()
    return RevisionScope.of(last).awaited


def inherited_guard(previous: StackRevision, released: Set[str]) -> InheritedChanges | None:
    """Return the atomic changes that the next revision takes over unjudged, except those to the `released` services."""
    services = views(previous).guarded - released
    if previous.state != "superseded" or not services:
        return None
    own = InheritedChanges(since=previous.number, author=previous.author, author_id=previous.author_id)
    return replace(previous.guard or own, services=tuple(sorted(services)))


def restored_count(service: str, count: int, undone_revisions: Sequence[StackRevision]) -> int:
    """Return a service's replica count after a rollback. A revision's change is reverted unless scaling followed it."""
    for revision in reversed(undone_revisions):
        for change in revision.rescaled if revision.applied_at else ():
            if (change.service, change.after) == (service, count):
                count = change.before
    return count
