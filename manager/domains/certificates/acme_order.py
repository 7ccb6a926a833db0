"""Completes one certificate order at an ACME CA, whether the order is new or partly done.

Each step is chosen from the order's status at the CA. The order's URL and the certificate's private key are saved in
the cluster state before they are used. After a leader change, the new leader can therefore continue the same order
instead of placing another."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Protocol

from manager.domains.certificates.challenges import Challenge, ChallengeKind
from manager.domains.certificates.schedule import AttemptFailed
from pyswarm.objects import CertificateOrder, ProxyChallenge
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason
from pyswarm.transport import pki
lazy from manager.domains.certificates.acme_client import Order

if TYPE_CHECKING:
    from manager.domains.certificates.acme_client import AcmeClient


STEP_TIMEOUT = 600.0
"""Seconds that the CA may take to validate, and again to sign."""
POLL = (0.25, 10.0)
"""The first and the longest pause between two polls of an order, in seconds."""
OUTAGE_PAUSES = (1.0, 3.0)
"""The pauses, in seconds, before each retry of a request while the CA is unreachable. The retries keep a short outage
from failing an order that has already been placed."""


class Progress(Protocol):
    """Stores an order's progress, and makes the answers to its challenges available to the CA."""

    async def save(self, order: CertificateOrder) -> None:
        """Store the order, encrypting its key."""
        ...

    def until_served(self, tokens: Sequence[str]) -> Awaitable[None]: ...

    def published(self, values: Sequence[str]) -> AbstractAsyncContextManager[None]: ...


@dataclass(slots=True)
class AcmeOrder:
    client: AcmeClient
    progress: Progress
    host: str
    kind: ChallengeKind
    order: CertificateOrder

    async def complete(self, replaces: str) -> bytes:
        """Take the ACME order through its remaining steps, and return the new certificate chain and its private key in
        PEM. For a renewal, `replaces` is the current chain. Raises AttemptFailed."""
        if not self.order.url:
            url = await asyncio.to_thread(self.client.place, self.host, replaces)
            await self._save(replace(self.order, url=url, key=pki.new_key()))
        state = await _call_ca(self.client.order, self.order.url)
        if state.status == "pending":
            state = await self._validate(state)
        if state.status == "ready":
            await _call_ca(self._finalize, state)
        state = await self._poll_while("ready", "processing")
        if state.status != "valid":
            # If a challenge has failed, this raises its error, which is more specific than the order's.
            await _call_ca(self.client.challenges, state, self.kind)
            raise AttemptFailed(reason(Code.CA_REFUSED, detail=state.error or f"the order is {state.status}"))
        return await _call_ca(self.client.download, state) + b"\n" + self.order.key

    def _finalize(self, state: Order) -> None:
        if self.client.order(self.order.url).status == "ready":  # on a retry, it may already be finalized
            self.client.finalize(state, self.host, self.order.key)

    async def _save(self, order: CertificateOrder) -> None:
        self.order = order
        await self.progress.save(order)

    async def _validate(self, state: Order) -> Order:
        needed = await _call_ca(self.client.challenges, state, self.kind)
        async with AsyncExitStack() as stack:
            if needed and self.kind == "dns-01":
                values = [each.answer for each in needed]
                await stack.enter_async_context(self.progress.published(values))
            elif needed:
                await self._serve(needed)
            for each in needed:
                await _call_ca(self.client.ask_to_validate, each)
            return await self._poll_while("pending")

    async def _serve(self, needed: Sequence[Challenge]) -> None:
        served = tuple(ProxyChallenge(token=each.token, answer=each.answer) for each in needed)
        await self._save(replace(self.order, challenges=served))
        await self.progress.until_served([each.token for each in needed])

    async def _poll_while(self, *statuses: str) -> Order:
        pause, waited = POLL[0], 0.0
        while (state := await _call_ca(self.client.order, self.order.url)).status in statuses:
            if waited >= STEP_TIMEOUT:
                detail = f"the order is still {state.status} after {STEP_TIMEOUT:.0f} s"
                raise AttemptFailed(reason(Code.CA_REFUSED, detail=detail))
            wait = min(max(pause, self.client.retry_after), STEP_TIMEOUT)
            await asyncio.sleep(wait)
            pause, waited = min(pause * 2, POLL[1]), waited + wait
        return state


async def _call_ca[**P, T](request: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
    """Make a request in a thread, and repeat it while the CA is briefly unreachable. It must be safe to repeat."""
    for pause in OUTAGE_PAUSES:
        try:
            return await asyncio.to_thread(request, *args, **kwargs)
        except AttemptFailed as failure:
            if failure.reason.code != Code.CA_UNREACHABLE or failure.wait > pause:
                raise
        await asyncio.sleep(pause)
    return await asyncio.to_thread(request, *args, **kwargs)
