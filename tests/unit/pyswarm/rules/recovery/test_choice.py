"""The time that a restore chooses, and the data that each volume gets for it."""

from dataclasses import replace

import pytest

from pyswarm.api import LogBase, LogRange, PlanRestoreRequest
from pyswarm.errors import Conflict, NotFound
from pyswarm.objects import DatabaseFiles, MountContent, RestorePoint, SavedVolume, StackRevision
from pyswarm.rules.backups.choice import Candidate, Past, choose_goal, choose_sources

DB, FILES = Candidate(name="db", has_database=True), Candidate(name="files")


def point(at, kind="backup", *, files_after=1, **fields):
    place = "snapshot" if kind == "backup" else "kept"
    volumes = (
        SavedVolume(name="db", at=at, has_database=True, **{place: f"db{at}"}),
        SavedVolume(name="files", at=at + files_after, **{place: f"files{at}"}),
    )
    return RestorePoint(id=f"m{at}", stack="shop", kind=kind, at=at, volumes=volumes, **fields)


def log(start, end):
    return LogRange(volume="db", start=start, end=end, bases=(LogBase(snapshot=f"db{start}", at=start),))


def revision(number, state="succeeded", **fields):
    return StackRevision(id=str(number), number=number, state=state, **{"applied_at": number, **fields})


def past(*points, **fields):
    return Past(stack="shop", restore_points=points, **{"revisions": [revision(1)], **fields})


def goal(past, **request):
    return choose_goal(past, PlanRestoreRequest(stack="shop", **request))


def sources(past, *candidates, **request):
    chosen = choose_sources(past, goal(past, **request), candidates or (DB, FILES))
    return [(s.snapshot or s.kept, s.at, *["too old"] * s.is_too_old) for s in chosen]


@pytest.mark.parametrize(
    ("ranges", "at", "expected"),
    [
        ([], 0, [("db200", 200), ("files200", 201)]),
        ([], 199, [("db100", 100), ("files100", 101)]),
        ([log(100, 300)], 150, [("db100", 150), ("files200", 201)]),
        ([log(100, 300)], 250, [("db100", 250)]),
        ([log(100, 300)], 0, [("db100", 300)]),
        ([log(100, 120)], 150, [("db100", 120), ("files200", 201)]),
    ],
    ids=["newest", "no log", "later files", "present files", "end of the log", "gap"],
)
def test_files_are_not_older_than_the_database(ranges, at, expected):
    assert sources(past(point(100), point(200), ranges=ranges), at=at) == expected


def test_older_files_are_marked_where_nothing_else_is_left():
    logged = past(point(100), ranges=[log(100, 300)])
    assert sources(logged, DB, replace(FILES, has_data=False))[1] == ("files100", 101, "too old")
    assert sources(past(point(100, files_after=-50)))[1] == ("files100", 50, "too old")


def test_another_engine_returns_to_its_last_copy():
    cache = SavedVolume(name="maria", at=100, snapshot="maria100", has_database=True)
    both = replace(point(100), volumes=(*point(100).volumes, cache))
    chosen = sources(past(both, ranges=[log(100, 300)]), DB, Candidate(name="maria"), at=150)
    assert chosen == [("db100", 150), ("maria100", 100)]


@pytest.mark.parametrize(
    "newest",
    [point(200, "replaced"), point(200, removed_at=250)],
    ids=["replaced", "removed"],
)
def test_some_moments_are_chosen_only_by_their_own_time(newest):
    assert [goal(past(point(100), newest), at=at).at for at in (0, 200)] == [100, 200]


def of_generation(generation, point):
    return replace(point, volumes=tuple(replace(v, generation=generation) for v in point.volumes))


def test_a_restore_does_not_guess_between_a_lost_volume_and_its_successor():
    emptied = past(
        of_generation("lost", point(100)),
        of_generation("empty", point(200, is_provisional=True)),
        of_generation("empty", point(250, "checkpoint")),
        ranges=[replace(log(100, 150), generation="lost"), replace(log(200, 300), generation="empty")],
    )
    with pytest.raises(Conflict, match=r"(?s)00:02:30 UTC.*00:05:00 UTC"):
        goal(emptied)
    assert sources(emptied, DB, replace(FILES, began_at=190), at=150) == [
        ("db100", 150),
        ("files100", 101, "too old"),
    ]
    assert goal(emptied, at=280).at == 280


