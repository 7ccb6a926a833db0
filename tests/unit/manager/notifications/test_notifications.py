"""Notifications: what is reported and how often, and its delivery by the real Apprise to servers on loopback."""

import json
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest

from manager.notifications import delivery, heartbeat, outbox, watcher
from manager.users import contexts
from pyswarm.api import Empty
from pyswarm.errors import Unavailable
from pyswarm.identity.mentions import mention
from pyswarm.identity.stack_names import stack_labels
from pyswarm.objects import (
    Certificate,
    Channel,
    Finding,
    Incident,
    IssuedContext,
    ManagerStatus,
    Node,
    NodeState,
    Notice,
    TaskState,
    Volume,
)
from pyswarm.plumbing.clock import SystemClock
from pyswarm.rules.services.lapses import CRASH_LOOP_THRESHOLD
from pyswarm.rules.tasks.states import running
from pyswarm.specs import BackupSpec, VolumeSpec
from pyswarm.status.codes import Code
from pyswarm.status.phrases import phrase
from pyswarm.status.reasons import reason, with_copy_failure, with_error
from pyswarm.transport.rpc import Peer
from pyswarm.transport.wire import to_bytes
from tests import inbox
from tests.threaded_server import in_thread
from tests.unit import stack_releases
from tests.unit.leader_parts import call, part
from tests.unit.stack_releases import NODES, QUICK, history, service, settled
from tests.unit.timing import eventually


@pytest.fixture(autouse=True)
def quick(swarm, monkeypatch):
    for node in NODES:
        swarm.note(node, status=replace(node.status, state=NodeState.READY), manager_status=None)
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[4]))
    monkeypatch.setenv("no_proxy", "*")
    monkeypatch.setattr(watcher, "PERIOD", 0.02)
    monkeypatch.setattr(watcher, "OPEN_AFTER", 0.0)
    monkeypatch.setattr(watcher, "RESOLVE_AFTER", 0.0)
    monkeypatch.setattr(delivery, "FIRST_RETRY_DELAY", 0.05)


def new_watcher(swarm) -> watcher.Watcher:
    async def last_lines(task: str) -> str:
        return "out of cheese\n"

    return watcher.Watcher(swarm._controller, SystemClock(), {}, last_lines)


@contextmanager
def delivering(swarm):
    with part(swarm, delivery.Delivery(swarm._controller, SystemClock(), lambda data: data).run):
        yield


def add(swarm, name: str = "ops", **more) -> None:
    swarm._call(lambda tx: tx.put(Channel(id=name, added_at=tx.now, **more)))


def channel(swarm, name: str = "ops") -> Channel:
    return swarm.objects(lambda view: view.get(Channel, name))


def told(swarm, name: str = "ops") -> list[str]:
    """Let a new leader check the cluster once, and return the titles in the channel's outbox."""
    call(swarm, new_watcher(swarm)._scan())
    return [each.title for each in channel(swarm, name).outbox]


def change_node(swarm, **fields) -> str:
    node = swarm.objects(lambda view: view.get(Node, NODES[-1].id))
    swarm.note(node, **{name: replace(getattr(node, name), **change) for name, change in fields.items()})
    return node.description.hostname


def test_a_refused_or_redirected_message_is_dropped_and_a_long_one_is_cut(swarm):
    statuses, received = [400, 301, 308, 200], []

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self, status=200):
            self.send_response(status)
            self.send_header("Location", "/moved")
            self.end_headers()

        def do_POST(self):
            received.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
            self.do_GET(statuses.pop(0) if statuses else 200)

    with in_thread(HTTPServer(("127.0.0.1", 0), Handler)) as server:
        notices = tuple(Notice(id=id, title=id, body="x" * 40_000, at=SystemClock().now()) for id in "abc")
        add(swarm, url=f"http://127.0.0.1:{server.server_port}/".encode(), outbox=notices)
        with delivering(swarm):
            for left in (2, 1, 0):
                eventually(lambda left=left: len(channel(swarm).outbox) <= left)
    assert [message["title"] for message in received] == ["a", "b", "c", "c"]
    assert channel(swarm).dropped == 2 and len(received[-1]["message"]) < 40_000


def test_each_deploy_gets_one_message_with_its_cause(swarm, release):
    release("--atomic", web=service(1))
    add(swarm)
    add(swarm, "failures", topics=("deploy-failure",))
    add(swarm, "blog", stacks=("blog",))
    with part(swarm, new_watcher(swarm).run):
        release("--atomic", "-m", "New prices", web=service(2))
        release("--atomic", web=service(3, environment=["CRASH=1"]), code=1)
        eventually(lambda: len(channel(swarm).outbox) >= 2)
    assert told(swarm) == ["shop: revision 2 is live", "shop: revision 3 failed"]
    assert (told(swarm, "failures"), told(swarm, "blog")) == (["shop: revision 3 failed"], [])
    good, bad = channel(swarm).outbox
    assert "New prices" in good.body and "shop_web" in good.body
    assert "exited with code 3" in bad.body and "rolled back to revision 2" in bad.body


