"""The alarms for what will keep new versions from being deployed: a repository, a held-back commit, a registry or
an expiring context.

A stack's other problems are outcomes of deploys, which `manager.notifications.deploys` reports."""

from collections.abc import Iterator

from manager.core.state import View
from manager.notifications.alarms.alarm import MINOR_GRACE, Alarm
from manager.notifications.deploys import held_commit
from manager.notifications.quoting import body_of
from pyswarm.diagnosis import explanations
from pyswarm.identity.workloads import recorded_stack
from pyswarm.objects import (
    GitSource,
    ImageWatch,
    Notice,
    Service,
)
from pyswarm.rules.users import context_expiry

TEMPORARY_CONTEXT = 2 * 86_400.0
"""A context that is valid for fewer seconds is meant to expire, which is not reported."""


def update_alarms(view: View) -> Iterator[Alarm]:
    for source in view.all(GitSource):
        if source.trouble and not explanations.repository(source).well:
            title = f"Stack {source.id} cannot follow its repository"
            yield Alarm(
                f"git/{source.id}",
                Notice(topic="deploy-failure", stack=source.id, title=title, body=body_of(source.trouble)),
                subject_id=source.id,
            )
        elif source.refused_risks and not source.preview_of and not explanations.repository(source).well:
            # The commit had its own message at once. This one follows if nobody decides.
            yield Alarm(
                f"held/{source.id}", held_commit(source), subject_id=source.id, extra_grace=MINOR_GRACE
            )
    for watch in view.all(ImageWatch):
        service = view.get(Service, watch.id)
        if service and watch.trouble and not watch.skips_newest:
            title, stack = f"The image of {service.spec.name} cannot be updated", recorded_stack(service.spec)
            yield Alarm(
                f"image/{watch.id}",
                Notice(topic="deploy-failure", stack=stack, title=title, body=body_of(watch.trouble)),
                subject_id=service.id,
            )


def context_alarms(view: View, now: float) -> Iterator[Alarm]:
    if view.cluster is None:
        return
    by_user = {"": view.cluster.contexts} | {user.name: user.contexts for user in view.cluster.users}
    for user, contexts in by_user.items():
        for context in contexts:
            if context.expires_at - context.issued_at > TEMPORARY_CONTEXT and context_expiry.is_near(
                context, now
            ):
                title = f"Context {context.name}{f' of {user}' if user else ''} {context_expiry.state(context, now)}"
                notice = Notice(
                    topic="certificate",
                    level="warning",
                    title=title,
                    body=context_expiry.remedy(context.name, *(("--user", user) if user else ("--admin",))),
                )
                yield Alarm(f"context/{user}/{context.name}", notice)
