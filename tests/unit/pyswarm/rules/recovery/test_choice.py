"""The time that a restore chooses, and the data that each volume gets for it."""

from dataclasses import replace

import pytest

from pyswarm.api import LogBase, LogRange, PlanRestoreRequest
from pyswarm.errors import Conflict, NotFound
from pyswarm.objects import DatabaseFiles, MountContent, Omission, RestorePoint, SavedVolume, StackRevision
from pyswarm.rules.backups.choice import Past, choose_goal
from pyswarm.rules.backups.sources import Candidate, choose_data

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


def choose(past, *candidates, **request):
    asked = PlanRestoreRequest(stack="shop", **request)
    return choose_data(past, choose_goal(past, asked), candidates or (DB, FILES), asked)


def sources(past, *candidates, **request):
    """Return each replaced volume's copy, and then the copies that each completed volume gets files from."""
    choice = choose(past, *candidates, **request)
    replaced = [(s.snapshot or s.kept, s.at, *["too old"] * s.is_too_old) for s in choice.replaced.values()]
    return replaced + [[c.snapshot or c.kept for c in files.copies] for files in choice.completed.values()]


def holding(name, engine, **fields):
    contents = (MountContent(target="/data", database=DatabaseFiles(engine=engine)),)
    return Candidate(name=name, contents=contents, has_database=engine != "sqlite", **fields)


def with_volume(point, name):
    return replace(point, volumes=(*point.volumes, SavedVolume(name=name, at=point.at, snapshot=name)))


LOST_DB, QUEUE = replace(DB, has_data=False), holding("queue", "redis")


@pytest.mark.parametrize(
    ("ranges", "at", "expected"),
    [
        ([], 0, [("db200", 200), ("files200", 201)]),
        ([], 100, [("db100", 100), ("files100", 101)]),
        ([], 199, []),
        ([log(100, 300)], 150, [("db100", 150), ["files200", "files100"]]),
        ([log(100, 300)], 250, [("db100", 250), ["files200"]]),
        ([log(100, 300)], 0, [("db100", 300), ["files200"]]),
        ([log(100, 120)], 150, []),
    ],
    ids=["newest", "named", "no log", "between backups", "after the backups", "end of the log", "gap"],
)
def test_rows_get_their_files_and_nothing_intact_goes_back_too_far(ranges, at, expected):
    assert sources(past(point(100), point(200), ranges=ranges), at=at) == expected


def test_the_span_without_a_backup_begins_at_the_earlier_copy():
    files = choose(past(point(100), point(200), ranges=[log(100, 300)]), at=150).completed["files"]
    assert (files.complete_until, files.at) == (101, 150)


@pytest.mark.parametrize(("files_after", "rows_at"), [(0, None), (3, 100)])
def test_files_that_were_saved_after_their_rows_are_marked(files_after, rows_at):
    saved = past(with_volume(point(100, files_after=files_after), "queue"))
    replaced = choose(saved, DB, FILES, QUEUE, at=100).replaced
    assert {name: source.rows_at for name, source in replaced.items()} == {
        "db": None,
        "queue": None,
        "files": rows_at,
    }
    assert choose(saved, LOST_DB, FILES).completed["files"].copies[0].rows_at == rows_at


@pytest.mark.parametrize(
    ("ranges", "expected"),
    [([], [("db200", 200), ["files200"]]), ([log(100, 300)], [("db100", 300), ["files200"]])],
)
def test_after_a_loss_only_the_lost_volume_is_replaced(ranges, expected):
    saved = past(point(100), with_volume(point(200), "queue"), ranges=ranges)
    assert sources(saved, LOST_DB, FILES, QUEUE) == expected
    assert choose(saved, LOST_DB, FILES, QUEUE).staying["queue"].cause == "older"


def test_lost_files_leave_the_database_and_its_code():
    lost = DB, replace(FILES, has_data=False)
    assert sources(past(point(100)), *lost) == [("files100", 101, "too old")]
    assert choose(past(point(100)), *lost).keeps_code


def test_an_unknown_database_gets_its_files_too():
    unknown = replace(point(100), volumes=tuple(replace(v, has_database=False) for v in point(100).volumes))
    assert sources(past(unknown), Candidate(name="db", has_data=False), FILES) == [
        ("db100", 100),
        ["files100"],
    ]


