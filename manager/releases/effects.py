"""Describes what a change does to releases in progress, and to the repositories that they come from."""

from collections.abc import Iterator

from manager.core.effects import Draft
from manager.core.staged import Staged
from manager.releases.views import RevisionOutcome
from pyswarm.identity.mentions import about, mention_stack
from pyswarm.objects import GitSource, StackRevision
from pyswarm.rules.stacks.revisions import in_progress
from pyswarm.status.phrases import phrase
from pyswarm.status.reasons import quote


def describe_cancellations(staged: Staged) -> Iterator[Draft]:
    for before, source in staged.updated(GitSource):
        if source.cancellations > before.cancellations and not source.requested:
            yield Draft("goes", about(f"The build of `{source.id}`, whose commit is not tried again", source))
            yield Draft("stays", "The services, as they are")
    for before, revision in staged.updated(StackRevision):
        if not in_progress(before) or in_progress(revision):
            continue
        text = f"Revision {revision.number} of `{revision.stack}` stops, and is marked as failed"
        yield Draft("changes", mention_stack(revision.stack, text))
        if before.state == "pre_deploy":
            yield Draft("stays", "The services as they are: only the step before the rollout is stopped")
        elif refusal := RevisionOutcome.of(revision).rollback_refusal:
            yield Draft("stays", phrase("The new versions of its services: {}", quote(refusal)))
        else:
            yield Draft("stays", "Each service that is not named here, in its present version")
        yield Draft("stays", "Any changes that the release has made to data")


def describe_disconnections(staged: Staged) -> Iterator[Draft]:
    for source in staged.deleted(GitSource):
        if source.preview_of:
            continue
        text = f"The connection of `{source.id}` to its repository: new commits are no longer deployed"
        yield Draft("goes", about(text, source))
        if source.id not in staged.removed_stacks:
            yield Draft(
                "stays", about(f"Stack `{source.id}`, which keeps running, and its variables", source)
            )
