"""Answers each JSON line `{"id", "method", ...}` on standard input with a line `{"id", "result"}` or `{"id", "error"}`.
Both lines have the `Gate`'s `opens_at`, which all of an account's processes share.
The first method is `open`. A request with `threaded` does not delay the next.
See `manager.domains.dns_records.provider`."""

import json
import os
import sys
import threading
from collections.abc import Mapping, Sequence
from dataclasses import asdict
from typing import Any

from manager.domains.dns_records.process import adapters, catalog, name_servers
from manager.domains.dns_records.process.adapters import Adapter
from manager.domains.dns_records.process.errors import Refused, describe
from manager.domains.dns_records.process.retry_after import gate
from manager.domains.dns_records.zone import Record
from pyswarm.plumbing.clock import SystemClock
from pyswarm.transport.requests_trust import trust_system_cas


class Session:
    def __init__(self) -> None:
        self._provider, self._ttl = "", 0
        self.options: Mapping[str, str] = {}
        self._typed: Mapping[str, object] = {}
        self._zones: dict[str, Adapter] = {}
        self._deadline = 0.0

    def open(self, provider: str, options: Mapping[str, str], ttl: int) -> bool:
        self._provider, self.options, self._ttl = provider, options, ttl
        self._typed = catalog.typed_options(provider, options)
        adapter = adapters.choose(provider, options)
        adapter.check(options)
        return adapter is not adapters.Untested

    def list(self, zone: str) -> list[dict[str, object]]:
        if zone not in self._zones:
            self._zones[zone] = adapters.log_in(self._provider, self._typed, zone, self._ttl)
        if self._zones[zone].queued:
            _check_deadline(self._zones[zone], self._deadline)
        return [asdict(record) for record in self._zones[zone].read()]

    def apply(
        self, zone: str, action: str, record: Mapping[str, Any], deadline: float, batched: bool
    ) -> None:
        adapter = self._zones[zone]
        change = {"create": adapter.create, "delete": adapter.delete, "set_ttl": adapter.set_ttl}[action]
        _check_deadline(adapter, deadline)
        self._deadline = deadline
        change(Record(**record))
        if not batched:
            adapter.flush()

    def find_other_servers(self, zone: str) -> Sequence[str]:
        return name_servers.find_other_servers(zone, self._zones[zone].list_name_servers())

    def served(self, zone: str, name: str, type: str) -> Mapping[str, object]:
        return name_servers.answers(zone, list(self._zones[zone].listed), name, type)

    def served_ttl(self, zone: str, name: str, type: str) -> int:
        return name_servers.ttl(zone, list(self._zones[zone].listed), name, type)


def _check_deadline(adapter: Adapter, deadline: float) -> None:
    if SystemClock().now() > deadline:
        adapter.queued.clear()
        raise Refused("the change was not sent, because this machine has stalled")


def main() -> None:
    trust_system_cas()
    answers = os.fdopen(os.dup(1), "w")
    os.dup2(2, 1)  # some providers print
    session, writing = Session(), threading.Lock()

    def respond(id: int, method: str, **arguments: object) -> None:
        try:
            answer = {"result": getattr(session, method)(**arguments)}
        except Exception as error:  # lexicon's providers raise errors of any class
            answer = {"error": describe(error, session.options)}
        with writing:
            print(json.dumps({"id": id, "opens_at": gate.opens_at, **answer}), file=answers, flush=True)

    for request in map(json.loads, sys.stdin):
        gate.close_until(request.pop("opens_at"))
        if request.pop("threaded", False):
            threading.Thread(target=respond, kwargs=request).start()
        else:
            respond(**request)


main()
