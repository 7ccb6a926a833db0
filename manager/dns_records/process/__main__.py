"""Answers each JSON line `{"method", ...}` on standard input with a line `{"result"}` or `{"error"}`. The first method
is `open`. See `manager.dns_records.provider`."""

from __future__ import annotations

import json
import os
import re
import sys
from collections.abc import Mapping
from dataclasses import asdict
from typing import Any
from urllib.parse import quote, quote_plus

import requests

from manager.dns_records.process import adapters, name_servers
from manager.dns_records.process.adapters import Adapter, Refused
from manager.dns_records.zone import Record
from pyswarm.clock import SystemClock

_MAX_ERROR = 400
_NOT_SECRET = re.compile(r"(server|endpoint|entrypoint|region|server_id|zone_id)$")


class Session:
    def __init__(self) -> None:
        self._provider, self._ttl = "", 0
        self._options: Mapping[str, str] = {}
        self._zones: dict[str, Adapter] = {}

    def open(self, provider: str, options: Mapping[str, str], ttl: int) -> bool:
        self._provider, self._options, self._ttl = provider, options, ttl
        adapters.check(provider, options)
        return provider in adapters.ADAPTERS

    def list(self, zone: str) -> list[dict[str, object]]:
        if zone not in self._zones:
            self._zones[zone] = adapters.log_in(self._provider, self._options, zone, self._ttl)
        return [asdict(record) for record in self._zones[zone].read()]

    def apply(self, zone: str, action: str, record: Mapping[str, Any], deadline: float) -> None:
        adapter = self._zones[zone]
        change = {"create": adapter.create, "delete": adapter.delete, "set_ttl": adapter.set_ttl}[action]
        if SystemClock().now() > deadline:
            raise Refused("the change was not sent, because this machine has stalled")
        change(Record(**record))

    def served(self, zone: str, name: str, type: str) -> Mapping[str, object]:
        return name_servers.answers(zone, list(self._zones[zone].listed), name, type)

    def describe(self, error: Exception) -> str:
        """Return an error as one line without the credentials, which some providers put into URLs or repeat."""
        text = (
            str(error)
            if isinstance(error, Refused)
            else f"{type(error).__name__}: {error}".removesuffix(": ")
        )
        failure = error if isinstance(error, requests.RequestException) else error.__cause__
        if isinstance(failure, requests.HTTPError) and (response := failure.response) is not None:
            text = f"HTTP status {response.status_code}: {response.text}"
        elif isinstance(failure, requests.ConnectionError) and (
            cause := re.search(r"\[\w+[^]]*\][^'\")]*", text)
        ):
            text = f"cannot connect: {cause[0]}"
        text = re.sub(r"\?\S+|(?<=://)[^/\s]*@", "", text)
        for name, value in self._options.items():
            for secret in () if _NOT_SECRET.search(name) else filter(None, (value, value.rpartition(":")[2])):
                for form in (secret, quote(secret, safe=""), quote_plus(secret), repr(secret)[1:-1]):
                    text = text.replace(form, "***")
        return " ".join("".join(c if c.isprintable() else " " for c in text).split())[:_MAX_ERROR]


def main() -> None:
    answers = os.fdopen(os.dup(1), "w")
    os.dup2(2, 1)  # some providers print
    session = Session()
    for line in sys.stdin:
        request = json.loads(line)
        try:
            answer = {"result": getattr(session, request.pop("method"))(**request)}
        except Exception as error:  # lexicon's providers raise errors of any class
            answer = {"error": session.describe(error)}
        print(json.dumps(answer), file=answers, flush=True)


main()
