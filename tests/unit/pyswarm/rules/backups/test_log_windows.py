"""What the stored log reaches, and which of it and of its base copies are kept."""

import pytest

from pyswarm.objects import LogState
from pyswarm.rules.backups import log_windows
from pyswarm.rules.backups.log_windows import LogSource, Window
from pyswarm.rules.backups.retention import LogMark, Snapshot, select_log_bases

HOUR, WEEK = 3600, 7 * 86_400
SOURCE = LogSource(system=1, timeline=2, segment_size=16 << 20)


def window(start, end, at, history="a", series="s"):
    fields = {"generation": "g", "directory": "/", "source": SOURCE, "tail": ""}
    name = f"{history}{start}-{end}"
    return Window(history=history, series=series, start=start, end=end, at=at, snapshot=name, **fields)


def base(time, position, history="a"):
    return {"id": f"base{time}", "time": time, "log_mark": str(LogMark(history, position))}


def ranges(windows, bases, known=None):
    stretches = map(log_windows.describe_stretch, log_windows.find_stretches(windows))
    found = log_windows.find_ranges("db", {"stretches": list(stretches), "bases": bases}, known or LogState())
    return [(span.start, span.end) for span in found]


def test_segments_have_postgresqls_names():
    assert SOURCE.segment_name(0x1_FF00_0001) == "0000000200000001000000FF"
    assert log_windows.format_position(0x1_0000_00A0) == "1/A0"


@pytest.mark.parametrize(
    ("bases", "expected"),
    [
        ([], []),
        ([base(5, 1)], [(5, 20)]),
        ([base(5, 1), base(35, 31)], [(5, 20), (35, 40)]),
        ([base(25, 19), base(35, 25)], []),  # the log that follows them is in the gap
        ([base(5, 1, history="b")], []),
        ([base(45, 39)], []),
    ],
)
def test_a_range_needs_a_base_copy_and_ends_at_a_gap(bases, expected):
    assert (
        ranges([window(0, 5, 5), window(0, 10, 10), window(8, 20, 20), window(30, 40, 40)], bases) == expected
    )


@pytest.mark.parametrize(("history", "position", "end"), [("a", 10, 99), ("a", 11, 10), ("b", 10, 10)])
def test_an_idle_database_reaches_the_last_check_only_if_its_log_is_all_there(history, position, end):
    known = LogState(history=history, position=position, at=99)
    assert ranges([window(0, 10, 10)], [base(5, 1)], known) == [(5, end)]


def test_old_log_expires_but_never_that_of_an_original_or_a_stranger():
    live = window(20, 30, 300, series="s/copy")
    own = [window(0, 10, 100, series="s/copy"), window(10, 20, 200, series="s/copy"), live]
    others = [window(0, 9, 1, "b", "s"), window(0, 9, 1, "c", "t"), window(0, 9, 1, "d", "s/copy")]
    replaced = window(20, 25, 250, series="s/copy")
    expired = log_windows.select_expired([*own, replaced, *others], [base(110, 11), base(210, 21)], live, 150)
    assert {each.snapshot for each in expired} == {"a0-10", "a20-25", "d0-9"}


def test_a_month_of_hourly_backups_always_reaches_back_a_week_with_few_snapshots():
    windows, snapshots = [], []
    for hour in range(30 * 24):
        now, live = hour * HOUR, window(hour, hour + 1, hour * HOUR)
        snapshots.append(Snapshot(id="", time=now, log_mark=LogMark("a", hour)))
        kept = select_log_bases(snapshots, WEEK, now)
        snapshots = [snapshot for snapshot in snapshots if snapshot.time in kept]
        bases = [base(snapshot.time, snapshot.log_mark.position) for snapshot in snapshots]
        expired = log_windows.select_expired([*windows, live], bases, live, now - WEEK)
        windows = [each for each in (*windows, live) if each not in expired]
        ((start, end),) = ranges(windows, bases)
        assert start <= max(now - WEEK, 0) and end == now
        assert len(snapshots) <= 9 and len(windows) <= 8 * 24 + 2
    assert not select_log_bases(snapshots, 0, now)
