"""Batched log lines decode to the same lines, for any reader and any batch boundaries."""

import random
from collections.abc import AsyncGenerator, Sequence

from engine_api.http.frames import framed
from engine_api.routes.logs import encode
from pyswarm.api import LogMessage
from pyswarm.logs.batches import batch, unpacked
from pyswarm.logs.ordering import in_order, merged, whole, without_overlap
from tests.unit.pyswarm.logs.log_parts import whole_lines

SECOND = 1_767_323_045
"""2026-01-02T03:04:05Z"""


def written(number: int, text: str, stream: str = "stdout", tag: str = "F") -> bytes:
    """Return a log line as conmon writes it. Each number is 100 ms later than the one before."""
    zone = ("+00:00", "+02:00")[number % 2]
    hour = (3, 5)[number % 2]
    return f"2026-01-02T{hour:02d}:04:{5 + number // 10:02d}.{number % 10}00000000{zone} {stream} {tag} {text}".encode()


async def source(messages: Sequence[LogMessage]) -> AsyncGenerator[LogMessage]:
    for message in messages:
        yield message


def _task_and_time(message: LogMessage) -> tuple[str, int]:
    return message.task_id, message.nanos


async def test_a_batch_decodes_to_one_message_per_line() -> None:
    lines = [written(0, "a b"), b"torn", written(3, "x", "stderr", "P"), written(4, "", "stderr")]
    found = [each async for each in unpacked(source([batch("t", lines), LogMessage(warning="w")]))]
    assert found == [
        LogMessage(task_id="t", nanos=SECOND * 10**9, stream="stdout", data=b"a b\n"),
        LogMessage(task_id="t", nanos=SECOND * 10**9 + 3 * 10**8, stream="stderr", data=b"x"),
        LogMessage(task_id="t", nanos=SECOND * 10**9 + 4 * 10**8, stream="stderr", data=b"\n"),
        LogMessage(warning="w"),
    ]


async def test_several_logs_are_merged_by_time() -> None:
    """This holds for any batch boundaries, and together with a failure's stored log, which has single lines."""
    chance = random.Random(3)
    for _ in range(50):
        logs: list[list[LogMessage]] = []
        for task in ("a", "b", "c"):
            times = sorted(chance.sample(range(300), chance.choice((0, 1, 40))))
            cuts = sorted(chance.sample(range(len(times) + 1), min(len(times), 3)))
            pieces = [times[start:end] for start, end in zip([0, *cuts], [*cuts, len(times)], strict=True)]
            messages = [batch(task, [written(n, f"{task}{n}") for n in piece]) for piece in pieces if piece]
            logs.append([each async for each in unpacked(source(messages))] if task == "c" else messages)
        together = [
            each
            async for each in unpacked(
                without_overlap(merged([merged([source(each) for each in logs[:2]]), source(logs[2])]))
            )
        ]
        alone = [each for one in logs async for each in unpacked(source(one))]
        assert [each.nanos for each in together] == sorted(each.nanos for each in alone)
        assert sorted(together, key=_task_and_time) == sorted(alone, key=_task_and_time)


async def test_a_batch_gives_the_same_frames_as_single_lines() -> None:
    lines = [written(0, "one"), written(1, "be", tag="P"), written(2, "err", "stderr"), written(3, "gun")]
    messages = [
        batch("t", lines[:2]),
        batch("t", lines[2:]),
        batch("t", [written(4, "never ended", tag="P")]),
    ]
    parts = whole(in_order(source(messages)))
    frames = b"".join([encode(part, timestamps=False, details=None, tty=False) async for part in parts])
    single = [framed(each.stream, each.data) async for each in whole_lines(source(messages))]
    assert sorted(single) == sorted(
        [
            framed("stdout", b"one\n"),
            framed("stderr", b"err\n"),
            framed("stdout", b"begun\n"),
            framed("stdout", b"never ended"),
        ]
    )
    assert frames == b"".join(single)


async def test_a_task_keeps_its_order_when_its_clock_is_set_back() -> None:
    back = [batch("a", [written(n, f"a{n}") for n in piece]) for piece in ((1, 50, 2), (3, 4))]
    other = [batch("b", [written(n, f"b{n}") for n in (0, 60)])]
    lines = whole_lines(merged([source(back), source(other)]))
    assert b"".join([each.data async for each in lines]).split() == b"b0 a1 a50 a2 a3 a4 b60".split()
