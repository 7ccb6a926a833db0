"""Notifies of changes that lower a domain's protection, and of commits that were kept from it. Does no I/O."""

from __future__ import annotations

from collections.abc import Sequence

from manager.core.planner import Transaction
from manager.domains import openings
from manager.notifications import outbox
from manager.notifications.quoting import body_of
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Channel, Notice, Reason, Service, StackPreviews


def report_openings(tx: Transaction) -> None:
    """Notify of what the transaction opens. Call it after the authorization, because users may not write channels."""
    if reasons := openings.find_staged(tx):
        first = next(change.obj for change in tx.changes if isinstance(change.obj, (Service, StackPreviews)))
        stack = stack_of(first) if isinstance(first, Service) else first.id
        report(tx, stack, "a change lets more visitors in", reasons)


def report(tx: Transaction, stack: str, title: str, reasons: Sequence[Reason]) -> None:
    """Notify the channels that would hear of a failed deploy of this stack, or of another at the same hosts."""
    title, body = f"{stack or 'cluster'}: {title}", body_of(*(reason.text for reason in reasons))
    hosts = {reason.argument("address").partition("/")[0] for reason in reasons}
    neighbors = {stack_of(service) for host in hosts for service in tx.view.services_at_host(host)}
    channels = list(tx.view.all(Channel))
    for owner in (tx.view.stack(name).owner for name in (stack, *sorted(neighbors))):
        notice = Notice(topic="deploy-failure", stack=owner, level="warning", title=title, body=body)
        outbox.post(tx, notice, channels)
        channels = [channel for channel in channels if not outbox.wants(channel, notice)]
