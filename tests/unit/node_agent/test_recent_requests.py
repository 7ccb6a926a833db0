"""The proxy's record of each task's last requests, and of the pages that fail."""

import json

import pytest

from node_agent.proxy.pages import FailingPages, Pages
from node_agent.proxy.recent import MAX_AGE, WINDOW, Reading, RecentRequests, Target

TARGET = Target("t1", "shop.test", "s@shop.test")


def counts(readings, now):
    recent = RecentRequests()
    for reading in readings:
        recent.add(TARGET, reading)
    recent.expire(now)
    return [(count.requests, count.answered, count.errors) for count in recent.report({})]


def test_a_busy_site_is_judged_by_the_last_seconds():
    readings = [Reading(0, 1000, 1000, 0), Reading(WINDOW, 20, 0, 20)]
    assert counts(readings, WINDOW + 1) == [(20, 0, 20)]


def test_a_hang_shows_although_it_lets_few_requests_in():
    readings = [Reading(0, 8, 8, 0), Reading(2, 1, 0, 0)]
    assert counts(readings, WINDOW + 1) == [(1, 0, 0)]


def test_a_quiet_site_is_judged_by_its_streak_of_failures():
    readings = [Reading(0, 1, 0, 1), Reading(30, 1, 0, 1)]
    assert counts(readings, 50) == [(2, 0, 2)]
    assert counts(readings, MAX_AGE + 1) == [(1, 0, 1)]
    assert counts([*readings, Reading(49, 1, 1, 0)], 50) == [(1, 1, 0)]


@pytest.mark.parametrize(
    ("paths", "pages"),
    [(["/a?x=1", "/a?x=2"], 1), (["/order/7", "/order/8f3c"], 1), (["/a", "/b", "/a/c"], 3)],
)
def test_paths_that_differ_in_ids_are_one_page(tmp_path, paths, pages):
    entries = [(1, "r", "/old", 500), (9, "other", "/x", 500), (9, "r", "/fine", 404)]
    entries += [(9, "r", path, 502) for path in paths]
    assert review(Pages(), tmp_path, entries, failing={"r"}) == {"r": FailingPages(pages, 0)}


def review(pages, directory, entries, failing, now=20):
    lines = (json.dumps(dict(zip(("time", "route", "path", "status"), e, strict=True))) for e in entries)
    (directory / "log").write_text("a notice of HAProxy\n" + "\n".join(lines) + "\n")
    pages.review(directory / "log", {"r"}, failing, since=5, now=now)
    return pages.counts


@pytest.mark.parametrize(
    ("worked", "failed", "status", "counts"),
    [
        (["/graphql"], ["/graphql"], 500, (1, 1)),
        (["/graphql"], ["/broken"], 500, (1, 0)),
        (["/user/1"], ["/user/2"], 500, (1, 0)),
        (["/user/1"], ["/user/2", "/user/3", "/user/4"], 500, (3, 0)),
        (["/"], ["/"], 501, (0, 0)),
    ],
)
def test_pages_that_have_worked_are_remembered(tmp_path, worked, failed, status, counts):
    pages = Pages()
    assert review(pages, tmp_path, [(9, "r", path, 200) for path in worked], failing=set()) == {}
    entries = [(9, "r", path, status) for path in failed]
    assert review(pages, tmp_path, entries, failing={"r"}, now=21) == {"r": counts}


def test_pages_are_not_lost_through_maintenance(tmp_path):
    pages = Pages()
    pages.excuse({"r"}, now=7)
    pages.excuse(set(), now=10)
    entries = [(6, "r", "/a", 200), (9, "r", "/a", 503), (11, "r", "/b", 500)]
    assert review(pages, tmp_path, entries, failing={"r"}) == {"r": FailingPages(1, 0)}
