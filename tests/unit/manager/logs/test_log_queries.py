"""Every query's answer is compared with a sorted list of what the tasks wrote."""

import random
import time
from dataclasses import replace
from datetime import UTC, datetime

import pytest

from node_agent.logs import log_format
from node_agent.logs.answers import LogAnswers
from node_agent.logs.exact_times import with_time
from node_agent.logs.rotation import Limits, rotate
from pyswarm.api import LogSearch, LogsRequest, SaveUserRequest
from pyswarm.errors import NotFound, Unavailable
from pyswarm.logs.batches import batch, unpacked
from pyswarm.logs.position import Position
from pyswarm.logs.time_options import with_times
from pyswarm.objects import Grant, Node, NodeState, NodeStatus, Service
from pyswarm.transport.rpc import Peer
from tests.unit.manager.logs.log_cluster import SECOND, START, Line, log_cluster, service
from tests.unit.pyswarm.logs.log_parts import is_new

WEB, WORKER, BLOG = service("shop_web"), service("shop_worker"), service("blog_web")


def at(second):
    return START / SECOND + second


def iso(second):
    return f"{datetime.fromtimestamp(at(second), UTC):%Y-%m-%dT%H:%M:%SZ}"


async def play_history(cluster, rng):
    """Replace replicas across nodes, with overlaps, rotations and split lines. Returns all lines in order."""
    written, running, nanos = [], [], START
    for number in range(rng.randrange(200, 900)):
        nanos += rng.choice((2, 30, 1500)) * 1_000_000
        if not running or rng.random() < 0.06:
            of, node_id = rng.choice((WEB, WEB, WORKER, BLOG)), rng.choice(list(cluster.nodes))
            await cluster.start(f"t{number}", of, node_id, slot=rng.choice((1, 1, 2)))
            running.append(f"t{number}")
        task, stream = rng.choice(running), rng.choice(("stdout", "stdout", "stderr"))
        written.append(Line(nanos, task, stream, f"line {number}"))
        if rng.random() < 0.1:
            cluster.write(task, nanos, "line ", stream, tag="P")
            cluster.write(task, nanos + 1000, str(number), stream)
        else:
            cluster.write(task, nanos, f"line {number}", stream)
        if rng.random() < 0.03:
            log = cluster.nodes[cluster.tasks[task].node_id].paths.log(task)
            rotate(log, log.with_name("ctl"), Limits(1, 1000), has_ended=lambda: False)
            log.touch()
        if len(running) > 3 or rng.random() < 0.03:
            await cluster.end(ended := running.pop(rng.randrange(len(running))))
            if rng.random() < 0.8:
                await cluster.reap(ended, on_node=rng.random() < 0.9)
    return written


def random_query(rng, written):
    fields = rng.choice(
        ({}, {"stacks": ("shop",)}, {"services": (WEB.id,)}, {"services": (WORKER.id, BLOG.id)})
    )
    first, last = sorted((rng.choice(written).nanos + 500_000) / SECOND for _ in range(2))
    request = LogsRequest(**fields, tail=rng.choice((-1, -1, 0, 1, 3, 20, 300)), stderr=rng.random() < 0.8)
    since, until = (f"{bound:.6f}" if rng.random() < 0.5 else "" for bound in (first, last))
    return with_times(
        replace(request, tail_until=bool(until)), since, until, timestamps=False, now=time.time()
    )


def expected(cluster, written, request):
    chosen = request.services or ((WEB.id, WORKER.id) if request.stacks else (WEB.id, WORKER.id, BLOG.id))
    by_replica = {}
    for line in written:
        task = cluster.tasks[line.task]
        in_range = request.since <= line.nanos / SECOND <= (request.until or time.time())
        if task.service_id in chosen and in_range and getattr(request, line.stream):
            by_replica.setdefault((task.service_id, task.slot), []).append(line)
    tails = (lines if request.tail < 0 else lines[::-1][: request.tail] for lines in by_replica.values())
    return sorted(line for tail in tails for line in tail)


