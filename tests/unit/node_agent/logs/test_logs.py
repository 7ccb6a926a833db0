"""Container logs: lines, tails, limits, and the order of files."""

import os
from pathlib import Path

import pytest

from node_agent.interfaces import LogLine, LogSelection, Paths
from node_agent.logs import log_format
from node_agent.logs.log_files import Logs, Point, opened
from node_agent.logs.log_format import Parser
from node_agent.logs.rotation import Limits, complete_from, hold_new, limits, rotate
from pyswarm.api.streams import ExactTimes
from pyswarm.errors import Invalid
from pyswarm.specs import Driver

SECOND = 1_767_323_045


def stamp(number: int, zone: str = "+00:00") -> str:
    return f"2026-01-02T03:04:05.{number:09d}{zone}"


@pytest.fixture
def paths(tmp_path: Path) -> Paths:
    made = Paths(state=tmp_path / "state", run=tmp_path / "run")
    made.task_state("t").mkdir(parents=True)
    return made


def write(paths: Paths, name: str, *lines: str) -> None:
    (paths.task_state("t") / name).write_text("".join(f"{line}\n" for line in lines))


async def read(
    paths: Paths,
    *,
    tail: int = -1,
    since: float = 0,
    until: float = 0,
    stdout: bool = True,
    stderr: bool = True,
    follow: bool = False,
) -> list[str]:
    lines: list[str] = []
    wanted = LogSelection(follow=follow, tail=tail, since=since, until=until, stdout=stdout, stderr=stderr)
    async for line in Logs(paths).read("t", wanted):
        lines.append(line.data.decode())
    return lines


def numbered(start: int, stop: int, stream: str = "stdout") -> list[str]:
    return [f"{stamp(n)} {stream} F {n}" for n in range(start, stop)]


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        (
            f"{stamp(7)} stdout F a b",
            LogLine(task_id="t", nanos=SECOND * 10**9 + 7, stream="stdout", data=b"a b\n"),
        ),
        (
            f"{stamp(7)} stderr P a",
            LogLine(task_id="t", nanos=SECOND * 10**9 + 7, stream="stderr", data=b"a"),
        ),
        (f"{stamp(0)} stdout F ", LogLine(task_id="t", nanos=SECOND * 10**9, stream="stdout", data=b"\n")),
        (
            f"{stamp(0, '+02:00')} stdout F x",
            LogLine(task_id="t", nanos=(SECOND - 7200) * 10**9, stream="stdout", data=b"x\n"),
        ),
        ("", None),
        ("garbage stdout F x", None),
        (f"{stamp(0)} stdin F x", None),
        (f"{stamp(0)} stdout", None),
    ],
)
def test_lines(line: str, expected: LogLine | None) -> None:
    assert Parser("t").parse(line.encode()) == expected


async def test_a_missing_log_is_empty(paths: Paths) -> None:
    assert await read(paths) == []
    assert await read(paths, tail=5) == []


async def test_files_in_order(paths: Paths) -> None:
    write(paths, "log", *numbered(20, 25))
    write(paths, "log.1", *numbered(10, 20))
    write(paths, "log.2", *numbered(0, 10))
    assert await read(paths) == [f"{n}\n" for n in range(25)]
    for count in (0, 1, 5, 6, 15, 24, 25, 99):
        assert await read(paths, tail=count) == [f"{n}\n" for n in range(25)][25 - min(25, count) :]


async def test_rotated_files_are_read_without_a_current_one(paths: Paths) -> None:
    write(paths, "log.1", *numbered(0, 3))
    assert await read(paths) == ["0\n", "1\n", "2\n"]


async def test_streams(paths: Paths) -> None:
    write(paths, "log", *numbered(0, 3), *numbered(3, 5, "stderr"), *numbered(5, 6))
    assert await read(paths, stderr=False) == ["0\n", "1\n", "2\n", "5\n"]
    assert await read(paths, stdout=False, tail=1) == ["4\n"]
    assert await read(paths, stderr=False, tail=2) == ["2\n", "5\n"]
    assert await read(paths, stdout=False, stderr=False) == []


async def test_times(paths: Paths) -> None:
    write(
        paths,
        "log",
        *(f"2026-01-02T03:04:{second:02d}.500000000+00:00 stdout F {second}" for second in range(10)),
    )
    base = SECOND - 5
    assert await read(paths, since=base + 7) == ["7\n", "8\n", "9\n"]
    assert await read(paths, since=base + 7, until=base + 9) == ["7\n", "8\n"]
    assert await read(paths, until=base + 2, follow=True) == ["0\n", "1\n"]