def test_a_channel_for_one_stack_is_not_told_another_stacks_names(swarm):
    add(swarm)
    add(swarm, "team", stacks=("shop",))
    own = Volume(id="own", spec=VolumeSpec(name="shop_data", labels=stack_labels("shop"), copies=2))
    other = Volume(id="other", spec=VolumeSpec(name="backup", labels=stack_labels("blog")))
    blocked = reason(Code.FAILOVER_BLOCKED, detail=phrase("{} has no copies", mention(other)))
    volumes = (with_copy_failure(replace(own, node_id=NODES[0].id), blocked), other)
    swarm._call(lambda tx: [tx.put(volume) for volume in volumes])
    assert told(swarm) == told(swarm, "team") == ["The copy of volume shop_data has failed"]
    assert "backup has no copies" in channel(swarm).outbox[0].body
    assert "(hidden) has no copies" in channel(swarm, "team").outbox[0].body


def test_an_automatic_rollback_gets_no_message_after_the_failed_revision_has_left_the_history(swarm, release):
    swarm("swarm", "update", "--stack-history-limit", "2")
    release("--atomic", web=service(1))
    add(swarm)
    release("--atomic", web=service(2, environment=["CRASH=1"]), code=1)
    assert told(swarm) == ["shop: revision 2 failed"]
    release("--atomic", web=service(3))
    assert told(swarm) == ["shop: revision 2 failed", "shop: revision 4 is live"]


def test_a_lost_node_is_reported_and_resolved_once_across_leaders(swarm):
    add(swarm)
    assert told(swarm) == []
    name = change_node(swarm, status={"state": NodeState.DOWN})
    assert told(swarm) == told(swarm) == [f"Node {name} is down"]
    assert "pyswarm doctor" in channel(swarm).outbox[0].body
    change_node(swarm, status={"state": NodeState.UNKNOWN})
    assert len(told(swarm)) == 1
    change_node(swarm, status={"state": NodeState.READY})
    assert told(swarm) == told(swarm) == [f"Node {name} is down", f"Resolved: Node {name} is down"]
    assert not swarm.objects(lambda view: list(view.all(Incident)))


def test_brief_problems_and_brief_recoveries_are_not_reported(swarm, monkeypatch):
    add(swarm)
    monkeypatch.setattr(watcher, "OPEN_AFTER", 3600.0)
    change_node(swarm, status={"state": NodeState.DOWN})
    assert told(swarm) == []
    monkeypatch.setattr(watcher, "OPEN_AFTER", 0.0)
    monkeypatch.setattr(watcher, "RESOLVE_AFTER", 3600.0)
    for state in (NodeState.DOWN, NodeState.READY, NodeState.DOWN):
        change_node(swarm, status={"state": state})
        assert len(told(swarm)) == 1


def test_a_full_disk_a_late_backup_and_an_expiring_certificate(swarm, release):
    release("-d", web=service(1, **{"x-pyswarm": {"domains": [{"host": "shop.localhost", "port": 80}]}}))
    add(swarm, topics=("disk", "backup", "certificate"))
    full = Finding(
        check="disk", text="the disk of /data is full: 0 B free", remedy="Run `pyswarm system prune`."
    )
    name = change_node(swarm, description={"findings": (full,)})
    volume = Volume(
        id="v",
        node_id=NODES[0].id,
        spec=VolumeSpec(name="db", backup=BackupSpec(to="/backups", secret="restic", every=60)),
    )
    swarm._call(lambda tx: tx.put(replace(volume, backups=replace(volume.backups, at=1.0))))
    record = swarm.wait_for(lambda view: view.get(Certificate, "shop.localhost"))
    swarm.note(record, chain="PEM", not_before=1.0, not_after=SystemClock().now() + 5 * 86400)
    assert told(swarm) == [
        f"Node {name}: the disk of /data is full",
        "The backup of volume db is late",
        "The certificate of shop.localhost expires in 5 days",
    ]
    assert "pyswarm system prune" in channel(swarm).outbox[0].body


