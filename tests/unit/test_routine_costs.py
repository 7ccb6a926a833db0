"""The rules by which `make routines` judges a routine, and its ties to the manual."""

import re
import subprocess

import pytest

from pyswarm.errors import Unconfirmed
from pyswarm.status.risks import RiskCode, new_risk, require_accepted
from tests.e2e.example_stacks import ROOT
from tests.routines import alarms, manual
from tests.routines.alarms import Mail
from tests.routines.catalog import ROUTINES, select
from tests.routines.costs import Allowance, Cost, Traffic, risks_in, warnings_in
from tests.routines.laptop import Terminal
from tests.routines.visitors import Visit, longest_outage

FAILED_PAGE = [Traffic("pages", (), [Visit(0, 1, "503")])]
FAILED_WRITE = [Traffic("writes", ("db",), [Visit(0, 1, "500")])]
MAINTENANCE = [Traffic("pages", (), [Visit(1, 2, "MaintenancePage: https://shop.test/")])]
DATABASE_MAY_RESTART = Allowance(restarts={"db": 1})


@pytest.mark.parametrize(
    ("cost", "kinds"),
    [
        (Cost(DATABASE_MAY_RESTART, FAILED_WRITE, restarts={"db": 1}), []),
        (Cost(DATABASE_MAY_RESTART, FAILED_PAGE, restarts={"db": 1}), ["requests"]),
        (Cost(DATABASE_MAY_RESTART, FAILED_WRITE), ["requests"]),
        (Cost(DATABASE_MAY_RESTART, restarts={"db": 2}), ["restarts"]),
        (Cost(Allowance(), FAILED_WRITE, restarts={"db": 1}), ["requests", "restarts"]),
        (Cost(Allowance(any_request_fails=True), FAILED_PAGE, {"record": 5}), ["writes"]),
        (Cost(Allowance(maintenance_page=True), MAINTENANCE), []),
        (Cost(Allowance(maintenance_page=True), FAILED_PAGE), ["requests"]),
        (Cost(Allowance(), MAINTENANCE), ["requests"]),
        (Cost(Allowance(writes_lost_since=4), lost_writes={"record": 5}), []),
        (Cost(Allowance(writes_lost_since=6), lost_writes={"record": 5}), ["writes"]),
        (Cost(Allowance(warnings=["disk"]), warnings=["warning: disk"]), []),
        (Cost(Allowance(warnings=["disk"]), warnings=["warning: disk"] * 2), ["warning"]),
        (Cost(Allowance(risks=["group-split"]), risks=["group-split"]), []),
        (Cost(Allowance(risks=["group-split"]), risks=["domain-opened"]), ["risk"]),
    ],
)
def test_a_cost_beyond_the_allowance_is_a_fault(cost, kinds):
    assert [fault.kind for fault in cost.faults()] == kinds


DOWN, RESOLVED = "Service shop_db is down", "Resolved: Service shop_db is down"


@pytest.mark.parametrize(
    ("mails", "is_accident", "fault"),
    [
        ([Mail(60, DOWN), Mail(230, RESOLVED)], True, ""),
        ([], False, ""),
        ([Mail(60, DOWN), Mail(230, RESOLVED)], False, f"false alarm: {DOWN}"),
        ([], True, "nobody was told that shop was down for 201 s"),
        ([Mail(60, DOWN), Mail(90, DOWN)], True, f"sent 2 times: {DOWN}"),
        ([Mail(60, DOWN), Mail(100, RESOLVED)], True, "shop was still down after the last Resolved"),
        ([Mail(230, RESOLVED)], True, f"resolved, but never reported: {DOWN}"),
    ],
)
def test_alarms_must_match_what_visitors_saw(mails, is_accident, fault):
    writes = [Visit(0, 1, "500"), Visit(190, 191, "500"), Visit(200, 201, None)]
    assert "".join(alarms.faults(mails, {"shop": writes}, is_accident=is_accident)) == fault


def test_an_outage_lasts_from_the_first_unanswered_request_to_the_next_answer():
    assert longest_outage([Visit(0, 1, None), Visit(2, 3, "503"), Visit(4, 7, None), Visit(8, 9, None)]) == 5
    assert longest_outage([Visit(0, 8, None), Visit(9, 10, None)]) == 8


def test_warnings_and_notes_are_found_with_their_further_lines():
    output = "Updating web\nwarning: the disk\n  is full\nnote: one more\nshop is deployed\n"
    assert warnings_in(output) == ["warning: the disk is full", "note: one more"]


def test_risks_are_found_in_a_command_and_in_its_refusal():
    assert risks_in("pyswarm deploy --accept group-split,domain-opened") == ["domain-opened", "group-split"]
    assert risks_in("pyswarm deploy --yes") == ["--yes"]
    with pytest.raises(Unconfirmed) as refusal:
        require_accepted([new_risk(RiskCode.GROUP_SPLIT, "the group splits")], ())
    assert risks_in("pyswarm deploy", f"Error: {refusal.value}") == ["group-split"]


def test_a_question_on_a_terminal_fails_the_routine():
    asking = ["sh", "-c", "printf 'Continue? [y/N]: '; read answer"]
    with subprocess.Popen(asking, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        with pytest.raises(AssertionError, match="asks a question"):
            Terminal(process).finish()


def test_a_routine_runs_alone_with_those_that_it_needs():
    names = [routine.name for routine in select(["restore"])]
    assert names == ["set-up", "deploy", "use", "domain", "backup", "restore"]


def test_names_are_replaced_once_and_as_whole_words():
    names = {"shop": "web", "web": "php"}
    assert manual.with_names("cp shop_web:/shops .", names) == "cp web_php:/shops ."


def test_the_manual_states_the_cost_of_each_routine():
    table = (ROOT / "docs/reference/routines.md").read_text()
    last_cells = re.findall(r"\| ([^|]+) \|$", table, re.MULTILINE)
    assert sorted(re.findall(r"`(.+?)`", " ".join(last_cells))) == sorted(
        routine.name for routine in ROUTINES
    )
