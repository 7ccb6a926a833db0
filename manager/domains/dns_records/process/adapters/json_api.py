"""Calls a provider's HTTP API."""

import time
from collections.abc import Generator, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any

import requests

from manager.domains.dns_records.process.errors import Refused
from manager.domains.dns_records.process.retry_after import MAX_WAIT, gate, parse_pause

_TIMEOUT = 60


@dataclass(frozen=True, slots=True)
class JsonApi:
    url: str
    headers: Mapping[str, str] = field(default_factory=dict[str, str], repr=False)
    session_type: type[requests.Session] = requests.Session
    busy_status: int | None = None
    """The status with which the API enforces a limit per second, without `Retry-After`."""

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
            gate.require_open()
            with self.session_type() as session:
                response = session.request(
                    method, url, params=query, json=body, headers={**self.headers}, timeout=_TIMEOUT
                )
            gate.note_response(response.status_code, response.headers)
            default = "1" if response.status_code == self.busy_status else "0"
            pause = parse_pause(response.headers.get("Retry-After", default))
            if response.status_code not in (429, self.busy_status) or not 0 < pause <= MAX_WAIT - waited:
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
