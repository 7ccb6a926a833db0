"""The rules by which `make routines` holds the shop's files and jobs against a restore's plan."""

from datetime import UTC

import pytest

from pyswarm.api import CompletedVolume, RestoredCode, RestoredVolume, RestorePlan, StayingData
from pyswarm.operations.backups import restore_wording as wording
from tests.routines.ledger import Ledger, Rewind, Span, gaps_in, queue_time

RESTORE = Rewind(to=10, command=Span(20, 30))
UNDO = Rewind(to=25, command=Span(40, 50))


@pytest.mark.parametrize(
    ("rewinds", "lost"),
    [
        ([], ["old", "replaced", "between", "new"]),
        ([RESTORE], ["old", "between", "new"]),
        ([RESTORE, UNDO], ["old", "replaced", "new"]),
    ],
)
def test_a_job_may_be_lost_only_to_a_restore_that_is_not_undone(rewinds, lost):
    ledger = Ledger(jobs={"ran": 1, "old": 5, "replaced": 15, "between": 35, "new": 55}, rewinds=rewinds)
    assert ledger.lost_jobs({"ran": [2]}, until=60) == lost


@pytest.mark.parametrize(
    ("times", "is_fault"),
    [([15], False), ([15, 31], False), ([5, 31], True), ([31, 32], True), ([15, 31, 32], True)],
)
def test_a_job_may_run_again_only_if_its_run_was_taken_back(times, is_fault):
    assert bool(Ledger(rewinds=[RESTORE]).repeated_jobs({"job": times})) == is_fault


def test_a_gap_excuses_only_the_deleted_files_that_were_added_in_it():
    uploads = {"saved": Span(1, 2), "unsaved": Span(11, 12), "never-deleted": Span(11, 12)}
    ledger = Ledger(uploads, deletions=dict.fromkeys(("saved", "unsaved"), Span(21, 22)), gaps=[Span(10, 20)])
    assert ledger.unnamed_missing_files(uploads) == ["never-deleted", "saved"]


def test_a_later_copy_of_the_files_excuses_only_the_deletions_in_between():
    plan = RestorePlan(code=RestoredCode(stack="shop", at=10))
    files = RestoredVolume(name="uploads", at=12.5, rows_at=10, snapshot="id")
    deletions = {"between": Span(12.2, 12.3), "after": Span(14, 15)}
    ledger = Ledger(dict.fromkeys(deletions, Span(1, 2)), deletions)
    ledger.note_plan(wording.describe_source(plan, files, UTC), Span(20, 30))
    assert ledger.unnamed_missing_files(deletions) == ["after"]


def test_the_times_are_read_from_the_plans_own_words():
    plan = RestorePlan(code=RestoredCode(stack="shop", at=200))
    goes_back = wording.describe_source(plan, RestoredVolume(name="q", at=100, snapshot="id"), UTC)
    stays = wording.describe_staying(StayingData(title="q", cause="older", copy_at=100), UTC)
    assert queue_time(f"  shop_redis.1:/data  {goes_back}") == 100
    assert queue_time(f"  shop_data  {goes_back}\n  shop_redis.1:/data  {stays}") is None
    files = CompletedVolume(name="uploads", at=200, complete_until=100)
    assert gaps_in(wording.describe_completed(files, UTC)) == [Span(100, 201)]
