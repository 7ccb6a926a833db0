"""Logs in the web UI: paged history, live lines, and the download."""

import asyncio
import random
from pathlib import Path

import pytest

from pyswarm.api import LogMessage
from pyswarm.objects import Node, NodeDescription, Service, Task, TaskState, TaskStatus
from pyswarm.specs import NodeSpec, ServiceSpec
from tests.unit.timing import DEADLINE
from tests.unit.web_client import WebClient, web_client_over
from web.routes import logs
from web.views import log_pages

SECOND = 1_790_000_000
OBJECTS = (
    Node(id="n1", spec=NodeSpec(), description=NodeDescription(hostname="alpha")),
    Service(id="s1", spec=ServiceSpec(name="web")),
    *(
        Task(
            id=f"t{slot}",
            service_id="s1",
            service_name="web",
            slot=slot,
            node_id="n1",
            status=TaskStatus(state=TaskState.RUNNING),
        )
        for slot in (1, 2, 3)
    ),
)


def line(task: int, nanos: int, text: str, **more: object) -> LogMessage:
    return LogMessage(
        task_id=f"t{task}",
        service_id="s1",
        service_name="web",
        slot=task,
        node_id="n1",
        nanos=SECOND * 10**9 + nanos,
        data=text.encode() + b"\n",
        **more,
    )


def texts(answer: dict) -> list[str]:
    return [row[3] for row in answer["rows"]]


async def all_of(ui: WebClient, query: str) -> list[str]:
    """Fetch the log page by page, back to its beginning."""
    found: list[str] = []
    before, asked = None, 0
    while True:
        asked += 1
        assert asked < 500, "it does not come to an end"
        more = f"&before={before!r}" if before else ""
        answer = await ui("GET", f"/api/logs?{query}{more}")
        found[:0] = texts(answer)
        before = answer["before"]
        if before is None:
            return found


async def test_paged_history_has_every_line_exactly_once(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """One task writes bursts with the same timestamp, one writes occasionally, and one hardly ever."""
    monkeypatch.setattr(log_pages, "PAGE_SIZE", 60)
    rng = random.Random(5)
    lines, nanos = [], 0
    for number in range(416):
        nanos += rng.choice((0, 0, 0, 0, 1, 70, 400, 10**6))
        lines.append(line(1, nanos, f"busy {number}"))
        if number % 8 == 0:
            lines.append(line(2, nanos, f"calm {number}"))
    lines.append(line(3, 5, "once"))
    async with web_client_over(tmp_path, *OBJECTS) as ui:
        ui.manager.played.logs = lines
        found = await all_of(ui, "of=web")
        assert sorted(found) == sorted(each.data.decode().strip() for each in lines)
        assert [each for each in found if each.startswith("busy")] == [f"busy {n}" for n in range(416)]
        matching = [f"calm {n}" for n in range(0, 416, 8) if str(n).startswith("40")]
        assert await all_of(ui, "of=web&find=CALM%2040") == matching
        assert await all_of(ui, "of=web&find=/^busy/") == [f"busy {n}" for n in range(416)]


async def test_a_search_keeps_a_traceback_whole_across_its_steps(tmp_path: Path) -> None:
    trace = ["ERROR failed", "Traceback (most recent call last):", '  File "a.py", line 1', "KeyError: 4711"]
    async with web_client_over(tmp_path, *OBJECTS) as ui:
        ui.manager.played.logs = [line(1, (number - 1) * 10**6, text) for number, text in enumerate(trace)]
        for find in ("failed", "4711"):
            assert texts(await ui("GET", f"/api/logs?of=web&find={find}&before={SECOND + 60}")) == trace


async def test_a_row_has_its_level_and_the_spans_of_its_matches(tmp_path: Path) -> None:
    async with web_client_over(tmp_path, *OBJECTS) as ui:
        ui.manager.played.logs = [line(1, 0, "50%\r😀 \x1b[33mWARN\x1b[0m (a\x00) \x1b]0;title\x07warn (")]
        (row,) = (await ui("GET", "/api/logs?of=web&find=warn%20("))["rows"]
        assert row[4:] == [2, [[3, 9], [12, 18]]]
        assert "missing ): (" in (await ui("GET", "/api/logs/file?find=/(/", status=400))["error"]
        assert "not a log level" in (await ui("GET", "/api/logs?level=2", status=400))["error"]


async def test_rows_name_their_tasks_once_and_long_lines_are_cut(tmp_path: Path) -> None:
    lines = [line(1, 2_000, "a"), line(2, 3_000, "b", stream="stderr"), line(1, 4_000, "é" * 9_000)]
    async with web_client_over(tmp_path, *OBJECTS) as ui:
        ui.manager.played.logs = lines
        answer = await ui("GET", "/api/logs?of=web")
        assert answer["tasks"] == [["t1", "web", 1, "n1"], ["t2", "web", 2, "n1"]]
        assert answer["rows"][:2] == [
            [0, SECOND * 10**6 + 2, 0, "a", -1, []],
            [1, SECOND * 10**6 + 3, 1, "b", -1, []],
        ]
        assert texts(answer)[2].startswith("é" * 8192 + " … (808 more")
        assert answer["before"] is None


async def test_a_browser_that_does_not_acknowledge_pauses_the_stream(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(logs, "MAX_BATCH", 50)
    lines = [line(1, number * 1_000, str(number)) for number in range(1_500)]
    async with web_client_over(tmp_path, *OBJECTS) as ui:
        ui.manager.played.logs = lines
        async with ui.http.ws_connect("/api/logs/follow?of=web", headers={"Origin": ui.origin}) as socket:
            found: list[str] = []
            for _ in range(4):
                found += texts(await socket.receive_json(timeout=DEADLINE))
            try:
                raise AssertionError(await socket.receive(timeout=0.3))
            except TimeoutError:
                pass
            while len(found) < 1_500:
                await socket.send_str("{}")
                found += texts(await socket.receive_json(timeout=DEADLINE))
        assert found == [str(number) for number in range(1_500)]


async def test_the_download_equals_the_commands_output(tmp_path: Path) -> None:
    lines = [line(1, 2_000, "a <b>"), line(2, 3_000, "b" * 9_000)]
    async with web_client_over(tmp_path, *OBJECTS) as ui:
        ui.manager.played.logs = lines
        text = await ui("GET", "/api/logs/file?of=web")
        printed = await asyncio.to_thread(ui.manager, "logs", "-t", "web")
        assert text == printed.stdout
        assert "b" * 9_000 not in await ui("GET", "/api/logs/file?of=web&find=A%20<")


async def test_an_unknown_source_or_invalid_time_is_an_error(tmp_path: Path) -> None:
    async with web_client_over(tmp_path, *OBJECTS) as ui:
        assert (
            "no such task or service: wep (did you mean"
            in (await ui("GET", "/api/logs?of=wep", status=404))["error"]
        )
        assert "seconds" in (await ui("GET", "/api/logs?before=x", status=400))["error"]
