"""JSON list responses: entries are encoded once and cached, and long lists are sorted on disk and streamed in parts."""

from __future__ import annotations

import json
import sqlite3
from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from typing import Generic, TypeVarTuple

from aiohttp import web

from engine_api.http.request import Call, begun
from pyswarm.docker.container_filters import Place

IN_MEMORY = 1_000
"""Number of list entries that are cached, sorted and sent at a time."""

Sources = TypeVarTuple("Sources")


def encoded(entry: object) -> bytes:
    return json.dumps(entry, separators=(",", ":")).encode()


def answer_of(entries: Iterable[bytes]) -> web.Response:
    """Return a response with a list of `encoded` entries."""
    return web.Response(body=b"[%b]\n" % b",".join(entries), content_type="application/json")


async def sent_in_parts(call: Call, entries: Iterator[bytes]) -> web.StreamResponse:
    """Respond with a list of `encoded` entries of any length, streaming it if it is long."""
    part = list(islice(entries, IN_MEMORY))
    if len(part) < IN_MEMORY:
        return answer_of(part)
    response = await begun(call, "application/json")
    await response.write(b"[" + b",".join(part))
    while part := list(islice(entries, IN_MEMORY)):
        await response.write(b"," + b",".join(part))
    await response.write_eof(b"]\n")
    return response


class Entries(Generic[*Sources]):
    """Caches each object's JSON-encoded list entry, since tools poll often and little changes. An entry is a pure
    function of its source objects."""

    def __init__(self, make: Callable[[*Sources], object]) -> None:
        self._make = make
        self._known: dict[str, tuple[tuple[*Sources], bytes]] = {}

    def of(self, id: str, *sources: *Sources) -> bytes:
        """Return the JSON-encoded list entry for an object, from the cache if its `sources` are unchanged. The caller
        must not modify `sources` afterwards."""
        known = self._known.get(id)
        if known is None or known[0] != sources:
            if len(self._known) >= IN_MEMORY:
                self._known.clear()
            known = self._known[id] = sources, encoded(self._make(*sources))
        return known[1]


class Sorted:
    """Sorts list entries by a sort key. If there are many, they spill to an unnamed temporary database, which `close`
    deletes."""

    def __init__(self) -> None:
        self._few: list[tuple[Place, bytes]] = []
        self._many: sqlite3.Connection | None = None

    def add(self, place: Place, entry: bytes) -> None:
        self._few.append((place, entry))
        if len(self._few) >= IN_MEMORY:
            self._put_away()

    def __iter__(self) -> Iterator[tuple[Place, bytes]]:
        if self._many is None:
            return iter(sorted(self._few))
        self._put_away()
        rows = self._many.execute("SELECT at, id, entry FROM entries ORDER BY at, id")
        return (((at, id), entry) for at, id, entry in rows)

    def close(self) -> None:
        if self._many is not None:
            self._many.close()

    def _put_away(self) -> None:
        if self._many is None:
            self._many = sqlite3.connect("")
            self._many.execute("CREATE TABLE entries (at REAL, id TEXT, entry BLOB, PRIMARY KEY (at, id))")
        self._many.executemany(
            "REPLACE INTO entries VALUES (?, ?, ?)", ((*at, entry) for at, entry in self._few)
        )
        self._few.clear()
