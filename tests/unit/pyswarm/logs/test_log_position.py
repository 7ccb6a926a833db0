"""Resuming a log at any position delivers each line exactly once."""

from dataclasses import replace

import pytest

from pyswarm.api import LogMessage, LogsRequest
from pyswarm.logs.position import Position
from tests.unit.pyswarm.logs.log_parts import is_new

LOG = [
    LogMessage(task_id="t", nanos=18 * 10**17 + at * 10**6, data=b"%d" % i)
    for i, at in enumerate((1, 1, 2, 2, 2, 3))
]


def _rest(position):
    since = position.rest().since
    return [each for each in LOG if each.nanos >= since * 1e9 and is_new(position, each)]


@pytest.mark.parametrize("cut", range(len(LOG) + 1))
def test_resuming_works_between_lines_with_the_same_timestamp(cut):
    position = Position(LogsRequest())
    assert all(is_new(position, each) for each in LOG[:cut])
    assert _rest(position) == LOG[cut:]


def test_a_tail_is_not_delivered_twice():
    position = Position(LogsRequest(tail=1))
    assert is_new(position, LOG[4])
    assert _rest(position) == LOG[5:]


@pytest.mark.parametrize(("first", "cut"), [(0, 1), (0, 3), (1, 3), (2, 3), (2, 4)])
def test_resuming_works_after_a_tail_that_starts_within_one_write(first, cut):
    position = Position(LogsRequest(tail=cut - first))
    assert all(is_new(position, each) for each in LOG[first:cut])
    assert _rest(position) == LOG[cut:]


def test_identical_lines_of_a_tail_are_not_repeated():
    position = Position(LogsRequest(tail=1))
    assert is_new(position, LOG[0])
    position.rest()
    assert not any(is_new(position, each) for each in [LOG[0]] * 3)


def test_a_quiet_stream_or_a_clock_set_back_does_not_reread_the_whole_log():
    position = Position(LogsRequest())
    assert all(is_new(position, each) for each in (replace(LOG[0], stream="stderr"), LOG[5], LOG[0]))
    assert position.rest().since > LOG[4].nanos / 1e9