async def test_lines_after_a_clock_was_set_back_are_not_lost(paths: Paths) -> None:
    hours = ("03", "03", "04", "04", "03", "03")  # the clock was an hour ahead for a while
    lines = (f"2026-01-02T{hour}:04:{n:02d}.500000000+00:00 stdout F {n}" for n, hour in enumerate(hours))
    write(paths, "log", *lines)
    os.utime(paths.task_state("t") / "log", (SECOND + 1, SECOND + 1))
    assert await read(paths, until=SECOND + 60) == ["0\n", "1\n", "4\n", "5\n"]
    assert await read(paths) == [f"{n}\n" for n in range(6)], "in the order in which they were written"


async def test_the_parts_of_a_split_line_count_as_one_line(paths: Paths) -> None:
    write(
        paths,
        "log",
        f"{stamp(0)} stdout F first",
        f"{stamp(1)} stdout P a",
        f"{stamp(2)} stdout P b",
        f"{stamp(3)} stdout F c",
        f"{stamp(4)} stdout P open",
    )
    assert await read(paths, tail=1) == ["open"]
    assert await read(paths, tail=2) == ["a", "b", "c\n", "open"]
    assert await read(paths, tail=3) == ["first\n", "a", "b", "c\n", "open"]


async def test_an_incomplete_last_line_is_not_returned_yet(paths: Paths) -> None:
    (paths.task_state("t") / "log").write_text(f"{stamp(0)} stdout F whole\n{stamp(1)} stdout F to")
    assert await read(paths) == ["whole\n"]
    assert await read(paths, tail=1) == ["whole\n"]


async def test_tail_over_many_blocks(paths: Paths, monkeypatch: pytest.MonkeyPatch) -> None:
    write(paths, "log.1", *numbered(0, 50))
    write(paths, "log", *numbered(50, 100))
    for size in (7, 64, 300):
        monkeypatch.setattr(log_format, "CHUNK", size)
        for count in (1, 49, 50, 51, 100):
            assert await read(paths, tail=count) == [f"{n}\n" for n in range(100 - count, 100)]


async def test_following_a_finished_task_returns(paths: Paths) -> None:
    write(paths, "log", *numbered(0, 3))
    (paths.run / "exits").mkdir(parents=True)
    (paths.run / "exits/t").write_text("0")
    assert await read(paths, follow=True) == ["0\n", "1\n", "2\n"]
    assert await read(paths, follow=True, tail=1) == ["2\n"]


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({}, Limits()),
        ({"max-size": "10m"}, Limits(10 << 20, 5)),
        ({"max-size": "1.5g", "max-file": "2"}, Limits(3 << 29, 2)),
        ({"max-size": "500KB"}, Limits(500 << 10, 5)),
        ({"max-size": "77"}, Limits(77, 5)),
        ({"max-size": "-1"}, Limits(0, 5)),
    ],
)
def test_limits(options: dict[str, str], expected: Limits) -> None:
    assert limits(Driver(name="json-file", options=options)) == expected
    assert limits(None) == Limits()


@pytest.mark.parametrize("options", [{"max-size": "ten"}, {"max-file": "0"}, {"max-file": "x"}])
def test_bad_limits(options: dict[str, str]) -> None:
    with pytest.raises(Invalid, match=r"logging\.options"):
        limits(Driver(options=options))


def test_no_rotation_without_a_monitor(paths: Paths) -> None:
    write(paths, "log", *numbered(0, 100))
    assert not Logs(paths).rotate("t", Limits(10, 3))
    assert not Logs(paths).rotate("t", Limits(0, 3))
    assert [path.name for path in paths.task_state("t").glob("log*")] == ["log"]


async def test_tail_with_until_returns_the_last_lines_before_that_time(paths: Paths) -> None:
    """This holds for any time, file sizes and line lengths."""
    moments = [f"2026-01-02T03:04:{n // 2:02d}.{n % 2 * 500:03d}000000+00:00" for n in range(60)]
    written = [f"{when} stdout F {n}{'x' * (n * 397 % (n % 3 * 4000 + 1))}" for n, when in enumerate(moments)]
    write(paths, "log", *written[35:])
    write(paths, "log.1", *written[20:35])
    write(paths, "log.2", *written[:20])
    for last in range(60):
        found: list[int] = []
        async for line in Logs(paths).read(
            "t",
            LogSelection(
                follow=False,
                tail=7,
                since=0,
                until=SECOND - 5 + last / 2,
                stdout=True,
                stderr=True,
                tail_until=True,
            ),
        ):
            found.append(int(line.data.rstrip(b"x\n")))
        assert found == list(range(max(0, last - 6), last + 1)), last