def test_a_new_stack_with_an_old_name_gets_its_newest_backup():
    assert goal(past(point(100, "checkpoint"), point(200, is_provisional=True))).at == 200


@pytest.mark.parametrize("later", [(), (point(200),)], ids=["present files", "later backup"])
def test_a_volume_that_began_empty_since_lacks_the_files(later):
    logged = past(point(100), *later, ranges=[log(100, 150)])
    assert sources(logged, DB, replace(FILES, began_at=190), at=140)[1] == ("files100", 101, "too old")


def test_files_do_not_go_back_further_than_sqlite():
    contents = (MountContent(target="/data", database=DatabaseFiles(engine="sqlite")),)
    sqlite = SavedVolume(name="db", at=200, kept="db200", contents=contents)
    without_files = replace(point(200, "checkpoint"), volumes=(sqlite,))
    assert sources(past(point(100), without_files), Candidate(name="db"), FILES) == [("db200", 200)]


def test_kept_data_on_a_lost_node_is_passed_over_or_refused():
    lost = past(point(100), point(200, "checkpoint"), point(300, "replaced"), unreachable={"db200", "db300"})
    assert goal(lost).at == 100
    with pytest.raises(Conflict, match="node that is down"):
        goal(lost, goal="undo")


def test_a_time_before_all_backups_is_refused():
    with pytest.raises(NotFound, match="has no backup from"):
        goal(past(point(100)), at=99)


NEVER_APPLIED = {"state": "failed", "applied_at": 0}
UNDONE = {"trigger": "rollback", "automatic": True, "restores": 1}


@pytest.mark.parametrize(
    ("later", "checkpoints", "expected"),
    [
        ([revision(2), revision(3)], [1, 2], 1),
        ([revision(2, **NEVER_APPLIED), revision(3, **NEVER_APPLIED)], [1, 1], 0),
        ([revision(2, "failed"), revision(3, "failed")], [1, 2], 0),
        ([revision(2, "failed"), revision(3, **UNDONE), revision(4, "failed")], [1, 3], 0),
        ([revision(2, "failed"), revision(3, **UNDONE), revision(4)], [1, 3], 1),
        ([revision(2), revision(3, trigger="rollback", restores=1)], [1], 0),
    ],
    ids=[
        "last deploy",
        "retried pre_deploy",
        "retried rollout",
        "retried atomic",
        "repaired",
        "code is back",
    ],
)
def test_a_rollback_returns_to_before_the_release(later, checkpoints, expected):
    points = [point(100 + index, "checkpoint", revision=number) for index, number in enumerate(checkpoints)]
    assert goal(past(*points, revisions=[revision(1), *later]), goal="checkpoint").point == points[expected]


def test_a_rollback_never_takes_the_checkpoint_of_an_older_deploy():
    history = past(point(100, "checkpoint", revision=1), revisions=[revision(n) for n in (1, 2, 3)])
    with pytest.raises(NotFound, match="no checkpoint of revision 2"):
        goal(history, goal="checkpoint")
    assert goal(history, goal="checkpoint", revision=1).at == 100


def test_an_undo_marks_files_that_go_back_without_their_database():
    both = point(100, "replaced", files_after=0)
    assert sources(past(both), goal="undo") == [("db100", 100), ("files100", 100)]
    assert sources(past(replace(both, volumes=both.volumes[1:])), goal="undo") == [
        ("files100", 100, "too old")
    ]


def test_an_undo_does_not_pass_over_a_restore_that_kept_nothing():
    restores = [revision(2, applied_at=100, restored_to=50), revision(3, applied_at=200, restored_to=190)]
    assert goal(past(point(100, "replaced"), revisions=restores[:1]), goal="undo").at == 100
    with pytest.raises(NotFound, match="nothing to undo"):
        goal(past(point(100, "replaced"), revisions=restores), goal="undo")


def test_a_replaced_database_gets_the_files_that_a_later_restore_took_away():
    both = point(100, "replaced")
    kept = past(replace(both, volumes=both.volumes[:1]), point(200, "replaced", files_after=0))
    assert sources(kept, at=100) == [("db100", 100)]
    assert sources(kept, DB, replace(FILES, replaced_at=[205]), at=100) == [("db100", 100), ("files200", 200)]