@pytest.mark.parametrize("seed", range(8))
async def test_queries_agree_with_a_sorted_list(seed, tmp_path, monkeypatch):
    rng = random.Random(seed)
    monkeypatch.setattr(log_format, "CHUNK", rng.choice((200, 1 << 18)))
    monkeypatch.setattr("node_agent.logs.answers.TAIL_MARGIN", rng.choice((0, 200)))
    async with log_cluster(tmp_path, WEB, WORKER, BLOG) as cluster:
        written = await play_history(cluster, rng)
        await cluster.nodes["n1"].disconnect()
        await cluster.nodes["n1"].connect()
        for _ in range(10):
            request = random_query(rng, written)
            names = ("services", "stacks", "tail", "tail_until", "since", "until", "exact", "stderr")
            fields = {name: getattr(request, name) for name in names}
            assert await cluster.query(**fields) == (expected(cluster, written, request), []), request
            matches = [line for line in expected(cluster, written, request) if line.text.endswith("7")]
            assert await cluster.query(**fields, search=LogSearch(pattern=r"^line \d*7$")) == (matches, [])
            if not request.until:
                assert await past_of(cluster.stream(**fields, follow=True)) == [
                    line.text for line in expected(cluster, written, request)
                ], request


async def past_of(stream):
    texts = []
    while (message := await anext(stream)).mark != "live":
        texts.append(message.warning or message.data.decode().removesuffix("\n"))
    return texts


async def next_texts(stream, count):
    messages = [await anext(stream) for _ in range(count)]
    return [each.warning or each.data.decode().removesuffix("\n") for each in messages]


async def test_a_tail_does_not_begin_inside_a_long_line(tmp_path):
    async with log_cluster(tmp_path, WEB) as cluster:
        await cluster.start("t1", WEB, "n1")
        cluster.write("t1", START, "a long", tag="P")
        cluster.write("t1", START + 1, "error", "stderr")
        cluster.write("t1", START + 2, " line")
        cluster.write("t1", START + 3, "last")
        assert await cluster.texts(tail=2) == (["error", "last"], [])
        assert await cluster.texts(tail=3) == (["error", "a long line", "last"], [])


async def test_a_node_sends_only_matches(tmp_path, monkeypatch):
    answer, sent = LogAnswers.answer, []

    async def recorded(self, request):
        async for message in answer(self, request):
            sent.append(message.lines)
            yield message

    monkeypatch.setattr(LogAnswers, "answer", recorded)
    async with log_cluster(tmp_path, WEB) as cluster:
        await cluster.ran("t1", WEB, "n1", {0: "other", 1: "before", 2: "match"})
        assert await cluster.texts(search=LogSearch(pattern="match", before=1)) == (["before", "match"], [])
        assert b"other" not in b"".join(sent)


async def test_a_tail_has_its_length_while_the_log_grows(tmp_path, monkeypatch):
    count = LogAnswers._count

    async def count_and_write(*arguments):
        counted = await count(*arguments)
        cluster.write("t1", START + 9, "later")
        return counted

    monkeypatch.setattr(LogAnswers, "_count", count_and_write)
    async with log_cluster(tmp_path, WEB) as cluster:
        await cluster.start("t1", WEB, "n1")
        for number in range(3):
            cluster.write("t1", START + number, str(number))
        assert await cluster.texts(tail=2) == (["1", "2"], [])


async def test_following_begins_when_a_node_that_did_not_answer_does(tmp_path, monkeypatch):
    ignored = []

    async def hang(answers, demand):
        ignored.append(demand)
        if len(ignored) == 2:
            del cluster.nodes["n1"]._answer

    monkeypatch.setattr("manager.core.broker.ANSWER_TIMEOUT", 0.1)
    monkeypatch.setattr("manager.logs.query._RETRY_PAUSE", 0.01)
    async with log_cluster(tmp_path, WEB) as cluster:
        await cluster.start("t1", WEB, "n1")
        cluster.write("t1", START, "one")
        cluster.nodes["n1"]._answer = hang
        stream = cluster.stream(follow=True)
        assert "did not answer" in (await past_of(stream))[0]
        assert await next_texts(stream, 1) == ["one"]


async def test_a_followed_stack_gains_whole_logs_of_new_tasks_and_services(tmp_path):
    async with log_cluster(tmp_path, WEB, BLOG) as cluster:
        await cluster.ran("old", WEB, "n1", {0: "a", 1: "b"})
        stream = cluster.stream(stacks=("shop",), services=(WEB.id,), tail=1, follow=True)
        assert await past_of(stream) == ["b"]
        await cluster.leader.put(WORKER)
        for id, of in (("other", BLOG), ("new", WORKER)):
            await cluster.start(id, of, "n2")
            for number in range(3):
                cluster.write(id, START + (9 + number) * SECOND, f"{id} {number}")
        assert await next_texts(stream, 3) == ["new 0", "new 1", "new 2"]


async def test_following_ends_at_a_future_until_even_with_a_node_away(tmp_path):
    async with log_cluster(tmp_path, WEB) as cluster:
        await cluster.start("t1", WEB, "n1")
        await cluster.nodes["n1"].disconnect()
        messages = [each async for each in cluster.stream(follow=True, until=time.time() + 0.2)]
        assert [bool(each.warning) for each in messages] == [True, False]


