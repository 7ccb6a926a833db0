"""Lets the Engine API process reuse the manager's responses for as long as the cluster state is unchanged.

The same data is requested repeatedly: one Docker command fetches the same container three times, and tools poll the
same lists every few seconds. Asking the manager each time would be slow: one such call takes longer than dockerd needs
for the whole request."""

from collections.abc import Hashable
from typing import cast

from pyswarm.api import GetRequest, ListRequest, ListResponse
from pyswarm.api.methods import Unary
from pyswarm.objects import KINDS
from pyswarm.transport.revision import SharedRevision
from pyswarm.transport.rpc import Peer, Stub, channel

MAX_OBJECTS = 2_000
"""Maximum total number of objects in cached responses."""


class _Responses:
    """The cached responses that are valid for one revision of the manager's state."""

    def __init__(self) -> None:
        self._revision = 0
        self._responses: dict[Hashable, object] = {}
        self._objects = 0

    def get(self, revision: int, key: Hashable) -> object | None:
        return self._responses.get(key) if revision == self._revision else None

    def store(self, revision: int, key: Hashable, response: object) -> None:
        objects = 1 + (_length(response) if isinstance(response, ListResponse) else 0)
        if objects > MAX_OBJECTS:
            return
        if revision != self._revision or self._objects + objects > MAX_OBJECTS:
            self._revision, self._responses, self._objects = revision, {}, 0
        self._responses[key] = response
        self._objects += objects


def _length(response: ListResponse) -> int:
    return sum(len(getattr(response, f"{kind}s", ())) for kind in KINDS)


class CachingStub(Stub):
    """A gRPC stub that caches the objects and lists that it fetches from the manager. Each user's responses are cached
    separately, and are reused until the cluster state changes."""

    def __init__(self, target: str, revision: SharedRevision, timeout: float = 30.0) -> None:
        super().__init__(channel(target), timeout)
        self._revision = revision
        self._cache = _Responses()

    async def unary[RequestT, ResponseT](
        self,
        method: Unary[RequestT, ResponseT],
        request: RequestT,
        *,
        timeout: float | None = None,
        wait: bool = False,
        origin: Peer | None = None,
    ) -> ResponseT:
        revision = self._revision.get() if isinstance(request, GetRequest | ListRequest) else 0
        key = origin or self._origin, request
        if revision and (known := self._cache.get(revision, key)) is not None:
            return cast("ResponseT", known)  # the key contains the request, whose type decides the method
        response = await super().unary(method, request, timeout=timeout, wait=wait, origin=origin)
        if revision and revision == self._revision.get():
            self._cache.store(revision, key, response)
        return response
