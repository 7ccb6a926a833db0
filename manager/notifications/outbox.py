"""Queues notifications about deploys and cluster problems until they are sent. Each notification channel has its own
queue.

A deploy or problem is marked as reported in the same store transaction that queues its notification. If that
is dropped, `undelivered` takes a problem's mark back.
"""

from collections.abc import Iterable
from dataclasses import replace

from manager.auth.rbac import Access
from manager.auth.readers import Reader
from manager.core.planner import Transaction
from manager.core.state import View
from manager.notifications import undelivered
from pyswarm.identity.stack_kinds import REPORTS_PROBLEMS
from pyswarm.objects import Channel, Notice
from pyswarm.plumbing.grouping import group_by

MAX_WAITING = 50
"""The most messages that wait for one channel. Past that, the oldest are dropped."""
MAX_TITLE, MAX_BODY = 200, 3500


def wants(channel: Channel, notice: Notice) -> bool:
    """Return whether the message passes the channel's filters."""
    return (
        not channel.heartbeat
        and (not channel.topics or notice.topic in channel.topics)
        and (not channel.stacks or notice.stack in channel.stacks)
    )


def group_by_reader(
    view: View, channels: Iterable[Channel] | None = None
) -> list[tuple[Reader, list[Channel]]]:
    """Return the `channels` (by default, all) with their readers. A channel for some stacks reads as their viewer."""
    groups = group_by(view.all(Channel) if channels is None else channels, lambda channel: channel.stacks)
    return [
        (Reader.of_stacks(view, stacks) if stacks else Reader(view, Access().sees), list(members))
        for stacks, members in groups.items()
    ]


def post(tx: Transaction, notice: Notice, channels: Iterable[Channel] | None = None) -> None:
    """Queue the message for each of the `channels` (by default, all) whose filters it passes.

    Of a preview, only good news is sent. It counts as news of the stack that the preview is a copy of."""
    stack = tx.view.stack(notice.stack)
    if notice.level != "success" and not REPORTS_PROBLEMS.holds(stack.kind):
        return
    notice = replace(notice, stack=stack.owner)
    candidates = tx.view.all(Channel) if channels is None else channels
    queue(tx, notice, (channel for channel in candidates if wants(channel, notice)))


def queue(tx: Transaction, notice: Notice, channels: Iterable[Channel]) -> None:
    """Queue the message for each of the `channels`, whatever its filters."""
    body = notice.body if len(notice.body) <= MAX_BODY else f"{notice.body[:MAX_BODY]}..."
    title = " ".join(notice.title.split())[:MAX_TITLE]
    for channel in list(channels):
        waiting = (*channel.outbox, replace(notice, id=tx.view.new_id(), at=tx.now, title=title, body=body))
        if len(waiting) <= MAX_WAITING:
            tx.put(replace(channel, outbox=waiting))
        else:
            undelivered.record(
                tx, replace(channel, outbox=waiting[1:], dropped=channel.dropped + 1), waiting[0]
            )