async def test_following_resumes_after_an_agent_restart_without_repeats_or_older_lines(tmp_path):
    async with log_cluster(tmp_path, WEB) as cluster:
        await cluster.ran("scaled-away", WEB, "n2", {0: "slot 2"}, slot=2)
        await cluster.ran("replaced", WEB, "n2", {1: "before the tail"})
        await cluster.start("t1", WEB, "n1")
        cluster.write("t1", START + 2 * SECOND, "one")
        position, seen = Position(LogsRequest(tail=1)), []

        async def follow_until(text):
            rest = position.rest()
            async for message in cluster.stream(follow=True, tail=rest.tail, since=rest.since):
                if is_new(position, message) and not message.warning:
                    seen.append(message.data.decode().strip())
                if message.mark == "live":
                    await (cluster.nodes["n1"].connect() if text else cluster.nodes["n1"].disconnect())
                if text in seen:
                    return

        with pytest.raises(Unavailable, match="connection to node"):
            await follow_until("")
        cluster.write("t1", START + 3 * SECOND, "two")
        await follow_until("two")
        assert seen == ["slot 2", "one", "two"]


async def test_a_stream_that_a_killed_agent_has_cut_short_does_not_pass_for_whole(tmp_path, monkeypatch):
    async def killed(self, request):
        yield batch("t1", [with_time(b"- stdout F first", START)])

    async with log_cluster(tmp_path, WEB) as cluster:
        await cluster.start("t1", WEB, "n1")
        monkeypatch.setattr(LogAnswers, "answer", killed)
        lines, (warning,) = await cluster.texts()
        assert lines == ["first"]
        assert "the connection to node n1 was lost" in warning


async def test_a_viewer_reads_the_kept_logs_of_her_own_stack_only(tmp_path):
    async with log_cluster(tmp_path, WEB, BLOG) as cluster:
        await cluster.ran("t1", WEB, "n1", {0: "shop"})
        await cluster.ran("t2", BLOG, "n1", {1: "blog"})
        request = SaveUserRequest(name="ann", create=True, grants=(Grant(role="viewer", stack="blog"),))
        ann = Peer("user", (await cluster.leader.control.save_user(request, Peer("admin"))).id)
        assert await cluster.texts(peer=ann) == (["blog"], [])
        assert await cluster.texts(peer=ann, stacks=("shop",), services=(WEB.id,)) == ([], [])
        for hidden in ({"services": (WEB.id,)}, {"tasks": ("t1",)}):
            with pytest.raises(NotFound):
                await cluster.texts(peer=ann, **hidden)


async def test_a_later_stack_of_the_same_name_inherits_nothing(tmp_path):
    async with log_cluster(tmp_path, WEB) as cluster:
        await cluster.ran("t1", WEB, "n1", {0: "private"})
        await cluster.leader.controller.submit(lambda tx: tx.delete(tx.view.get(Service, WEB.id)))
        await cluster.leader.put(later := service("shop_web", id="later"))
        await cluster.ran("t2", later, "n1", {1: "new"})
        assert await cluster.texts(stacks=("shop",)) == await cluster.texts() == (["new"], [])
        with pytest.raises(NotFound):
            await cluster.texts(services=(WEB.id,))


async def test_without_the_option_only_tasks_on_record_are_read(tmp_path):
    async with log_cluster(tmp_path, WEB) as cluster:
        await cluster.ran("t1", WEB, "n1", {0: "kept"})
        await cluster.start("t2", WEB, "n1")
        cluster.write("t2", START + SECOND, "running")
        assert await cluster.texts(kept=False) == (["running"], [])
        request = LogsRequest(kept=True, tail=1)
        single = [each async for each in cluster.leader.control.logs(request, Peer("admin"))]
        assert [each.data for each in single] == [b"running\n"]


async def test_an_answer_that_retention_has_cut_says_from_when_it_is_complete(tmp_path, monkeypatch):
    monkeypatch.setattr("node_agent.logs.kept_logs.MAX_LOGS_PER_SERVICE", 1)
    async with log_cluster(tmp_path, WEB, WORKER) as cluster:
        await cluster.ran("t1", WEB, "n1", {0: "a", 10: "b"})
        await cluster.ran("t2", WEB, "n1", {20: "c", 30: "d"})
        await cluster.ran("t3", WORKER, "n1", {5: "e"})
        cluster.nodes["n1"].kept.sweep()
        lines, (warning,) = await cluster.texts(stacks=("shop",))
        assert lines == ["e", "c", "d"]
        assert warning.startswith(
            f"the logs of shop_web are complete only from {iso(11)}: node n1 has dropped"
        )
        assert await cluster.texts(since=at(11)) == (["c", "d"], [])
        assert await cluster.texts(tail=2) == (["e", "c", "d"], [])
        assert await cluster.texts(tail=3) == (["e", "c", "d"], [warning])
        assert await cluster.texts(until=at(10), services=(WEB.id,)) == ([], [warning])


