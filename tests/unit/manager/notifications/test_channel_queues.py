"""No message holds up another: a channel's queue, with a real SMTP server on loopback."""

import asyncio
import socket
from dataclasses import asdict

import pytest

from manager.notifications import attempts, delivery, outbox, send
from pyswarm.objects import Channel, Notice
from pyswarm.plumbing.clock import SystemClock
from tests.smtp_server import smtp_server
from tests.unit.leader_parts import part
from tests.unit.timing import eventually


@pytest.fixture
def server(swarm, monkeypatch):
    """Yield the mail server of the channel `ops`. The sender runs in a thread, which starts faster than a process."""

    async def ask_sender(request):
        return asdict(await asyncio.to_thread(send.send, **request))

    monkeypatch.setattr(delivery, "_ask_sender", ask_sender)
    monkeypatch.setattr(delivery, "FIRST_RETRY_DELAY", 0.02)
    monkeypatch.setattr(delivery, "PATIENCE", 0.0)
    with smtp_server() as server:
        swarm._call(lambda tx: tx.put(Channel(id="ops", url=server.url("ann", "bob", "cy").encode())))
        yield server


def delivering(swarm):
    return part(swarm, delivery.Delivery(swarm._controller, SystemClock(), lambda data: data).run)


def post(swarm, *titles, incident=""):
    for title in titles:
        notice = Notice(title=title, body="text", incident=incident)
        swarm._call(lambda tx, notice=notice: outbox.post(tx, notice))


def channel(swarm, name="ops"):
    return swarm.objects(lambda view: view.get(Channel, name))


def drain(swarm):
    with delivering(swarm):
        eventually(lambda: not channel(swarm).outbox)


@pytest.mark.parametrize("proof", ["test", "message"])
def test_a_closed_mailbox_delays_nobody_and_is_shown_until_it_works(swarm, server, proof):
    server.refusals["bob"] = "550 No such user"
    post(swarm, "One", "Two")
    drain(swarm)
    assert server.subjects == {"ann": ["One", "Two"], "cy": ["One", "Two"]}
    for result in (swarm("status"), swarm("why", code=1)):
        shown = " ".join(result.stdout.split())
        assert "channel ops: Delivery failed: the mail server refused bob@example.test (550 No such" in shown
        assert "pyswarm notification test ops" in shown

    server.refusals.clear()
    if proof == "test":
        swarm("notification", "test", "ops")
    else:
        post(swarm, "Three")
        drain(swarm)
    assert "channel" not in swarm("status").stdout


def test_a_deferred_recipient_catches_up_in_order_under_a_new_leader(swarm, server):
    server.refusals.update(bob="450 Greylisted", cy="550 No such user")
    with delivering(swarm):
        post(swarm, "Down")
        eventually(lambda: channel(swarm).error)
        post(swarm, "Resolved")
        eventually(lambda: channel(swarm).outbox[1].recipients)
    assert server.subjects == {"ann": ["Down", "Resolved"]}

    with smtp_server() as repaired:  # the first leader's thread may still be talking to the other server
        swarm.note(channel(swarm), url=repaired.url("ann", "bob", "cy").encode())
        drain(swarm)
    assert repaired.subjects == {"bob": ["Down", "Resolved"]}
    listed = swarm("notification", "ls", "--format={{.Error}}").stdout
    assert "cy@" in listed and "bob@" not in listed


def test_a_test_message_ends_the_wait_for_a_retry(swarm, server, monkeypatch):
    wait = delivery._Drain._wait
    monkeypatch.setattr(delivery._Drain, "_wait", lambda self, seconds, known: wait(self, 3600, known))
    server.refusals["One"] = "451 Later"
    with delivering(swarm):
        post(swarm, "One")
        eventually(lambda: channel(swarm).error)
        assert "451 Later" in " ".join(swarm("doctor", "--all", code=1).stdout.split())
        server.refusals.clear()
        swarm("notification", "test", "ops")
        eventually(lambda: not channel(swarm).outbox)


def test_a_deferred_recipient_is_given_up_at_last(swarm, server, monkeypatch):
    monkeypatch.setattr(attempts, "EXPIRY", -1.0)
    server.refusals["bob"] = "452 Mailbox full"
    post(swarm, "One")
    drain(swarm)
    assert "Mailbox full" in channel(swarm).refusal


def test_messages_that_always_fail_hold_up_no_other(swarm, server):
    server.refusals["Bad"] = "451 The filter crashed"
    post(swarm, "Bad", "Bad", "One", "Two", "Three")
    drain(swarm)
    assert server.subjects["ann"] == ["One", "Two", "Three"]
    assert channel(swarm).dropped == 2


def test_an_outage_that_ends_as_a_message_overtakes_loses_nothing_and_keeps_resolved_last(swarm, server):
    class Outage:
        def get(self, name_or_subject):
            return "451 Later" if name_or_subject == "Down" and not server.subjects else None

    server.refusals = Outage()
    post(swarm, "Down", "Resolved", incident="web")
    post(swarm, "Other")
    drain(swarm)
    assert server.subjects["ann"] == ["Other", "Down", "Resolved"]


def test_only_bad_news_of_its_stack_overtakes_a_failed_deploy():
    failed = Notice(topic="deploy-failure", stack="shop")
    resolved = Notice(topic="service", stack="shop", level="success", incident="web")
    alarm = Notice(topic="service", stack="shop", incident="db")
    assert list(attempts.overtakers(failed, [resolved, alarm])) == [alarm]


def test_a_channel_that_hangs_delays_no_other(swarm, server):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        url = f"mailto://127.0.0.1:{silent.getsockname()[1]}?from=me@example.test&cto=600"
        swarm._call(lambda tx: tx.put(Channel(id="hung", url=url.encode())))
        post(swarm, "One")
        with delivering(swarm), silent.accept()[0]:
            post(swarm, "Two")
            eventually(lambda: not channel(swarm).outbox)
            assert len(channel(swarm, "hung").outbox) == 2
    assert server.subjects["ann"] == ["One", "Two"]