@pytest.mark.parametrize(
    ("narrowing", "expected", "keeps_code"),
    [
        ({"only": ("db",)}, [("db100", 150)], False),
        ({"only": ("db", "files")}, [("db100", 150), ["files100"]], False),
        ({"only": ("files",)}, [("files100", 101, "too old")], True),
        ({"only": ("queue",)}, [("queue", 100)], True),
        ({"excluded": ("files",)}, [("db100", 150)], False),
    ],
)
def test_a_restore_can_be_narrowed(narrowing, expected, keeps_code):
    saved = past(with_volume(point(100), "queue"), ranges=[log(100, 300)])
    assert sources(saved, DB, FILES, QUEUE, at=150, **narrowing) == expected
    assert choose(saved, DB, FILES, QUEUE, at=150, **narrowing).keeps_code == keeps_code


def test_the_plan_says_that_left_out_files_may_be_missing_for_the_rows():
    saved = past(with_volume(point(100), "queue"))
    staying = choose(saved, DB, FILES, QUEUE, at=150, only=("db",)).staying
    assert (staying["files"].cause, staying["queue"].cause) == ("excluded-files", "excluded")


def test_a_database_is_not_parted_from_its_other_volumes():
    server = replace(DB, companions=["files"]), replace(FILES, companions=["db"])
    saved = past(point(100, files_after=0))
    assert sources(saved, *server, at=150, only=("files",)) == [("db100", 100), ("files100", 100)]
    assert sources(saved, *server, at=100, excluded=("files",)) == []


def test_an_undo_empties_what_was_empty_and_leaves_the_rest():
    both = point(100, "replaced")
    replaced = replace(both, volumes=both.volumes[:1])
    assert sources(past(point(50), replaced), DB, replace(FILES, replaced_at=[205]), goal="undo") == [
        ("db100", 100)
    ]
    emptied = replace(replaced, omitted=(Omission(name="files", cause="empty"),))
    assert sources(past(emptied), goal="undo") == [("db100", 100), ("", 100)]


def test_older_files_are_marked_where_nothing_else_is_left():
    logged = past(point(100), ranges=[log(100, 300)])
    assert sources(logged, LOST_DB, replace(FILES, has_data=False))[1] == ("files100", 101, "too old")
    assert sources(past(point(100, files_after=-50)))[1] == ("files100", 50, "too old")


@pytest.mark.parametrize("engine", ["mariadb", "redis", "sqlite"])
def test_another_engine_returns_to_its_last_copy_only_if_it_is_lost(engine):
    saved = past(with_volume(point(100), "other"), with_volume(point(200), "other"), ranges=[log(100, 300)])
    assert sources(saved, DB, holding("other", engine), at=150) == [("db100", 150)]
    assert sources(saved, DB, holding("other", engine, has_data=False), at=150)[1][:2] == ("other", 100)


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
    assert sources(emptied, DB, replace(FILES, began_at=190), at=150)[1][-1] == "files100"
    assert goal(emptied, at=280).at == 280


def test_a_new_stack_with_an_old_name_gets_its_newest_backup():
    assert goal(past(point(100, "checkpoint"), point(200, is_provisional=True))).at == 200


@pytest.mark.parametrize("later", [(), (point(200),)], ids=["present files", "later backup"])
def test_a_volume_that_began_empty_since_gets_the_files(later):
    logged = past(point(100), *later, ranges=[log(100, 150)])
    assert sources(logged, DB, replace(FILES, began_at=190), at=140)[1][-1] == "files100"


def test_files_do_not_go_back_further_than_sqlite():
    contents = (MountContent(target="/data", database=DatabaseFiles(engine="sqlite")),)
    sqlite = SavedVolume(name="db", at=200, kept="db200", contents=contents)
    without_files = replace(point(200, "checkpoint"), volumes=(sqlite,))
    assert sources(past(point(100), without_files), Candidate(name="db"), FILES) == [
        ("db200", 200),
        ["files100"],
    ]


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
    assert sources(kept, at=100) == [("db100", 100), ["files200"]]
