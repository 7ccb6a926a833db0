"""Times as users type them."""

import time
from datetime import UTC, datetime
from zoneinfo import ZoneInfo

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyswarm.errors import Invalid
from pyswarm.rules.backups.times import format_time, parse_range, parse_time

BERLIN = ZoneInfo("Europe/Berlin")


def utc(text: str) -> float:
    return datetime.fromisoformat(text).replace(tzinfo=UTC).timestamp()


NOW = utc("2027-01-06 14:00:00")


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("14:32", "2027-01-06 13:32"),
        ("9:05:07", "2027-01-06 08:05:07"),
        ("23:50", "2027-01-05 22:50"),
        ("2pm", "2027-01-06 13:00"),
        ("12:10 AM", "2027-01-05 23:10"),
        ("today 14:32", "2027-01-06 13:32"),
        ("13:32 UTC", "2027-01-06 13:32"),
        ("Yesterday  18:00", "2027-01-05 17:00"),
        ("yesterday at 6:30pm", "2027-01-05 17:30"),
        ("yesterday", "2027-01-05 14:00"),
        ("2027-01-05", "2027-01-04 23:00"),
        ("2027-01-05 14:32:07", "2027-01-05 13:32:07"),
        ("2026-07-05 14:32", "2026-07-05 12:32"),
        ("2027-01-05T14:32:07Z", "2027-01-05 14:32:07"),
        ("2027-01-05T14:32:07.250000999-05:00", "2027-01-05 19:32:07.25"),
        ("2027-01-05 14:32:07.5+00", "2027-01-05 14:32:07.5"),
        ("2027-01-05 14:32:07 +0530", "2027-01-05 09:02:07"),
        ("2027-01-05 14:32 America/New_York", "2027-01-05 19:32"),
        ("10 minutes ago", "2027-01-06 13:50"),
        ("an hour ago", "2027-01-06 13:00"),
        ("1 day 2 hrs 30s ago", "2027-01-05 11:59:30"),
        ("2027-01-05T14", "2027-01-05 13:00"),
        ("2027-01-05T1432Z", "2027-01-05 14:32"),
        ("2027-01-05Z", "2027-01-05 00:00"),
        ("2027-01-05-02:00", "2027-01-05 02:00"),
        ("2h", "2027-01-06 12:00"),
        ("now", "2027-01-06 14:00"),
        (str(int(NOW) - 1), "2027-01-06 13:59:59"),
    ],
)
def test_a_time_is_local_unless_it_names_a_zone(text: str, expected: str) -> None:
    assert parse_time(text, NOW, BERLIN) == utc(expected)
    assert [float(bound) for bound in parse_range(text, text, NOW, BERLIN)] == [
        pytest.approx(utc(expected), abs=1e-5)
    ] * 2


@pytest.mark.parametrize(
    ("text", "bound"),
    [
        ("", ""),
        ("-62135596800", "-62135596800"),
        ("1700000000.999999999", "1700000000.999999999"),
        ("2023-11-14T22:13:20.999999999Z", "1700000000.999999999"),
        ("0001-01-01T00:00:00Z", "-62135596800.000000000"),
        ("-1h", f"{NOW + 3600:.9f}"),
    ],
)
def test_a_bound_keeps_its_nanoseconds_and_need_not_be_in_the_past(text: str, bound: str) -> None:
    assert parse_range("", text, NOW, BERLIN) == ("", bound)


@pytest.mark.parametrize(("since", "until"), [("14:00", "2027-01-06 15:00"), ("15:30", "2027-01-05 15:00")])
def test_a_range_of_two_times_of_day_is_not_empty(since: str, until: str) -> None:
    assert float(parse_range(since, "16:00", NOW, BERLIN)[1]) == utc(until)


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        *(
            (text, "is not a time: write")
            for text in ("", "soon", "25:00", "13pm", "2027-13-01", "1 0m", "2 months ago")
        ),
        *((text, "not a time in the past") for text in ("today 18:00", "2028-01-01", "-2h", "0", "9" * 400)),
        ("14:32 IST", "not a time zone"),
        ("14:32 Europe/Nowhere", "not a time zone"),
        ("2026-10-25 02:30", "write '2026-10-25 02:30:00 [+]02:00' or '2026-10-25 02:30:00 [+]01:00'"),
        ("2026-03-29 02:30", "the clocks were changed"),
    ],
)
def test_a_text_that_names_no_single_past_time_is_refused(text: str, problem: str) -> None:
    with pytest.raises(Invalid, match=problem):
        parse_time(text, NOW, BERLIN)


@given(st.floats(1e9, NOW), st.sampled_from([UTC, BERLIN, ZoneInfo("Asia/Kathmandu")]))
def test_a_printed_time_names_its_second_in_any_zone(at: float, zone: ZoneInfo) -> None:
    assert parse_time(format_time(at, zone), NOW, ZoneInfo("America/Lima")) == int(at)


def test_the_default_zone_is_the_machines() -> None:
    try:
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("TZ", "Europe/Berlin")
            time.tzset()
            assert format_time(parse_time("14:32", NOW)) == "2027-01-06 14:32:00 +01:00"
            assert parse_time("2026-10-25 02:30 CEST", NOW) == utc("2026-10-25 00:30")
    finally:
        time.tzset()