async def test_what_rotation_deleted_is_reported_before_and_after_the_task_is_gone(tmp_path):
    async with log_cluster(tmp_path, WEB) as cluster:
        await cluster.start("t1", WEB, "n1")
        log = cluster.nodes["n1"].paths.log("t1")
        for second in (0, 10):
            cluster.write("t1", START + second * SECOND, f"at {second}")
            rotate(log, log.with_name("ctl"), Limits(1, 2), has_ended=lambda: False)
        lines, (warning,) = answer = await cluster.texts()
        assert lines == ["at 10"]
        assert f"complete only from {iso(1)}" in warning
        await cluster.end("t1")
        await cluster.reap("t1")
        assert await cluster.texts() == answer


async def test_a_node_that_is_down_is_named_only_if_it_has_part_of_the_answer(tmp_path):
    async with log_cluster(tmp_path, WEB, WORKER) as cluster:
        await cluster.ran("t1", WEB, "n1", {0: "a"})
        await cluster.ran("t2", WORKER, "n2", {1: "b"})
        await cluster.nodes["n1"].disconnect()
        down = NodeStatus(state=NodeState.DOWN, since=at(60))
        await cluster.leader.put(replace(await cluster.leader.node("n1"), status=down))
        lines, (warning,) = await cluster.texts()
        assert lines == ["b"]
        assert warning.startswith("cannot get the logs of shop_web: node n1 is not connected")
        assert warning.endswith(f"The answer is complete from {iso(60)}")
        assert await cluster.texts(services=(WORKER.id,)) == (["b"], [])
        assert await cluster.texts(since=at(61)) == ([], [])

        await cluster.leader.controller.submit(lambda tx: tx.delete(tx.view.get(Node, "n1")))
        _, (warning,) = await cluster.texts()
        assert "shop_web are complete only from" in warning
        assert "a node that has left the cluster" in warning
        assert await cluster.texts(since=time.time() + 1) == ([], [])


async def test_a_node_cannot_add_logs_to_a_service_that_it_never_ran(tmp_path):
    async with log_cluster(tmp_path, WEB, BLOG) as cluster:
        await cluster.ran("t1", BLOG, "n1", {0: "blog"})
        await cluster.ran("t2", WEB, "n2", {1: "shop"})
        logs = cluster.nodes["n1"].paths.state / "logs"
        (logs / WEB.id).symlink_to(logs / BLOG.id)
        assert await cluster.texts() == (["blog", "shop"], [])


async def test_a_query_opens_only_the_runs_that_it_needs(tmp_path, monkeypatch):
    async with log_cluster(tmp_path, WORKER, nodes=("n1",)) as cluster:
        for number in range(50):
            await cluster.ran(f"run{number}", WORKER, "n1", {60 * number: str(number)})
        opened, path_of = set(), cluster.nodes["n1"].kept.path
        monkeypatch.setattr(cluster.nodes["n1"].kept, "path", lambda kept: opened.add(kept) or path_of(kept))
        assert await cluster.texts(since=at(60 * 47)) == (["47", "48", "49"], [])
        assert len(opened) == 3
        opened.clear()
        assert await cluster.texts(tail=2) == (["48", "49"], [])
        assert len(opened) == 2


async def test_closely_interleaved_replicas_travel_in_whole_batches(tmp_path):
    async with log_cluster(tmp_path, WEB) as cluster:
        for slot, node_id in enumerate(("n1", "n1", "n2")):
            await cluster.start(f"t{slot}", WEB, node_id, slot + 1)
        for number in range(90):
            cluster.write(f"t{number % 3}", START + number, str(number))
        for tail in (-1, 20):
            request = LogsRequest(kept=True, batches=True, overlapping=True, tail=tail)
            assert len([each async for each in cluster.leader.control.logs(request, Peer("admin"))]) == 3
        expected = [str(number) for number in range(90)]
        assert await cluster.texts(tail=20) == (expected[30:], [])
        assert await cluster.texts() == (expected, [])
        # A client that does not sort prints the messages as they come.
        older = unpacked(cluster.leader.control.logs(LogsRequest(batches=True), Peer("admin")))
        assert [each.data.decode().strip() async for each in older] == expected
