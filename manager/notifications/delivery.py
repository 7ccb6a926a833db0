"""Sends the queued notifications. Runs on the leader.

Each notification channel has its own asyncio task, so an unreachable channel does not delay the others."""

import asyncio
import json
import logging
import sys
from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from manager.core import child_process
from manager.core.controller import Controller
from manager.core.planner import Transaction
from manager.notifications import attempts, heartbeat, undelivered
from manager.notifications.outcome import Outcome
from pyswarm.errors import Conflict, Invalid, PyswarmError, Unavailable
from pyswarm.objects import Channel, Notice
from pyswarm.plumbing.clock import Clock
from pyswarm.plumbing.retrying import retry
from pyswarm.rules.domains.descriptions import utc

log = logging.getLogger(__name__)

TIMEOUT = 60.0
FIRST_RETRY_DELAY, MAX_RETRY_DELAY = 5.0, 300.0
"""Seconds before a failed message is sent again. The wait doubles with each failure."""
PATIENCE = 30.0
"""Seconds for which a message must have failed before a later one may overtake it."""
DELAYED = 120.0
"""Seconds of delay after which a message gets a note with its original time."""


class SenderFailed(PyswarmError):
    """The process that sends notifications gave no answer."""


async def identify(url: str) -> str:
    """Return the name of the URL's service, such as Slack. Raises Invalid for a bad URL."""
    return (await _ask_sender({"url": url}))["service"]


async def send(url: str, notice: Notice, held: Collection[str] = ()) -> Outcome:
    """Send the notification, except to the mail addresses in `held`."""
    message = {"title": notice.title, "body": notice.body, "level": notice.level}
    request = {"url": url, "message": message, "only": notice.recipients, "held": sorted(held)}
    try:
        return Outcome(**await _ask_sender(request))
    except Invalid as error:
        return Outcome(refusal=str(error))
    except SenderFailed as error:
        return Outcome(error=str(error))


async def _ask_sender(request: Mapping[str, object]) -> dict[str, Any]:
    """Run `manager.notifications.send`, and return its answer, whose types depend on the request."""
    try:
        done = await child_process.run(
            (sys.executable, "-m", "manager.notifications.send"),
            input=json.dumps(request).encode(),
            timeout=TIMEOUT,
        )
    except TimeoutError:
        raise SenderFailed(f"no answer within {TIMEOUT:g} s") from None
    except OSError as error:
        raise SenderFailed(
            f"the manager cannot start the process that sends notifications: {error}"
        ) from None
    if done.code:
        raise SenderFailed(done.errors.rpartition("\n")[2] or f"the sender ended with code {done.code}")
    answer = json.loads(done.output.splitlines()[-1])
    if "invalid" in answer:
        raise Invalid(answer["invalid"])
    return answer


@dataclass(eq=False)
class Delivery:
    controller: Controller
    clock: Clock
    unseal: Callable[[bytes], bytes]
    _changed: asyncio.Event = field(init=False, default_factory=asyncio.Event)

    async def run(self) -> None:
        running: dict[tuple[str, float], asyncio.Task[None]] = {}
        with self.controller.on_change(lambda change: isinstance(change.obj, Channel), self._changed.set):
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

    async def _serve(self, channel: Channel) -> None:
        if channel.heartbeat:
            await heartbeat.run(self.controller, channel, self.unseal)
        else:
            await _Drain(channel.id, self.controller, self.clock, self.unseal).run()


