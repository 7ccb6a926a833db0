"""Streams to Docker clients continue after a leader change."""

from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, cast

import pytest

from engine_api import resumable_streams
from engine_api.events.object_cache import ObjectCache
from pyswarm.api import EventMessage, LogMessage, LogsRequest, ObjectBox
from pyswarm.client import Client
from pyswarm.errors import Unavailable
from pyswarm.objects import Service
from pyswarm.remote import resuming
from pyswarm.specs import ServiceSpec


@dataclass
class Leaders:
    """The messages that each leader in turn sends before it is lost. The last leader ends the stream normally."""

    terms: list[list[Any]]
    asked: list[Any] = field(default_factory=list[Any])

    async def _term(self) -> AsyncIterator[Any]:
        for message in self.terms.pop(0):
            yield message
        if self.terms:
            raise Unavailable("this manager does not lead any more")

    async def info(self) -> None:
        pass

    def events(self, filters: Sequence[tuple[str, str]], *, snapshot: bool) -> AsyncIterator[Any]:
        return self._term()

    def log_batches(self, request: LogsRequest) -> AsyncIterator[Any]:
        self.asked.append(request)
        return self._term()


def event(action: str, id: str, image: str = "") -> EventMessage:
    service = Service(id=id, spec=ServiceSpec(name=f"{id}{image}"))
    return EventMessage(
        action=cast("Any", action), kind="service", id=id, name=id, object=ObjectBox(service=service)
    )


SYNCED = EventMessage(action="synced")


@pytest.fixture(autouse=True)
def _no_pause(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(resuming, "PAUSE", 0.0)


async def test_changes_during_a_leader_change_are_sent_by_the_next_leader() -> None:
    first = [event("exists", "a"), event("exists", "b"), event("exists", "c"), SYNCED, event("remove", "c")]
    second = [event("exists", "a"), event("exists", "b", "2"), event("exists", "d")]
    leaders = Leaders([[event("exists", "a")], first, second, [*second, SYNCED, event("create", "e")]])
    received = [
        (each.action, each.id) async for each in resumable_streams.objects(cast("Client", leaders), [])
    ]
    assert received == [
        *(("exists", id) for id in "abc"),
        ("synced", ""),
        ("remove", "c"),
        ("update", "b"),
        ("create", "d"),
        ("create", "e"),
    ]


async def test_followed_logs_resume_without_duplicate_lines() -> None:
    def line(nanos: int, data: bytes, task: str = "t") -> LogMessage:
        return LogMessage(task_id=task, nanos=nanos * 10**9, data=data + b"\n")

    before = [line(5, b"a"), line(5, b"b"), line(7, b"x", "u")]
    after = [
        line(4, b"-"),
        line(5, b"a"),
        line(5, b"b"),
        line(5, b"c"),
        line(7, b"x", "u"),
        line(8, b"y", "u"),
    ]
    leaders = Leaders([before, after])
    wanted = LogsRequest(follow=True, tail=5)
    received = [each.data.strip() async for each in resuming.log_lines(cast("Client", leaders), wanted)]
    assert received == [b"a", b"b", b"x", b"c", b"y"]
    assert leaders.asked[1] == replace(
        wanted, overlapping=True, tail=-1, since=pytest.approx(4.999999, abs=1e-8)
    )
    with pytest.raises(Unavailable):
        [each async for each in resuming.log_lines(cast("Client", Leaders([before, after])), LogsRequest())]


def test_events_that_happened_without_a_leader_are_delivered() -> None:
    memory = ObjectCache()
    for each in (event("exists", "a"), event("exists", "b"), event("exists", "c")):
        assert memory.messages(each) == []
    memory.synced = True
    memory.mark_disconnected()
    seen = [event("exists", "a"), event("exists", "d"), SYNCED, event("remove", "a")]
    received = [(each["Action"], each["Actor"]["ID"]) for one in seen for each in memory.messages(one)]
    assert received == [("create", "d"), ("remove", "b"), ("remove", "c"), ("remove", "a")]
