"""Resuming a log at any position delivers each line exactly once."""

from dataclasses import replace

import pytest

from pyswarm.api import LogMessage, LogsRequest
from pyswarm.logs.position import Position

LOG = [
    LogMessage(task_id="t", nanos=18 * 10**17 + at * 10**6, data=b"%d" % i)
    for i, at in enumerate((1, 1, 2, 2, 2, 3))
]


def _rest(position):
    since = position.rest().since
    return [each for each in LOG if each.nanos >= since * 1e9 and position.is_new(each)]


@pytest.mark.parametrize("cut", range(len(LOG) + 1))
def test_among_lines_of_one_time_too(cut):
    position = Position(LogsRequest())
    assert all(map(position.is_new, LOG[:cut]))
    assert _rest(position) == LOG[cut:]


def test_a_tail_is_not_told_twice():
    position = Position(LogsRequest(tail=1))
    assert position.is_new(LOG[4])
    assert _rest(position) == LOG[5:]


@pytest.mark.parametrize(("first", "cut"), [(0, 1), (0, 3), (1, 3), (2, 3), (2, 4)])
def test_a_write_goes_on_after_as_many_lines_as_the_tail_has(first, cut):
    position = Position(LogsRequest(tail=cut - first))
    assert all(map(position.is_new, LOG[first:cut]))
    assert _rest(position) == LOG[cut:]


def test_nor_where_its_lines_are_alike():
    position = Position(LogsRequest(tail=1))
    assert position.is_new(LOG[0])
    position.rest()
    assert not any(map(position.is_new, [LOG[0]] * 3))


def test_neither_a_quiet_stream_nor_a_clock_set_back_has_all_read_again():
    position = Position(LogsRequest())
    assert all(map(position.is_new, (replace(LOG[0], stream="stderr"), LOG[5], LOG[0])))
    assert position.rest().since > LOG[4].nanos / 1e9
