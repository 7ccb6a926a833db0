"""Every write by a user makes an event that names the user, and shows no values."""

import asyncio
import dataclasses
from contextlib import aclosing
from types import SimpleNamespace

import pytest

from manager.control.authorization import Authorizer
from manager.history.event_stream import Events
from pyswarm.api import (
    ChangeVariablesRequest,
    Empty,
    EventsRequest,
    ExecInputMessage,
    ExecStart,
    Filter,
    methods,
)
from pyswarm.api.node_commands import ReadFiles, RemoveImages, WriteFiles
from pyswarm.errors import Unavailable
from pyswarm.objects import KINDS, Channel, Cluster, Grant, Network, Service, StackVariables
from pyswarm.plumbing.clock import SystemClock
from pyswarm.specs import STACK_LABEL
from pyswarm.transport.rpc import Peer
from pyswarm.transport.wire import to_bytes
from tests.unit.cli_manager import CliManager
from tests.unit.leader import task
from tests.unit.manager.auth.rbac_cluster import ROOT, SHOP, cluster
from web.views.event_text import EventFormatter

pytestmark = pytest.mark.usefixtures("cheap_hashing")


async def past(stream, peer, **options):
    request = EventsRequest(**{"after": 1, "marked": True, "records": True, **options})
    events = []
    async with aclosing(stream(request, peer)) as messages:
        async for event in messages:
            if event.action == "replayed":
                break
            events.append(event)
    return events


async def write_as(c, peer, obj, method=methods.CREATE):
    """Store an object through a handler that knows nothing about users or events."""
    handlers = SimpleNamespace(unary=lambda *args: c.leader.put(obj))
    await Authorizer(handlers, c.leader.controller, SystemClock(), c.leader.parts.withholding).unary(
        method, Empty(), peer
    )


@pytest.mark.parametrize("kind", KINDS)
async def test_a_write_of_any_kind_names_its_user(kind):
    fields = dataclasses.fields(KINDS[kind])
    required = {f.name: "x" for f in fields if f.default is f.default_factory is dataclasses.MISSING}
    async with cluster() as c:
        await write_as(c, await c.user("ann", SHOP), KINDS[kind](**required))
        assert [e.kind for e in await past(c.api.events, ROOT) if e.by == "ann"] == [kind]


@pytest.mark.parametrize("stored", [False, True])
async def test_a_record_event_has_no_values_and_follows_the_roles(stored):
    async with cluster() as c:
        ann, bob = await c.user("ann", SHOP), await c.user("bob", Grant(role="operator", stack="blog"))
        viewer = await c.user("eve", Grant(role="viewer"))
        await c.api.change_variables(ChangeVariablesRequest(stack="shop", values={"A": "hunter2"}), ann)
        await write_as(c, ROOT, Channel(id="chat", url=b"hunter2"))
        await c.leader.put(StackVariables(id="by-the-managers"))
        stream, history = c.api.events, c.leader.parts.history.events
        if stored:  # a new leader has only the history
            await history.end_batch()
            stream = Events(c.leader.controller, SystemClock(), history, c.leader.parts.withholding).stream

        async def seen(peer, **options):
            events = await past(stream, peer, since=1.0, **options)
            assert not any(b"hunter2" in to_bytes(event) for event in events)
            lines = [EventFormatter().format(e) for e in events if e.kind in ("variables", "channel")]
            return [(line["kind"], line["name"], line["by"]) for line in lines]

        variables, channel = ("variables", "shop", "ann"), ("channel", "chat", "root")
        assert await seen(ROOT) == [variables, channel]
        assert await seen(ann) == await seen(viewer) == [variables]
        assert await seen(ROOT, filters=(Filter(key="type", value="channel"),)) == [channel]
        assert await seen(bob) == []
        assert await seen(ROOT, records=False) == [], "they are sent only on request"


async def test_writes_in_one_commit_name_all_users_but_not_a_session_that_was_renewed():
    async with cluster() as c:
        await asyncio.gather(
            write_as(c, Peer("admin", by="ann"), StackVariables(id="shop", values=b"1")),
            write_as(c, Peer("admin", by="bob"), StackVariables(id="shop", values=b"2")),
            write_as(
                c, Peer("admin", by="eve"), StackVariables(id="shop", values=b"3"), methods.RENEW_SESSION
            ),
        )
        assert [e.by for e in await past(c.api.events, ROOT) if e.by] == ["ann and bob"]


@pytest.mark.parametrize("obj", [Service(id="web"), Network(id="net")], ids=["service", "network"])
async def test_a_deferred_removal_names_the_user_who_requested_it(obj):
    async with cluster() as c:
        await c.leader.put(obj)
        await write_as(c, Peer("admin", by="ann"), dataclasses.replace(obj, pending_delete=True))
        await c.leader.controller.submit(
            lambda tx: (left := tx.view.get(type(obj), obj.id)) and tx.delete(left)
        )
        events = await past(c.api.events, ROOT)
        assert [e.by for e in events if (e.id, e.action) == (obj.id, "remove")] == ["ann"]


def test_the_events_command_shows_a_change_of_variables(tmp_path, monkeypatch):
    monkeypatch.setattr("pyswarm.transport.local_socket.account", lambda peer: "root")
    with CliManager(tmp_path, objects=[Cluster(id="cluster")]) as swarm:
        swarm("stack", "env", "set", "shop", "A=hunter2")
        output = swarm("events", "--since", "1h", "--until", "0s").stdout
        assert "variables create shop (name=shop, by=root)" in output and "hunter2" not in output


@pytest.mark.parametrize("stored", [False, True])
async def test_a_command_on_a_node_names_its_user_and_no_argument(stored):
    async def only(message):
        yield message

    async with cluster() as c:
        ann, bob = await c.user("ann", SHOP), await c.user("bob", Grant(role="operator", stack="blog"))
        await c.leader.put(dataclasses.replace(task("t1", "n1"), service_labels={STACK_LABEL: "shop"}))
        stream, history = c.api.events, c.leader.parts.history.events
        start = ExecStart(task="t1", argv=("hunter2",), env=("A=hunter2",))
        for method, message, peer in (
            (c.api.exec, ExecInputMessage(start=start), ann),
            (c.api.command, ReadFiles(task="t1", path="/hunter2").command(), ann),
            (c.api.command, WriteFiles(task="t1", path="/hunter2").command(), ROOT),
            (c.api.command, RemoveImages(references=("web:1",)).command(), ROOT),
        ):
            with pytest.raises(Unavailable):  # no agent is connected
                await anext(method(only(message), peer))
            await history.end_batch()
        if stored:
            stream = Events(c.leader.controller, SystemClock(), history, c.leader.parts.withholding).stream

        async def seen(peer, **options):
            events = await past(stream, peer, since=1.0, **options)
            assert not any(b"hunter2" in to_bytes(event) for event in events)
            return [(e.action, e.id, e.by) for e in events if e.kind in ("container", "image")]

        of_shop = [("exec", "t1", "ann"), ("copy-from", "t1", "ann"), ("copy-to", "t1", "root")]
        assert await seen(ROOT) == [*of_shop, ("rm", "web:1", "root")]
        assert await seen(ann) == of_shop
        assert await seen(bob) == await seen(ROOT, records=False) == []