@dataclass(eq=False)
class _Drain:
    """Sends one channel's messages, in rounds, until none is left."""

    name: str
    controller: Controller
    clock: Clock
    unseal: Callable[[bytes], bytes]
    _stuck_since: dict[str, float] = field(init=False, default_factory=dict)
    _overtaking_attempts: Counter[str] = field(init=False, default_factory=Counter)

    async def run(self) -> None:
        pause = FIRST_RETRY_DELAY
        while (channel := await self._read()) and channel.outbox:
            if await self._send_round(channel):
                pause = FIRST_RETRY_DELAY
            else:
                await self._wait(pause, channel)
                pause = min(2 * pause, MAX_RETRY_DELAY)

    async def _read(self) -> Channel | None:
        return await self.controller.read(lambda view: view.get(Channel, self.name))

    async def _is_waiting(self, notice: Notice) -> bool:
        channel = await self._read()
        return channel is not None and any(queued.id == notice.id for queued in channel.outbox)

    async def _wait(self, seconds: float, before: Channel) -> None:
        """Wait before a retry. A new message ends the wait, since the failure may not concern it. So does a delivery,
        such as that of a test message."""
        known_ids = {notice.id for notice in before.outbox}
        for _ in range(round(seconds / FIRST_RETRY_DELAY)):
            await asyncio.sleep(FIRST_RETRY_DELAY)
            channel = await self._read()
            if channel is None or channel.delivered_at != before.delivered_at:
                return
            if any(notice.id not in known_ids for notice in channel.outbox):
                return

    async def _send_round(self, channel: Channel) -> bool:
        """Send the messages in order, until one reaches nobody. Returns whether the next round can begin at once."""
        held: set[str] = set()  # these addresses await an earlier message, and must get that first
        for index, notice in enumerate(channel.outbox):
            if notice.recipients and held.issuperset(notice.recipients):
                continue
            if not await self._is_waiting(notice):  # "Resolved" is dropped with the message about its problem
                continue
            outcome = await self._send(channel, notice, held)
            await self._record(notice, outcome)
            if not outcome.is_stuck:
                held.update(outcome.waiting)
            elif notice.recipients:
                held.update(notice.recipients)
            elif outcome.throttled:
                return False
            else:
                return await self._overtake(channel, notice, channel.outbox[index + 1 :], held)
        return not held

    async def _overtake(
        self, channel: Channel, stuck: Notice, later: Sequence[Notice], held: set[str]
    ) -> bool:
        """Send one later message, to tell a bad message from an outage. Returns whether the service took it."""
        stuck_since = self._stuck_since.setdefault(stuck.id, self.clock.now())
        candidates = list(attempts.overtakers(stuck, later))
        if not candidates or self.clock.now() - stuck_since < PATIENCE:
            return False
        # The candidates take turns, because some may be bad too.
        overtaker = min(candidates, key=lambda notice: self._overtaking_attempts[notice.id])
        self._overtaking_attempts[overtaker.id] += 1
        outcome = await self._send(channel, overtaker, held)
        await self._record(overtaker, outcome)
        if not outcome.accepted:
            return False
        # An outage may have ended just now, so only another failure proves that the message is bad.
        outcome = await self._send(channel, stuck, held)
        is_bad = outcome.is_stuck and not outcome.throttled
        await self._record(stuck, attempts.given_up(outcome) if is_bad else outcome)
        return True

    async def _send(self, channel: Channel, notice: Notice, held: set[str]) -> Outcome:
        if self.clock.now() - notice.at > DELAYED:
            notice = replace(notice, body=f"{notice.body}\n(This message is from {utc(notice.at)}.)")
        try:
            outcome = await send(self.unseal(channel.url).decode(), notice, held)
        except PyswarmError as error:
            outcome = Outcome(error=str(error))
        for failure in {outcome.refusal, outcome.error} - {"", channel.refusal, channel.error}:
            log.warning("cannot deliver to notification channel %s: %s", self.name, failure)
        return outcome

    async def _record(self, notice: Notice, outcome: Outcome) -> None:
        """Store an outcome, retrying until the write succeeds. If it were lost, the message would be sent twice."""

        def write(tx: Transaction) -> None:
            channel = tx.view.get(Channel, self.name)
            if channel is None:
                return
            updated = attempts.after_attempt(channel, notice, outcome, tx.now)
            if updated.dropped > channel.dropped:
                undelivered.record(tx, updated, notice)
            elif updated != channel:
                tx.put(updated)

        await retry(lambda: self.controller.submit(write), (Unavailable, Conflict), pause=FIRST_RETRY_DELAY)