async def test_exact_times_split_a_burst_after_any_line(paths: Paths) -> None:
    pieces = ((100, "F a"), (100, "F b"), (100, "P c"), (900, "F d"), (900, "F e"), (900, "F f"))
    write(paths, "log", *(f"{stamp(nanos)} stdout {text}" for nanos, text in pieces))

    async def lines(since: int = 0, until: int = 0, tail: int = -1) -> list[LogLine]:
        exact = ExactTimes(since=since, until=until)
        wanted = LogSelection(since=since / 1e9, until=until / 1e9, tail=tail, exact=exact)
        return [line async for line in Logs(paths).read("t", wanted)]

    burst = await lines()
    assert [line.nanos % 10**9 for line in burst] == [100, 101, 102, 900, 901, 902]
    for tail, (start, end) in enumerate(((5, 6), (4, 5), (2, 4), (1, 2), (0, 1)), 1):
        assert await lines(since=burst[start].nanos) == await lines(tail=tail) == burst[start:]
        assert await lines(since=burst[start].nanos + 1) == burst[end:]
        assert await lines(until=burst[start].nanos) == burst[:end]


async def test_since_reads_only_the_end_of_a_large_file(
    paths: Paths, monkeypatch: pytest.MonkeyPatch
) -> None:
    write(paths, "log", *numbered(0, 100_000), "2026-01-02T04:04:05.000000000+00:00 stdout F new")
    monkeypatch.setattr(log_format, "CHUNK", 4096)
    sizes, pread = [], os.pread
    monkeypatch.setattr(os, "pread", lambda fd, size, offset: sizes.append(size) or pread(fd, size, offset))
    assert await read(paths, since=SECOND + 3000) == ["new\n"]
    assert sum(sizes) < paths.log("t").stat().st_size / 20


def rotated(paths: Paths, limit: Limits) -> None:
    rotate(paths.log("t"), paths.run / "ctl", limit, has_ended=lambda: False)


def test_rotation_records_the_time_from_which_the_log_is_complete(paths: Paths) -> None:
    for start in (0, 10):
        write(paths, "log", *numbered(start, start + 10))
        rotated(paths, Limits(100, 3))
    assert complete_from(paths.log("t")) == 0
    write(paths, "log", *numbered(20, 30))
    rotated(paths, Limits(100, 3))
    assert complete_from(paths.log("t")) == SECOND * 10**9 + 10


@pytest.mark.parametrize(
    ("step", "pause", "is_cut"), [(100, 100, False), (100_000, 3_000_000, False), (100, 3_000_000, True)]
)
def test_a_file_that_conmon_replaced_counts_as_a_cut_only_in_a_flood(
    paths: Paths, step, pause, is_cut
) -> None:
    log, start = paths.log("t"), 9000 * step + pause
    log.touch()
    hold_new(log)
    write(paths, "log", *(f"{stamp(n * step)} stdout F {n}" for n in range(9000)))
    log.unlink()
    write(paths, "log", *numbered(start, start + 1))
    expected = SECOND * 10**9 + start if is_cut else 0
    assert complete_from(log) == expected
    rotated(paths, Limits())
    assert complete_from(log) == expected


async def test_a_follower_that_rotation_has_overtaken_learns_of_the_gap(paths: Paths) -> None:
    write(paths, "log", *numbered(0, 10))
    async with opened(LogSelection(follow=True), lambda: paths.log("t")) as reading:
        parts = Logs(paths).stream("t", reading)
        assert await anext(parts) == "\n".join(numbered(0, 10)).encode()
        for start in (10, 20, 30):
            rotated(paths, Limits(100, 2))
            write(paths, "log", *numbered(start, start + 10))
        rest = [part if isinstance(part, Point) else int(part.split()[3]) async for part in parts]
    assert rest == [Point.LIVE, Point.GAP, 20, 30]


async def test_a_line_that_begins_before_until_is_read_to_its_end(paths: Paths) -> None:
    pieces = ((1000, "F a"), (1000, "P b"), (9000, "F c"), (9000, "F d"))
    write(paths, "log", *(f"{stamp(nanos)} stdout {text}" for nanos, text in pieces))
    assert "".join(await read(paths, until=SECOND + 5e-6)) == "a\nbc\n"