def test_a_crash_loop_is_reported_with_its_log_unless_a_failed_deploy_already_was(
    swarm, release, monkeypatch
):
    play = stack_releases._next_status
    monkeypatch.setattr(
        stack_releases, "_next_status", lambda *given: (s := play(*given)) and replace(s, container_id="c")
    )
    add(swarm)
    policy = {**QUICK, "restart_policy": {"delay": "1ms"}}
    web = service(1, environment=["CRASH=1"], deploy=policy, **{"x-pyswarm": {"restart_max_delay": "50ms"}})
    release("-d", "--atomic", "--timeout", "1h", web=web)
    swarm.wait_for(lambda view: any(task.backoff >= CRASH_LOOP_THRESHOLD for task in view.tasks()) or None)
    swarm.note(history(swarm)[0], timeout=0.001)  # the deploy times out during the crash loop
    settled(swarm, (1, "failed"))
    swarm("service", "create", "-d", "--name", "api", "--restart-delay", "1ms", "-e", "CRASH=1", "app")
    eventually(lambda: len(told(swarm)) >= 2)
    assert told(swarm) == ["shop: revision 1 failed", "Service api keeps crashing"]
    assert "out of cheese" in channel(swarm).outbox[1].body
    swarm("service", "rm", "api")
    assert told(swarm)[2:] == ["Closed: Service api keeps crashing"]
    release(web=service(2))
    assert told(swarm)[3:] == ["shop: revision 2 is live", "Resolved: Service shop_web keeps crashing"]


def test_a_dead_channel_keeps_its_messages_and_does_not_block_others(swarm):
    with inbox.webhook() as dead, inbox.webhook() as alive, delivering(swarm):
        dead.status = 500
        swarm("notification", "add", "dead", dead.url)
        swarm("notification", "add", "ops", "-", input=f"\ufeff{alive.url}\r\n")
        for title in ("One", "Two"):
            swarm._call(lambda tx, title=title: outbox.post(tx, Notice(title=title, body="<b> & \\n")))
        eventually(lambda: not channel(swarm).outbox and channel(swarm, "dead").error)
        assert alive.titles == ["One", "Two"]
        assert (alive.messages[0]["message"], alive.messages[0]["path"]) == (
            "<b> & \\n",
            "/hook?token=private&x=a+b&x=%2525&flag",
        )
        listed = swarm("notification", "ls").stdout
        assert "500" in listed and "private" not in listed
        assert b"private" not in to_bytes(call(swarm, swarm.control.channels(Empty(), Peer("admin"))))
        dead.status = 200
        eventually(lambda: not channel(swarm, "dead").outbox)
        assert dead.titles == ["One", "Two"]


def test_a_problem_and_its_end_name_their_incident_so_that_they_stay_in_order(swarm):
    add(swarm)
    for state in (NodeState.DOWN, NodeState.READY):
        change_node(swarm, status={"state": state})
        told(swarm)
    problem, resolved = channel(swarm).outbox
    assert problem.incident == resolved.incident != ""


def test_mail_and_the_test_message(swarm):
    with inbox.mail() as server:
        swarm("notification", "add", "ops", server.url)
        swarm("notification", "test", "ops")
    assert [each["Subject"] for each in server.messages] == ["Test from pyswarm"]
    assert "cannot deliver to" in swarm("notification", "test", "ops", code=1).stderr
    swarm("notification", "rm", "ops")
    assert "No such notification channel" in swarm("notification", "rm", "ops", code=6).stderr


def test_bad_input_adds_nothing(swarm):
    assert "not a notification URL" in swarm("notification", "add", "ops", "nonsense://x", code=1).stderr
    assert "invalid name" in swarm("notification", "add", "a/b", "json://127.0.0.1", code=1).stderr
    assert swarm("notification", "ls", "-q").stdout == ""


def test_an_outbox_is_bounded(swarm):
    add(swarm)
    for number in range(outbox.MAX_WAITING + 2):
        swarm._call(lambda tx, number=number: outbox.post(tx, Notice(title=str(number), body="x" * 10_000)))
    full = channel(swarm)
    assert (len(full.outbox), full.dropped, full.outbox[0].title) == (outbox.MAX_WAITING, 2, "2")
    assert len(full.outbox[0].body) < 4000


@pytest.mark.parametrize("mode", ["replicated", "global"])
def test_a_service_whose_only_node_is_drained(swarm, mode):
    add(swarm, topics=("service",))
    change_node(swarm, spec={"availability": "active"})
    place = f"--constraint=node.id=={NODES[-1].id}"
    swarm("service", "create", "-d", "--name=api", f"--mode={mode}", "--restart-delay=1ms", place, "app")
    eventually(lambda: swarm.started)
    assert told(swarm) == []
    change_node(swarm, spec={"availability": "drain"})
    assert eventually(lambda: told(swarm)) == ["Service api has no running task"]
    change_node(swarm, spec={"availability": "active"})
    assert eventually(lambda: told(swarm)[1:]) == ["Resolved: Service api has no running task"]


