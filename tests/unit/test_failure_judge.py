"""The rules by which `make failures` judges a failure, and its ties to the manual."""

import json
import re
from dataclasses import asdict, replace
from pathlib import Path

import pytest

from pyswarm.diagnosis.stacks import Problem
from pyswarm.remote.overview import Overview
from tests.failures import servers
from tests.failures.catalog import FAILURES, apps_for, select
from tests.failures.evidence import Evidence, Finding, Reading, Visits
from tests.failures.judge import is_clear, judge, may_repair
from tests.failures.promises import REQUESTS_FAIL, Delay, Effect, Promise, named
from tests.failures.status import parse_findings
from tests.failures.trials import Trial, assign
from tests.routines.alarms import Mail
from tests.routines.visitors import Visit

ROOT = Path(__file__).parents[2]
BY_NAME = {failure.name: failure for failure in FAILURES}
FAILING = Finding("chat", "chat_web", "unhealthy: 100% of the requests for chat.test fail")
ALARM = Mail(140, "Service chat_web is unhealthy", "100% of the requests for chat.test fail\nmaxmemory")
RESOLVED = Mail(220, "Resolved: Service chat_web is unhealthy")
PROMISE = named(Effect.DOWN, "chat_web", REQUESTS_FAIL, log="maxmemory", never=["revision . failed"])


def visits(failing=range(0)) -> dict[str, Visits]:
    each = [Visit(at, at + 0.1, "500" if at in failing else None) for at in range(90, 230)]
    return {"chat": Visits(each, each)}


def readings(shown=range(0), finding=FAILING) -> list[Reading]:
    return [Reading(at, [finding] if at in shown else []) for at in range(90, 230, 5)]


OUTAGE = Evidence(100, 180, visits(range(100, 180)), readings(range(120, 190)), [ALARM, RESOLVED])
QUIET = Evidence(100, 180, visits(), readings(), [])


def test_three_views_that_agree_pass_and_are_timed():
    verdict = judge(PROMISE, OUTAGE)
    assert verdict.faults == []
    assert (verdict.effect, verdict.cause) == (
        Effect.DOWN,
        "chat_web, 100% of the requests for chat.test fail",
    )
    assert (verdict.until_status, verdict.until_channel, verdict.until_clear) == (20, 40, 40)


@pytest.mark.parametrize(
    ("change", "fault"),
    [
        ({"readings": readings()}, "status did not name"),
        ({"readings": readings(range(165, 190))}, "status named the cause after 65 s"),
        ({"readings": readings(range(120, 150))}, "chat was down, but status showed it as healthy"),
        ({"readings": readings(range(120, 190), replace(FAILING, text="starting"))}, "status did not name"),
        ({"readings": readings(range(120, 230))}, "status still shows chat_web"),
        ({"mails": []}, "the channel did not name"),
        ({"mails": [replace(ALARM, at=161), RESOLVED]}, "the channel named the cause after 61 s"),
        (
            {"mails": [replace(ALARM, body="100% of the requests for chat.test fail"), RESOLVED]},
            "the channel did not name",
        ),
        ({"mails": [ALARM]}, "never resolved"),
        ({"mails": [ALARM, replace(RESOLVED, at=170)]}, "requests still failed after `Resolved"),
        ({"mails": [ALARM, ALARM, RESOLVED, RESOLVED]}, "sent 2 times"),
        ({"mails": [ALARM, Mail(150, "chat: revision 2 failed"), RESOLVED]}, "wrong cause"),
        ({"visits": visits()}, "every request was served, but status showed"),
        ({"visits": visits(), "readings": readings()}, "every request was served, but the channel got"),
        ({"visits": visits(range(100, 110))}, "visitors got `disturbed` instead of `down`"),
        ({"visits": visits(range(100, 230))}, "requests still fail after the repair"),
        (
            {"caused_at": 150, "mails": [replace(ALARM, at=170), RESOLVED]},
            "the channel named the cause after 70 s",
        ),
    ],
)
def test_a_disagreement_is_a_fault(change, fault):
    faults = judge(PROMISE, replace(OUTAGE, **change)).faults
    assert any(text.startswith(fault) for text in faults), faults


@pytest.mark.parametrize(
    ("change", "fault"),
    [
        ({}, None),
        ({"readings": readings(range(120, 125))}, "false alarm: status showed chat_web"),
        ({"mails": [ALARM, RESOLVED]}, "false alarm: the channel got Service chat_web"),
        ({"visits": visits(range(120, 121))}, "2 requests failed"),
    ],
)
def test_a_control_allows_no_report_and_no_failed_request(change, fault):
    faults = judge(Promise(Effect.SERVED), replace(QUIET, **change)).faults
    assert any(text.startswith(fault) for text in faults) if fault else faults == []


