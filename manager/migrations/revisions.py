"""Migrations of the stacks' histories."""

from collections.abc import Iterator
from dataclasses import replace

from manager.migrations.old_state import OldState
from manager.releases import contents
from manager.releases.history import revision_id, with_content
from manager.releases.scope import Specs, rescalings
from manager.secrets.known_values import masker_for
from manager.stacks.previews import own_settings
from pyswarm.api import RevisionContent
from pyswarm.identity.stack_names import member_key
from pyswarm.identity.workloads import recorded_stack
from pyswarm.objects import Meta, ServiceCount, StackRevision
from pyswarm.rules.stacks.revisions import current


def start_histories(old: OldState) -> Iterator[StackRevision]:
    """Before 0.3.0, a stack had no revisions. Its first records what runs, and the leader then judges that."""
    for stack in sorted({recorded_stack(service.spec) for service in old.view.services()} - {""}):
        if not old.view.revisions(stack) and (running := contents.snapshot(old.view, stack)).services:
            revision = StackRevision(
                id=revision_id(stack, 1),
                meta=Meta(created_at=old.now, updated_at=old.now),
                stack=stack,
                number=1,
                trigger="existing",
                started_at=old.now,
                applied_at=old.now,
                services=tuple(spec.name for spec in running.services),
            )
            yield with_content(old, revision, running)


def derive_scopes(old: OldState) -> Iterator[StackRevision]:
    """0.3.0 recorded neither a revision's digest, nor the services that it created or scaled."""
    for stack in sorted({revision.stack for revision in old.view.all(StackRevision) if not revision.digest}):
        automatic = {revision.rolled_back_by for revision in old.view.revisions(stack)}
        before: Specs = {}
        declared: tuple[ServiceCount, ...] = ()
        for revision, content in _read_history(old, stack):
            after, is_edit = contents.specs_by_name(content), revision.trigger in ("service", "image")
            if revision.applied_at and not is_edit:
                declared = contents.replica_counts(content.services)
            if not revision.digest:
                changed = {name: spec for name, spec in after.items() if name in revision.changed}
                yield replace(
                    revision,
                    digest=contents.digest(content),
                    automatic=revision.number in automatic,
                    created=tuple(sorted(changed.keys() - before.keys())),
                    rescaled=() if is_edit else rescalings(before, changed),
                    declared_replicas=declared,
                )
            before = after if revision.applied_at else before


def add_preview_settings(old: OldState) -> Iterator[StackRevision]:
    """Before 0.7.0, revisions lacked the previews' settings. They get the present ones, which a rollback restores."""
    for stack in sorted({revision.stack for revision in old.view.all(StackRevision)}):
        settings, live = own_settings(old.view, stack), current(old.view.revisions(stack))
        # The live revision is written last, so it shows whether its stack is done.
        if settings and live and (content := old.content_of(live)) and content.previews is None:
            for revision, content in _read_history(old, stack):
                if revision.applied_at and content.previews is None:
                    yield with_content(old, revision, replace(content, previews=settings))


def digest_protection(old: OldState) -> Iterator[StackRevision]:
    """Before 0.8.0, a revision had no digest of its volumes' replica and backup settings."""
    for revision in old.view.all(StackRevision):
        if not revision.protection_digest and (content := old.content_of(revision)):
            yield replace(revision, protection_digest=contents.digest_protection(content))


def declare_names(old: OldState) -> Iterator[StackRevision]:
    """Up to 0.9.0, a revision recorded the names of its files' services, but not their DNS names."""
    for revision in old.view.all(StackRevision):
        if not revision.declared_names:
            services = [declared.service for declared in revision.declared_replicas]
            names = (*services, *(member_key(revision.stack, service) for service in services))
            yield replace(revision, declared_names=tuple(sorted({name.lower() for name in names})))


def mask_outputs(old: OldState) -> Iterator[StackRevision]:
    """Up to 0.9.0, the last log lines that viewers see in a revision kept the stack's secrets."""
    for stack in sorted({revision.stack for revision in old.view.all(StackRevision) if revision.output}):
        masker = masker_for(old.view, old, stack)
        for revision in old.view.revisions(stack):
            yield replace(revision, output=masker.mask_text(revision.output))


def _read_history(old: OldState, stack: str) -> Iterator[tuple[StackRevision, RevisionContent]]:
    """Yield the stack's readable revisions with their content, oldest first."""
    for revision in old.view.revisions(stack):
        if content := old.content_of(revision):
            yield revision, content