def test_a_deploy_does_not_resolve_a_service_that_still_has_no_node(swarm, release):
    add(swarm, topics=("service",))
    change_node(swarm, spec={"availability": "active"})
    placed = {"deploy": {"placement": {"constraints": [f"node.id=={NODES[-1].id}"]}}}
    release(api=service(1, **placed))
    change_node(swarm, spec={"availability": "drain"})
    assert eventually(lambda: told(swarm)) == ["Service shop_api has no running task"]
    release("-d", api=service(2, **placed))
    assert told(swarm) == told(swarm) == ["Service shop_api has no running task"]


def test_crashes_over_a_minute_apart(swarm):
    def running_task():
        return swarm.wait_for(lambda view: next(filter(running, view.tasks()), None))

    add(swarm)
    swarm("service", "create", "-d", "--name=api", "--restart-delay=1ms", "app")
    for _ in range(3):
        task, now = running_task(), SystemClock().now()
        assert told(swarm) == []
        ran = replace(task.status, started_at=now - 70, running_since=now - 70, finished_at=now)
        swarm.note(task, status=replace(ran, state=TaskState.FAILED, exit_code=1))
    assert running_task().backoff == 1
    assert told(swarm) == ["Service api keeps crashing"]
    assert "keeps crashing" in swarm("status").stdout


def test_only_a_lone_manager_reports_its_return(swarm):
    add(swarm)
    for node in NODES[:2]:
        swarm.note(swarm.objects(lambda view, id=node.id: view.node(id)), manager_status=ManagerStatus())
        swarm._call(lambda tx: watcher.report_manager_return(tx, NODES[0].id))
    assert told(swarm) == [f"The manager on {NODES[0].description.hostname} is back"]


def test_heartbeats_are_sent_only_while_the_store_takes_writes(swarm, monkeypatch):
    monkeypatch.setattr(heartbeat, "MIN_INTERVAL", 0.01)
    refused = []

    async def refuse(*arguments, **options):
        refused.append(arguments)
        raise Unavailable("no space")

    with inbox.webhook() as monitor:
        swarm("notification", "add", "--heartbeat=50ms", "ops", monitor.url)
        swarm._call(lambda tx: outbox.post(tx, Notice(title="One")))
        with monkeypatch.context() as broken:
            broken.setattr(swarm._controller._store, "commit", refuse)
            with delivering(swarm):
                eventually(lambda: len(refused) > 2)
        assert not monitor.messages and not channel(swarm).outbox
        with delivering(swarm):
            eventually(lambda: channel(swarm).delivered_at)
            monitor.status = 404
            eventually(lambda: channel(swarm).error)
    assert monitor.messages[0] == {"path": "/hook?token=private&x=a+b&x=%2525&flag"}
    listed = swarm("notification", "ls").stdout
    assert "404" in listed and "private" not in listed
    for interval, url in (("0s", monitor.url), ("1m", "json://127.0.0.1"), ("1m", "http://127.0.0.1:x")):
        assert "heartbeat" in swarm("notification", "add", "--heartbeat", interval, "bad", url, code=1).stderr


def test_an_expiring_context_is_reported_until_it_is_renewed(swarm):
    def export(days_left: int) -> None:
        end = SystemClock().now() + days_left * 86_400
        context = IssuedContext(name="prod", issued_at=end - 90 * 86_400, expires_at=end)
        swarm._call(partial(contexts.record, swarm.objects(lambda view: view.cluster.users[0].id), context))

    add(swarm)
    swarm("user", "create", "ci")
    export(15)
    assert told(swarm) == [] and "prod expires on" in swarm("user", "ls").stdout
    export(13)
    (title,) = told(swarm)
    assert title.startswith("Context prod of ci expires on")
    export(90)
    assert told(swarm) == [title, f"Resolved: {title}"]


def test_a_deploy_names_the_changed_services_that_do_not_run(swarm, release):
    add(swarm)
    release("--atomic", web=service(1), idle=service(1, deploy={"replicas": 0}))
    assert told(swarm) == ["shop: revision 1 is live"]
    assert channel(swarm).outbox[0].body.splitlines()[2:] == ["shop_idle does not run: it has 0 replicas."]


def test_a_task_that_outlives_its_slow_check_is_reported(swarm, release):
    release(db=service())
    add(swarm)
    [task] = swarm.objects(lambda view: list(view.tasks()))
    unhealthy = replace(task.status, health="unhealthy")
    swarm.note(task, status=with_error(unhealthy, reason(Code.HEALTH_CHECK_TIMES_OUT), 1.0))
    assert "The health check of service shop_db times out" in told(swarm)
    for result in (swarm("status"), swarm("why", "shop_db", code=1)):
        output = " ".join(result.output.split())
        assert "health check times out" in output and "`timeout` or `retries`" in output
        assert "start_period" not in output