def test_a_failed_deploy_needs_a_resolution_only_after_an_outage():
    failed = Mail(110, "chat: revision 2 failed")
    promise = Promise(Effect.DISTURBED, status=["chat_web"], channel=["revision 2 failed"])
    update_failed = readings(range(110, 190), replace(FAILING, text="update failed"))
    assert judge(promise, replace(QUIET, readings=update_failed, mails=[failed])).faults == []
    assert judge(promise, replace(OUTAGE, mails=[failed, RESOLVED])).faults == []
    worker_is_down = readings(range(110, 190), Finding("chat", "chat_worker", "down: exited with code 1"))
    assert not is_clear(promise, replace(QUIET, readings=worker_is_down, mails=[failed]))
    assert judge(promise, replace(OUTAGE, mails=[failed])).faults == [
        "the channel was not told that the outage has ended"
    ]


def test_a_delay_from_the_manual_replaces_the_minute():
    late = replace(OUTAGE, mails=[replace(ALARM, at=175), RESOLVED])
    assert judge(replace(PROMISE, delay=Delay("page", "words", 80)), late).faults == []
    assert judge(replace(PROMISE, delay=Delay("page", "words", 70)), late).faults == [
        "the channel named the cause after 75 s, instead of 70 s"
    ]


def test_the_only_managers_death_is_told_after_its_return():
    promise = Promise(Effect.DISTURBED, ["status fails"], ["is back"], delay=servers.NO_LEADER)
    untold = replace(OUTAGE, readings=readings(range(105, 190), Finding(None, "status fails", "")), mails=[])
    assert may_repair(promise, untold) and not is_clear(promise, untold)
    told = replace(untold, mails=[Mail(200, "The manager on server1 is back")])
    assert is_clear(promise, told)
    assert (judge(promise, told).until_channel, judge(promise, told).faults) == (20, [])


def test_a_failure_lasts_until_it_is_reported_or_the_report_is_overdue():
    assert may_repair(PROMISE, replace(OUTAGE, repaired_at=141))
    assert not may_repair(PROMISE, replace(OUTAGE, repaired_at=170, mails=[]))
    assert may_repair(PROMISE, replace(OUTAGE, repaired_at=180, mails=[]))
    assert [may_repair(Promise(Effect.SERVED), replace(QUIET, repaired_at=at)) for at in (159, 160)] == [
        False,
        True,
    ]


def test_a_report_belongs_to_the_open_failure_of_its_app_or_is_a_stray():
    earlier, later = Trial(BY_NAME["crash-loop"], 0), Trial(BY_NAME["full-disk"], 50)
    disk, shop = Finding(None, "server3", "full"), Finding("shop", "shop_web", "down")
    assign(
        [earlier, later], Reading(60, [FAILING, disk, shop]), [RESOLVED, Mail(60, "Service shop_db is down")]
    )
    assert (earlier.readings, earlier.mails, earlier.strays) == ([Reading(60, [FAILING])], [RESOLVED], [])
    assert (later.readings, later.mails) == ([Reading(60, [disk])], [])
    assert later.strays == ["status showed shop_web: down", "the channel got Service shop_db is down"]


@pytest.mark.parametrize(
    ("earlier", "later", "expected"),
    [
        ("crash-loop", "hang", True),
        ("crash-loop", "500-release", False),
        ("dead-worker", "hang", False),
        ("hang", "dead-worker", False),
    ],
)
def test_only_another_apps_failure_begins_before_one_has_cleared(earlier, later, expected):
    assert BY_NAME[later].may_follow(BY_NAME[earlier]) == expected


def test_status_is_read_between_its_warnings():
    problems = (
        Problem(kind="node", about="server1", level="healthy", cause="Drained."),
        Problem(kind="node", about="server2", level="unhealthy", cause="Down."),
    )
    found = Overview(level="unhealthy", stacks=(), services=(), problems=problems)
    overview = json.dumps({"outcome": "succeeded", **asdict(found)})
    assert parse_findings(0, f"note: one\n{overview}\nwarning: two\n") == [Finding(None, "server2", "Down.")]
    assert parse_findings(1, "error: no\nmanager\n") == [Finding(None, "status fails", "error: no manager")]


def test_a_run_has_only_the_apps_that_its_failures_need():
    assert apps_for(select(["hang", "dead-worker"], [])) == ["shop"]
    assert apps_for(select(["dead-worker"], [])) == ["chat"]
    assert {failure.app for failure in select([], ["blog"])} == {"blog", None}


def test_no_image_of_the_apps_has_a_health_check():
    directories = (
        "tests/routines/images",
        "examples/base",
        "examples/stacks/django",
        "examples/stacks/hits/redis",
    )
    files = [file for directory in directories for file in (ROOT / directory).rglob("Dockerfile")]
    assert files and [file for file in files if "HEALTHCHECK" in file.read_text().upper()] == []


def test_the_manual_states_each_longer_time():
    assert servers.NO_LEADER.words in " ".join((ROOT / servers.NO_LEADER.page).read_text().split())


def test_the_readme_has_a_row_for_each_failure():
    page = (ROOT / "tests/failures/README.md").read_text()
    assert sorted(re.findall(r"^\| `(.+?)` \|", page, re.MULTILINE)) == sorted(BY_NAME)
