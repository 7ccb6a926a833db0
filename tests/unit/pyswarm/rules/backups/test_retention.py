"""Which backups `keep` retains."""

from datetime import UTC, datetime

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyswarm.rules.backups.retention import (
    GENERATION_TAG,
    Snapshot,
    combine_keeps,
    is_shortened,
    select_kept_times,
)
from pyswarm.specs import KEEP

MONDAY = datetime(2024, 12, 30, tzinfo=UTC).timestamp()
KEEPS = st.dictionaries(st.sampled_from(KEEP), st.integers(1, 12).map(str))


def at(hour, **fields):
    return Snapshot(id=str(hour), time=MONDAY + hour * 3600, **fields)


def asked(hour):
    return at(hour, requested=True)


def kept_hours(snapshots, keep, hour):
    return {(time - MONDAY) / 3600 for time in select_kept_times(snapshots, keep, at(hour).time)}


HISTORIES = st.lists(st.builds(at, st.integers(0, 200), requested=st.booleans()), unique_by=lambda s: s.time)
REPLACED = [at(0), at(1), at(100, generation="restored"), at(101, generation="restored")]


@pytest.mark.parametrize(
    ("snapshots", "keep", "hour", "expected"),
    [
        ([at(1), at(2), at(25), at(26)], {"daily": "2"}, 26, {2, 26}),
        ([at(1), at(2), at(3)], {"daily": "2"}, 3, {1, 3}),
        ([at(-1), at(1), at(100)], {"weekly": "2"}, 100, {-1, 100}),
        ([at(-1), at(1), at(100)], {"yearly": "2"}, 100, {1, 100}),
        ([at(1), at(2)], {}, 999, {1, 2}),
        ([at(1), asked(2), asked(3)], {"daily": "1"}, 3, {1, 2, 3}),
        ([at(1), asked(2), asked(3)], {"daily": "1"}, 99, {1, 3}),
        ([asked(1), at(2)], {"last": "1"}, 48, {1, 2}),
        ([asked(1), at(2)], {"last": "1"}, 50, {2}),
        (REPLACED, {"last": "1"}, 147, {1, 101}),
        (REPLACED, {"last": "1"}, 149, {101}),
    ],
)
def test_the_kept_backups(snapshots, keep, hour, expected):
    assert kept_hours(snapshots, keep, hour) == expected


def test_the_generation_is_read_from_its_tag():
    entry = {"id": "1", "time": "2024-12-30T01:00:00Z", "tags": ["data", GENERATION_TAG + "g"]}
    assert Snapshot.parse(entry) == at(1, generation="g")


@given(HISTORIES, KEEPS)
def test_a_requested_backup_displaces_no_other(history, keep):
    assert kept_hours([*history, asked(201)], keep, 201) == kept_hours(history, keep, 201) | {201}


@given(HISTORIES, KEEPS, KEEPS)
def test_only_a_shortened_setting_deletes_more(history, before, after):
    assert is_shortened(before, after) or kept_hours(history, before, 201) <= kept_hours(history, after, 201)
    assert not any(is_shortened(keep, combine_keeps(before, after)) for keep in (before, after))
