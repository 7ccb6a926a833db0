"""Describes what a change does to notification channels."""

from collections.abc import Iterator

from manager.core.effects import Draft
from manager.core.staged import Staged
from pyswarm.docker.human import count
from pyswarm.objects import Channel


def describe_removals(staged: Staged) -> Iterator[Draft]:
    for channel in staged.deleted(Channel):
        yield Draft("goes", f"Channel `{channel.id}`, which gets no more messages about any stack")
        if channel.outbox:
            yield Draft("goes", f"Its {count(len(channel.outbox), 'waiting message')}")
