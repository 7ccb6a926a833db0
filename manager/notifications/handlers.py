"""The Control service's methods for notification channels, which are for administrators."""

import re
from dataclasses import dataclass, replace

from manager.core.controller import Controller
from manager.core.factory import ObjectFactory
from manager.core.planner import Transaction
from manager.core.state import View
from manager.notifications import attempts, delivery, heartbeat, incidents
from pyswarm.api import AddChannelRequest, ChannelRequest, ChannelsResponse, Empty
from pyswarm.docker.names import did_you_mean
from pyswarm.errors import AlreadyExists, Invalid, NoSuchObject
from pyswarm.objects import Channel, Notice
from pyswarm.transport.rpc import Peer

MAX_CHANNELS, MAX_URL, MAX_STACKS = 16, 4096, 100
_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,62}")


@dataclass(frozen=True, slots=True)
class ChannelService:
    controller: Controller
    factory: ObjectFactory

    async def channels(self, request: Empty, peer: Peer) -> ChannelsResponse:
        found = await self.controller.read_latest(
            lambda view: sorted(view.all(Channel), key=lambda each: each.id)
        )
        return ChannelsResponse(channels=tuple(map(_for_clients, found)))

    async def add(self, request: AddChannelRequest, peer: Peer) -> Empty:
        for name in (request.name, *request.stacks):
            if not _NAME.fullmatch(name):
                problem = (
                    "the channel's name must come before its URL"
                    if "://" in name
                    else f"invalid name: {name[:80]!r}"
                )
                raise Invalid(f"{problem}: use at most 63 letters, digits, - and _")
        if len(request.stacks) > MAX_STACKS:
            raise Invalid(f"a notification channel can list at most {MAX_STACKS} stacks")
        if len(request.url) > MAX_URL or not request.url.isprintable():
            raise Invalid(f"a channel's URL must be one line of at most {MAX_URL} characters")
        if request.heartbeat is not None:
            heartbeat.check(request)
        channel = Channel(
            id=request.name,
            heartbeat=request.heartbeat or 0.0,
            service=heartbeat.SERVICE if request.heartbeat else await delivery.identify(request.url),
            url=self.factory.seal(request.url.encode()),
            topics=tuple(dict.fromkeys(request.topics)),
            stacks=request.stacks,
        )

        def write(tx: Transaction) -> None:
            if tx.view.get(Channel, channel.id) is not None:
                raise AlreadyExists(
                    f"notification channel {channel.id} exists: remove it first, or choose another name"
                )
            if len(list(tx.view.all(Channel))) >= MAX_CHANNELS:
                raise Invalid(f"a cluster can have at most {MAX_CHANNELS} notification channels")
            tx.put(replace(channel, added_at=tx.now))

        await self.controller.submit(write)
        return Empty()

    async def remove(self, request: ChannelRequest, peer: Peer) -> Empty:
        await self.controller.submit(lambda tx: stage_removal(tx, request))
        return Empty()

    async def test(self, request: ChannelRequest, peer: Peer) -> Empty:
        """Send a test message immediately, without queueing it behind the channel's waiting messages."""
        channel = await self.controller.read_latest(lambda view: _named(view, request.name))
        if channel.heartbeat:
            if failure := await heartbeat.ping(self.factory.unseal(channel.url)):
                raise Invalid(f"cannot deliver to notification channel {channel.id}: {failure}")
            return Empty()
        notice = Notice(
            level="info", title="Test from pyswarm", body=f"The notification channel {channel.id} works."
        )
        outcome = await delivery.send(self.factory.unseal(channel.url).decode(), notice)

        def record(tx: Transaction) -> None:
            current = _named(tx.view, channel.id)
            if (updated := attempts.after_test(current, outcome, tx.now)) != current:
                tx.put(updated)

        await self.controller.submit(record)
        if failure := attempts.join_failures(outcome.refusal, outcome.error):
            raise Invalid(f"cannot deliver to notification channel {channel.id}: {failure}")
        return Empty()


def stage_removal(tx: Transaction, request: ChannelRequest) -> None:
    tx.delete(_named(tx.view, request.name))
    incidents.forget_channel(request.name, tx)


def _for_clients(channel: Channel) -> Channel:
    return replace(
        attempts.with_all_failures(channel),
        url=b"",
        outbox=tuple(replace(notice, body="") for notice in channel.outbox),
    )


def _named(view: View, name: str) -> Channel:
    if (channel := view.get(Channel, name)) is None:
        raise NoSuchObject(
            "notification channel", name, did_you_mean(name, [each.id for each in view.all(Channel)])
        )
    return channel
