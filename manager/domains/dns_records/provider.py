"""Calls the DNS provider through a short-lived process, so that the manager never loads its libraries."""

import asyncio
import itertools
import json
import os
import sys
from asyncio.subprocess import DEVNULL, PIPE, Process
from collections.abc import AsyncGenerator, Callable, Mapping
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager, suppress
from dataclasses import asdict, dataclass, field
from typing import Any, Protocol

from manager.core.state import View
from manager.domains.dns_records.quotas import DEFAULT_QUOTA, QUOTAS
from manager.domains.dns_records.zone import Change, Record, Zone
from manager.domains.routing.certificate_sources import is_public_name
from pyswarm.errors import Invalid, PyswarmError
from pyswarm.host.subprocesses import DIE_WITH_PARENT, spawn
from pyswarm.objects import Reason, Secret
from pyswarm.plumbing.clock import SystemClock
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.rules.domains.dns_settings import provider_options
from pyswarm.specs import DnsSettings
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason
from pyswarm.transport import node_proxy

LIST_TIMEOUT, CALL_TIMEOUT = 60.0, 30.0
WRITE_DEADLINE = 5.0
"""Seconds within which the process must begin a change. Later, as after a pause, this manager may no longer lead."""
_MAX_ANSWER = 32 << 20
"""The size limit of a zone's listing in bytes, which is about 200,000 records."""
_opens_at: dict[int, float] = {}
"""When each account's `Retry-After` ends, by the hash of its credentials. It outlasts sessions and terms."""


class ProviderError(PyswarmError):
    """The provider has refused a call, or has not answered. The text has no credentials."""

    def reason(self, zone: str) -> Reason:
        return reason(Code.DNS_PROVIDER_FAILED, zone=zone, detail=self)


class NoAnswer(ProviderError):
    """The session has ended, and it is unknown whether the last call took effect."""


class Provider(Protocol):
    """A session with the DNS provider. Its methods raise ProviderError."""

    async def list(self, zone: str) -> Zone: ...

    async def apply(self, zone: str, change: Change) -> None:
        """Make a change. Call `list` before, and afterwards to see whether it took effect."""
        ...

    async def served(self, zone: str, name: str, type: str) -> Mapping[str, frozenset[str]]:
        """Return the answer of each of the zone's name servers that can be reached. Call `list` before."""
        ...

    async def served_ttl(self, zone: str, name: str, type: str) -> int:
        """Return the longest TTL in those answers, or 0."""
        ...


@dataclass(frozen=True, slots=True)
class Account:
    settings: DnsSettings
    secret: bytes = field(repr=False)
    """The content of its secret; empty if that does not exist."""

    @classmethod
    def of(cls, view: View, unseal: Callable[[bytes], bytes]) -> Account | None:
        if (settings := view.settings.dns) is None:
            return None
        secret = view.by_name(Secret, settings.secret)
        return cls(settings, unseal(secret.spec.data) if secret is not None else b"")


Connect = Callable[[Account], AbstractAsyncContextManager[Provider]]


@asynccontextmanager
async def connect(account: Account) -> AsyncGenerator[Provider]:
    """Start a session. The credentials go through a pipe, and the process's own messages are discarded."""
    settings = account.settings
    command = (*DIE_WITH_PARENT, sys.executable, "-m", "manager.domains.dns_records.process")
    environment = {**os.environ, **node_proxy.current().environment()}
    async with AsyncExitStack() as stack:
        try:
            options = provider_options(settings.provider, account.secret)
            process = await stack.enter_async_context(
                spawn(*command, stdin=PIPE, stderr=DEVNULL, env=environment, limit=_MAX_ANSWER, group=True)
            )
        except (Invalid, OSError) as error:
            raise ProviderError(str(error)) from None
        session = _Session(process, account)
        await stack.enter_async_context(run_concurrently(session.read_answers()))
        await session.open(options)
        yield session


class _Session:
    def __init__(self, process: Process, account: Account) -> None:
        self._process = process
        self._adapted = False
        self._settings, self._key = account.settings, hash((account.settings.provider, account.secret))
        self._quota = QUOTAS.get(account.settings.provider, DEFAULT_QUOTA)
        self._delegations: dict[str, list[str]] = {}
        self._ids = itertools.count()
        self._waiting: dict[int, asyncio.Queue[Mapping[str, Any] | None]] = {}

    async def read_answers(self) -> None:
        """Pass each answer to its call, and None to those that still wait when the process fails."""
        assert self._process.stdin is not None and self._process.stdout is not None
        with suppress(ValueError):
            async for line in self._process.stdout:
                answer = json.loads(line)
                _opens_at[self._key] = max(_opens_at.get(self._key, 0.0), answer["opens_at"])
                self._waiting.pop(answer["id"]).put_nowait(answer)
        self._process.stdin.close()
        for call in self._waiting.values():
            call.put_nowait(None)

    async def open(self, options: Mapping[str, str]) -> None:
        self._adapted = await self._call(
            "open", provider=self._settings.provider, options=options, ttl=self._settings.ttl
        )

    async def list(self, zone: str) -> Zone:
        records = await self._call("list", LIST_TIMEOUT, zone=zone)
        # A private zone is not meant to be the one that the public sees.
        is_public = is_public_name(zone) and not self._settings.private_addresses
        if self._adapted and is_public and zone not in self._delegations:
            self._delegations[zone] = await self._call("find_other_servers", zone=zone)
        return Zone(
            zone,
            (Record(**record) for record in records),
            adapted=self._adapted,
            parallelism=self._quota.parallelism,
            batched=self._quota.batched,
            delegated_to=self._delegations.get(zone, ()),
        )

    async def apply(self, zone: str, change: Change) -> None:
        deadline = SystemClock().now() + WRITE_DEADLINE
        await self._call(
            "apply",
            threaded=self._quota.parallelism > 1,
            zone=zone,
            action=change.action,
            record=asdict(change.record),
            deadline=deadline,
            batched=change.batched,
        )

    async def served(self, zone: str, name: str, type: str) -> Mapping[str, frozenset[str]]:
        answers = await self._call("served", zone=zone, name=name, type=type)
        return {server: frozenset(contents) for server, contents in answers.items()}

    async def served_ttl(self, zone: str, name: str, type: str) -> int:
        return await self._call("served_ttl", zone=zone, name=name, type=type)

    async def _call(
        self, method: str, seconds: float = CALL_TIMEOUT, **arguments: object
    ) -> Any:  # `Any`: JSON
        process = self._process
        assert process.stdin is not None
        if process.stdin.is_closing():
            raise NoAnswer("an earlier call got no answer")
        id = next(self._ids)
        call = self._waiting[id] = asyncio.Queue(1)
        arguments["opens_at"] = _opens_at.get(self._key, 0.0)
        process.stdin.write(json.dumps({"id": id, "method": method, **arguments}).encode() + b"\n")
        try:
            async with asyncio.timeout(seconds):
                answer = await call.get()
        except TimeoutError:
            process.stdin.close()
            raise NoAnswer(f"no answer within {seconds:g} s") from None
        if answer is None:
            raise NoAnswer("the process that calls it has failed")
        if "error" in answer:
            raise ProviderError(answer["error"])
        return answer["result"]
