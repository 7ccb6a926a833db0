"""The rule that chooses each service's digest in an automatic deploy."""

from dataclasses import replace

import pytest

from manager.releases.digests import Candidate, Choice, choose_digests

OLDER, OLD, NEW = (f"app:1@sha256:{digit * 64}" for digit in "012")
OTHER_TAG = NEW.replace("app:1", "app:2")
APP = Candidate(name="app", newest=NEW, running=OLD)
JOB = replace(APP, name="job")
DB = replace(APP, name="db", holds_database=True)
FAILED = {NEW: OLD}


def following(service: Candidate) -> Candidate:
    return replace(service, wants_newest=True)


def added(service: Candidate) -> Candidate:
    return replace(service, running=None)


CASES = {
    "an app and its migration follow their tag": ([APP, JOB], {}, [NEW, NEW]),
    "a database stays": ([DB], {}, [OLD]),
    "each database keeps its own digest": ([DB, replace(DB, name="b", running=OLDER)], {}, [OLD, OLDER]),
    "a database whose image changed moves": ([added(DB), replace(DB, name="b")], {}, [NEW, OLD]),
    "a database holds no other tag": ([DB, replace(added(APP), newest=OTHER_TAG)], {}, [OLD, OTHER_TAG]),
    "a backup job stays with its database": ([DB, JOB], {}, [OLD, OLD]),
    "a new backup job joins its database": ([DB, added(JOB)], {}, [OLD, OLD]),
    "a backup job moves with its database": ([following(DB), JOB], {}, [NEW, NEW]),
    "a follower takes its step along, but no database": ([following(APP), JOB, DB], {}, [NEW, NEW, OLD]),
    "no service gets a failed digest": ([following(DB), APP, added(JOB)], FAILED, [OLD, OLD, OLD]),
    "an earlier failure does not count": ([APP], {OLDER: OLD}, [NEW]),
}


@pytest.mark.parametrize(("services", "fallbacks", "images"), CASES.values(), ids=CASES)
def test_the_digest_of_each_service(services, fallbacks, images):
    assert [choice.image for choice in choose_digests(services, fallbacks, {}).values()] == images


def test_an_image_that_is_new_only_for_other_architectures_moves_nothing():
    choices = choose_digests([following(APP), added(JOB), DB], {}, {NEW: OLD})
    assert set(choices.values()) == {Choice(OLD, "equivalent")}
