"""The search in logs. `tracebacks.txt` has the output of real programs."""

import random
import re
from pathlib import Path

import pytest

from pyswarm.api import LogMessage, LogSearch, LogsRequest
from pyswarm.docker.expressions import literal
from pyswarm.errors import Invalid
from pyswarm.logs.batches import format_time, unpacked
from pyswarm.logs.following import LIVE
from pyswarm.logs.levels import LEVELS, level_of
from pyswarm.logs.position import Position
from pyswarm.logs.search import Search, plain
from tests.unit.pyswarm.logs.log_parts import is_new

_, *_PARTS = re.split(rb"=== (.*)\n", Path(__file__).with_name("tracebacks.txt").read_bytes())
TRACEBACKS = {name.decode(): text.splitlines() for name, text in zip(_PARTS[::2], _PARTS[1::2], strict=True)}
del TRACEBACKS["java-logged"][0]  # the logger's line for the time


def record(text, stream=b"stdout", tag=b"F", nanos=1):
    return b" ".join((format_time(nanos), stream, tag, text))


async def stream_of(messages):
    for message in messages:
        yield message


async def found(records, size=10_000, **search):
    batches = [LogMessage(lines=b"\n".join(records[at : at + size])) for at in range(0, len(records), size)]
    answer = unpacked(Search(LogSearch(**search)).apply(stream_of(batches)))
    return [message.data.removesuffix(b"\n") async for message in answer]


@pytest.mark.parametrize("name", TRACEBACKS)
@pytest.mark.parametrize("size", [1, 100])
async def test_any_line_of_a_traceback_brings_exactly_that_traceback(name, size):
    lines = TRACEBACKS[name]
    others = [b"INFO served", b"GET /next", b"  indented"]
    records = [record(text, b"stderr") for text in (others[0], *lines, *others[1:])]
    records.insert(3, record(b"from the other stream"))
    for line in filter(bytes.strip, lines):
        answer = await found(records, size, pattern=f"^{literal(line.decode())}$")
        assert sorted(answer) == sorted(lines), line
        assert answer == lines or (size == 1 and not line.startswith((b"Traceback", b"goroutine"))), line
    for other in others:
        assert await found(records, size, pattern=other.decode()) == [other]


async def test_a_level_and_a_pattern_find_a_traceback_together():
    lines = TRACEBACKS["python-logged"]
    records = [record(text) for text in (b"INFO order 4711", *lines, b"ERROR other")]
    assert await found(records, pattern="4711", level="error") == lines
    assert await found(records, level="error") == [*lines, b"ERROR other"]


async def test_an_earlier_line_does_not_lead_a_crash():
    crash = TRACEBACKS["python-chained"]
    records = [record(b"starting"), *(record(text, nanos=5 * 10**9) for text in crash)]
    assert await found(records, pattern="starting") == [b"starting"]


async def test_a_long_traceback_comes_whole():
    lines = [b"java.lang.StackOverflowError", *(b"\tat A.f(A.java:%d)" % n for n in range(1024))]
    for pattern in ("Overflow", ":1023"):
        assert await found([record(text) for text in lines], 100, pattern=pattern) == lines


@pytest.mark.parametrize(
    ("pattern", "text", "matches"),
    [
        ("^order 4711$", b"\x1b[1;31morder\x1b[0m \x1b]8;;http://a\x1b\\4711\x1b[K\r", True),
        ("31m", b"\x1b[31mred", False),
        ("stdout|1970| F ", b"text", False),
        ("^caf. au lait$", b"caf\xe9 au lait", True),
        ("(?i)É", "é".encode(), True),
        (r"\Atext\z", b"text", True),
        ("(?-m)^text$", b"text", True),
        (r"(?s)first.*text|first\stext|first[^x]text", b"text", False),
        ("^$", b"", True),
        ("a P b", b"a P b", True),
    ],
)
async def test_a_pattern_sees_only_the_plain_text_of_one_line(pattern, text, matches):
    assert await found([record(b"first"), record(text), record(b"last")], pattern=pattern) == [text] * matches


@pytest.mark.parametrize("seed", range(6))
async def test_context_and_split_lines_agree_with_a_plain_loop(seed):
    rng = random.Random(seed)
    texts = [b"n%d %s" % (n, b"a match" if rng.random() < 0.005 else b"P x") for n in range(3000)]
    records = []
    for text in texts:
        stream, cut = rng.choice((b"stdout", b"stderr")), rng.randrange(100)
        records += [record(text[:cut], stream, b"P")] * (cut < 12) + [
            record(text[cut * (cut < 12) :], stream)
        ]
    before, after = (rng.choice((0, 1, 5, 400)) for _ in range(2))
    near = {m for n, text in enumerate(texts) if b"match" in text for m in range(n - before, n + after + 1)}
    expected = [text for n, text in enumerate(texts) if n in near]
    assert (
        await found(records, rng.choice((7, 500)), pattern="a match$", before=before, after=after) == expected
    )


async def test_an_unfinished_last_line_is_searched():
    assert await found([record(b"pro", tag=b"P"), record(b"mpt", tag=b"P")], pattern="prompt") == [b"prompt"]


async def test_levels():
    lines = {
        **dict.fromkeys((b"no error here", b'{"msg": "ERROR"}', b"{", b"level=odd"), -1),
        **dict.fromkeys((b"a TRACE b", b'{"level": 20}'), 0),
        **dict.fromkeys((b't=1 level=info msg="ERROR"', b"I0102 03:04:05.6 a", b'{"@l": "Information"}'), 1),
        **dict.fromkeys((b"2026/01/02 [warn] 1#1", b"\x1b[33mWARN\x1b[0m a", b'{"level": 40}'), 2),
        **dict.fromkeys((b"UTC [7] FATAL:  a", b"F0102 03:04:05.6 a", b'{"severity": "CRITICAL"}'), 3),
    }
    assert [level_of(plain(line)) for line in lines] == list(lines.values())
    for rank, level in enumerate(LEVELS):
        assert await found(list(map(record, lines)), level=level) == [
            line for line in lines if lines[line] >= rank
        ]


async def test_a_follower_without_a_match_resumes_after_the_searched_lines():
    position = Position(LogsRequest(tail=10))
    past = [LogMessage(lines=record(b"other", nanos=5 * 10**9)), LIVE]
    async for message in Search(LogSearch(pattern="match")).apply(stream_of(past)):
        assert not is_new(position, message)
    assert (position.rest().tail, round(position.rest().since)) == (-1, 5)


@pytest.mark.parametrize(
    "fields",
    [
        {"pattern": "("},
        {"pattern": "a" * 10_001},
        {"pattern": "\udce9"},
        {"level": "x"},
        {"before": -1},
        {"after": 1001},
    ],
)
def test_a_bad_search_is_refused(fields):
    with pytest.raises(Invalid):
        Search(LogSearch(**fields))
