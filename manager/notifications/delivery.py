"""Sends the queued notifications. Runs on the leader.

Each notification channel has its own asyncio task, so an unreachable channel does not delay the others."""

from __future__ import annotations

import asyncio
import json
import logging
import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial

from manager import child_process
from manager.controller import Controller
from manager.notifications import heartbeat
from manager.planner import Transaction
from manager.state import Changed
from pyswarm.clock import Clock
from pyswarm.diagnosis.domains import utc
from pyswarm.errors import Conflict, Invalid, PyswarmError, Unavailable
from pyswarm.objects import Channel, Notice

log = logging.getLogger(__name__)

TIMEOUT = 60.0
FIRST_RETRY_DELAY, MAX_RETRY_DELAY = 5.0, 300.0
"""Seconds before a failed message is sent again. The wait doubles with each failure."""
EXPIRY = 24 * 3600.0
"""Seconds after which a message that keeps failing is dropped, so that it cannot hold up the others."""
DELAYED = 120.0
"""Seconds of delay after which a message gets a note with its original time."""


class NotDelivered(PyswarmError):
    """The channel's service did not accept a message."""


class Undeliverable(NotDelivered):
    """The service would not accept this message on a retry either."""


async def send(url: str, notice: Notice | None) -> str:
    """Send the notification in a child process. If `notice` is None, only validate the URL. Returns the name of the
    URL's service, such as Slack. Raises Invalid for a bad URL, and NotDelivered if sending fails."""
    message = notice and {"title": notice.title, "body": notice.body, "level": notice.level}
    request = json.dumps({"url": url, "message": message}).encode()
    try:
        done = await child_process.run(
            (sys.executable, "-m", "manager.notifications.send"), input=request, timeout=TIMEOUT
        )
    except TimeoutError:
        raise NotDelivered(f"no answer within {TIMEOUT:g} s") from None
    except OSError as error:
        raise NotDelivered(
            f"the manager cannot start the process that sends notifications: {error}"
        ) from None
    if done.code:
        raise NotDelivered(done.errors.rpartition("\n")[2] or f"the sender ended with code {done.code}")
    answer = json.loads(done.output.splitlines()[-1])
    if not answer["service"]:
        raise Invalid(answer["error"])
    if answer["error"]:
        raise (Undeliverable if answer["final"] else NotDelivered)(answer["error"])
    return answer["service"]


@dataclass(eq=False)
class Delivery:
    controller: Controller
    clock: Clock
    unseal: Callable[[bytes], bytes]
    _changed: asyncio.Event = field(init=False, default_factory=asyncio.Event)

    async def run(self) -> None:
        self.controller.observe(self._observe)
        running: dict[tuple[str, float], asyncio.Task[None]] = {}
        try:
            async with asyncio.TaskGroup() as group:
                while True:
                    self._changed.clear()
                    busy = await self.controller.read(
                        lambda view: {
                            (channel.id, channel.added_at): channel
                            for channel in view.all(Channel)
                            if channel.outbox or channel.heartbeat
                        }
                    )
                    for key in [key for key, task in running.items() if task.done() or key not in busy]:
                        running.pop(key).cancel()
                    for key in busy.keys() - running.keys():
                        running[key] = group.create_task(self._serve(busy[key]))
                        running[key].add_done_callback(lambda _: self._changed.set())
                    await self._changed.wait()
        finally:
            self.controller.unobserve(self._observe)

    def _observe(self, revision: int, changes: Sequence[Changed]) -> None:
        del revision
        if any(isinstance(change.obj, Channel) for change in changes):
            self._changed.set()

    async def _serve(self, channel: Channel) -> None:
        if channel.heartbeat:
            await heartbeat.run(self.controller, channel, self.unseal)
        else:
            await self._drain(channel.id)

    async def _drain(self, name: str) -> None:
        """Send the channel's messages in order, until none is left."""
        pause = FIRST_RETRY_DELAY
        while (
            channel := await self.controller.read(lambda view: view.get(Channel, name))
        ) and channel.outbox:
            notice = channel.outbox[0]
            error, final = await self._attempt(channel, notice)
            if error and error != channel.error:
                log.warning("cannot deliver to notification channel %s: %s", name, error)
            await self._store(partial(_record_attempt, name, notice, error, final))
            await asyncio.sleep(pause if error and not final else 0)
            pause = min(2 * pause, MAX_RETRY_DELAY) if error else FIRST_RETRY_DELAY

    async def _attempt(self, channel: Channel, notice: Notice) -> tuple[str, bool]:
        """Send one message. Returns the error or "", and whether a retry would fail too."""
        if self.clock.now() - notice.at > DELAYED:
            notice = replace(notice, body=f"{notice.body}\n(This message is from {utc(notice.at)}.)")
        try:
            await send(self.unseal(channel.url).decode(), notice)
        except PyswarmError as error:
            return str(error)[:500], isinstance(error, Undeliverable)
        return "", False

    async def _store(self, mutation: Callable[[Transaction], None]) -> None:
        """Store the result of a delivery attempt, retrying until the write succeeds. If the result were lost, the
        message would be sent twice."""
        while True:
            with suppress(Unavailable, Conflict):
                return await self.controller.submit(mutation)
            await asyncio.sleep(FIRST_RETRY_DELAY)


def _record_attempt(name: str, notice: Notice, error: str, final: bool, tx: Transaction) -> None:
    if (channel := tx.view.get(Channel, name)) is None:
        return
    rest = tuple(each for each in channel.outbox if each.id != notice.id)
    if not error:
        tx.put(replace(channel, outbox=rest, error="", delivered_at=tx.now))
    elif final or tx.now - notice.at > EXPIRY:
        tx.put(replace(channel, outbox=rest, error=error, dropped=channel.dropped + 1))
    elif error != channel.error:
        tx.put(replace(channel, error=error))
