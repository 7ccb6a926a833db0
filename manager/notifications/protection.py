"""Notifies of changes that lower a domain's protection, and of commits that were kept from it. Does no I/O."""

from collections.abc import Sequence
from dataclasses import replace

from manager.core.planner import Transaction
from manager.domains import openings
from manager.notifications import outbox
from manager.notifications.quoting import body_of
from pyswarm.identity.mentions import mention_stack
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Notice, Reason, Service, StackPreviews
from pyswarm.status.phrases import phrase


def report_openings(tx: Transaction) -> None:
    """Notify of what the transaction opens. Call it after the authorization, because users may not write channels."""
    if reasons := openings.find_staged(tx):
        first = next(change.obj for change in tx.changes if isinstance(change.obj, (Service, StackPreviews)))
        stack = stack_of(first) if isinstance(first, Service) else first.id
        report(tx, stack, "a change lets more visitors in", reasons)


def report(tx: Transaction, stack: str, title: str, reasons: Sequence[Reason]) -> None:
    """Notify the channels that would hear of a failed deploy of this stack, or of another at the same hosts."""
    title = phrase("{}: {}", mention_stack(stack) or "cluster", title)
    hosts = {reason.argument("address").partition("/")[0] for reason in reasons}
    neighbors = {stack_of(service) for host in hosts for service in tx.view.services_at_host(host)}
    for reader, channels in outbox.group_by_reader(tx.view):
        body = body_of(*(reader.render(reason).text for reason in reasons))
        notice = Notice(topic="deploy-failure", level="warning", title=reader.render(title), body=body)
        for name in (stack, *sorted(neighbors)):
            notice = replace(notice, stack=tx.view.stack(name).owner)
            outbox.post(tx, notice, channels)
            channels = [channel for channel in channels if not outbox.wants(channel, notice)]
