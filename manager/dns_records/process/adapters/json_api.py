"""Calls a provider's HTTP API."""

from __future__ import annotations

import time
from collections.abc import Generator, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any

import requests

from manager.dns_records.process.errors import Refused

_TIMEOUT = 60
_MAX_WAIT = 5
"""Seconds that a request waits in all for a rate limit. A change must not arrive long after it was decided."""


@dataclass(frozen=True, slots=True)
class JsonApi:
    url: str
    headers: Mapping[str, str] = field(default_factory=dict[str, str], repr=False)
    session_type: type[requests.Session] = requests.Session

    def call(
        self, method: str, path: str = "", body: object = None, **query: str | int
    ) -> Any:  # `Any`: JSON
        response = self._send(method, self.url + path, body, query)
        return response.json() if response.content else None

    def items(self, path: str, **query: str | int) -> Iterator[Any]:  # `Any`: JSON
        """Yield the items of a list whose pages are joined by Link headers."""
        response = self._send("GET", self.url + path, None, query)
        yield from response.json()
        while link := response.links.get("next"):
            # Only the link's query is used, so the credentials go to no other host.
            response = self._send("GET", f"{self.url}{path}?{link['url'].partition('?')[2]}", None, {})
            yield from response.json()

    def _send(self, method: str, url: str, body: Any, query: Mapping[str, str | int]) -> requests.Response:
        waited = 0
        while True:
            with self.session_type() as session:
                response = session.request(
                    method, url, params=query, json=body, headers={**self.headers}, timeout=_TIMEOUT
                )
            retry_after = response.headers.get("Retry-After", "")
            pause = int(retry_after) if response.status_code == 429 and retry_after.isdecimal() else 0
            if not 0 < pause <= _MAX_WAIT - waited:
                response.raise_for_status()
                return response
            time.sleep(pause)
            waited += pause


@contextmanager
def if_not_found(*, refusal: str | None) -> Generator[None]:
    """Turn HTTP status 404 into Refused with this text. With None, only leave the block."""
    try:
        yield
    except requests.HTTPError as error:
        if error.response is None or error.response.status_code != 404:
            raise
        if refusal:
            raise Refused(refusal) from None
