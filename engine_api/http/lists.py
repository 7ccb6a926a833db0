"""JSON list responses: entries are encoded once and cached, and long lists are sorted on disk and streamed in parts."""

import json
import sqlite3
from collections.abc import Callable, Iterable, Iterator
from itertools import islice

from aiohttp import web

from engine_api.http.request import Call, start_stream
from pyswarm.docker.container_filters import Place

BATCH_SIZE = 1_000
"""Number of list entries that are cached, sorted and sent at a time."""


def encoded(entry: object) -> bytes:
    return json.dumps(entry, separators=(",", ":")).encode()


def list_response(entries: Iterable[bytes]) -> web.Response:
    """Return a response whose body is a JSON array of `entries`, which are already JSON-encoded."""
    return web.Response(body=b"[%b]\n" % b",".join(entries), content_type="application/json")


async def stream_list(call: Call, entries: Iterator[bytes]) -> web.StreamResponse:
    """Respond with a JSON array of `entries`, which are already JSON-encoded. A long array is streamed in parts."""
    part = list(islice(entries, BATCH_SIZE))
    if len(part) < BATCH_SIZE:
        return list_response(part)
    response = await start_stream(call, "application/json")
    await response.write(b"[" + b",".join(part))
    while part := list(islice(entries, BATCH_SIZE)):
        await response.write(b"," + b",".join(part))
    await response.write_eof(b"]\n")
    return response


class Entries[*Sources]:
    """Caches the JSON-encoded entries of a list response, such as `GET /containers/json`, because tools poll these
    lists often and few entries change. Each entry is built by `make` from some cluster objects (its *sources*), and is
    rebuilt only if those have changed."""

    def __init__(self, make: Callable[[*Sources], object]) -> None:
        self._make = make
        self._cache: dict[str, tuple[tuple[*Sources], bytes]] = {}

    def encode(self, id: str, *sources: *Sources) -> bytes:
        """Return the JSON-encoded list entry for an object, from the cache if its `sources` are unchanged. The caller
        must not modify `sources` afterwards."""
        known = self._cache.get(id)
        if known is None or known[0] != sources:
            if len(self._cache) >= BATCH_SIZE:
                self._cache.clear()
            known = self._cache[id] = sources, encoded(self._make(*sources))
        return known[1]


class Sorted:
    """Sorts the entries of a list response by a key. To limit memory use, a long list is moved to a temporary SQLite
    database, which `close` deletes."""

    def __init__(self) -> None:
        self._in_memory: list[tuple[Place, bytes]] = []
        self._database: sqlite3.Connection | None = None

    def add(self, key: Place, entry: bytes) -> None:
        self._in_memory.append((key, entry))
        if len(self._in_memory) >= BATCH_SIZE:
            self._spill()

    def __iter__(self) -> Iterator[tuple[Place, bytes]]:
        if self._database is None:
            return iter(sorted(self._in_memory))
        self._spill()
        rows = self._database.execute("SELECT at, id, entry FROM entries ORDER BY at, id")
        return (((at, id), entry) for at, id, entry in rows)

    def close(self) -> None:
        if self._database is not None:
            self._database.close()

    def _spill(self) -> None:
        if self._database is None:
            self._database = sqlite3.connect("")
            self._database.execute(
                "CREATE TABLE entries (at REAL, id TEXT, entry BLOB, PRIMARY KEY (at, id))"
            )
        self._database.executemany(
            "REPLACE INTO entries VALUES (?, ?, ?)", ((*at, entry) for at, entry in self._in_memory)
        )
        self._in_memory.clear()
