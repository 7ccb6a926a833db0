"""Random histories with all features, and checks that they find known faults. `make sim` runs more."""

import re
from dataclasses import replace
from random import Random
from unittest.mock import patch

import pytest

from pyswarm.errors import NoSpace
from tests.sim.stacks import actions, coverage, previews, recovery_actions, sign_in, volume_actions
from tests.sim.stacks.history import (
    EVENTS,
    FIRST_DATA_SEED,
    FIRST_GUARD_SEED,
    FIRST_RECOVERY_SEED,
    FIRST_RISK_SEED,
    History,
    Step,
    play,
)
from tests.sim.stacks.mutants import MUTANTS, storm
from tests.sim.stacks.project import FEATURES, Project
from tests.sim.stacks.storage import VolumeCommands
from tests.suites import parameters

BATCHES = range(0, 200, 2)
STORM_BATCHES = range(0, 100, 2)
SHORT_MUTANTS = [name for name, mutant in MUTANTS.items() if mutant.shortest]
SHORT_HISTORIES = {MUTANTS[name].shortest: name for name in SHORT_MUTANTS}
"""Some mutants share one."""
MOVING_SLOT = ("named volume", "per-slot volumes", "volumes_move_after")
REGRESSIONS = {
    "a restore does not name the replaced data": History(
        ("cluster backups",), (Step(volume_actions.restore, 3),)
    ),
    "a failover loses writes in silence": History(("named volume", "failover"), (Step(actions.cut_power),)),
    "a service starts for ever behind its dependency": History(
        ("depends_on",), (Step(actions.cut_power), Step(actions.remove_stack))
    ),
    "a git deploy does not warn of an image's volume": History(
        ("git", "Swarm's rules"), (Step(actions.restart),)
    ),
    "stack run waits for a lost run": History(("nightly",), (Step(actions.run_job, 9, actions.cut_power),)),
    "stack run succeeds without replicas": History(
        ("nightly",), (Step(actions.change_job, 4), Step(actions.run_job))
    ),
    "a command waits for ever for a crash loop": History(
        (), (Step(actions.scale, 1), Step(actions.edit_outside_files, 5), Step(actions.scale, 7))
    ),
    "a node that was down keeps a removed preview's anonymous volume": History(
        ("previews",),
        (
            Step(previews.deploy_preview, 2),
            Step(actions.cut_power, 2),
            Step(previews.remove_preview),
            Step(actions.repair),
        ),
    ),
    "a node that was down keeps a removed preview's name taken": History(
        ("named volume", "previews"),
        (
            Step(previews.deploy_preview, 57, actions.partition),
            Step(actions.remove_stack, 93),
            Step(actions.repair, 48),
        ),
        189,
    ),
    "a late first write stops both tasks of a start-first update": History(
        (
            "operator",
            "second volume",
            "copies",
            "failover",
            "volumes_from",
            "job",
            "global",
            "generated value",
        ),
        (Step(actions.change_job, 30), Step(actions.toggle_autoscale, 28), Step(actions.suffer_storm, 40)),
        79,
    ),
    "an outdated task starts without its replica's data": storm(98),
    "only a new leader finds the successor of a removed stack's data": storm(76),
    "a failed deploy hides a service that has no node": History(
        ("named volume",), (Step(actions.scale, 99, actions.partition), Step(actions.toggle_feature, 78)), 454
    ),
    "two left volumes have one title": History(("second volume",), (Step(actions.rename, 1),) * 2),
    "no command returns to the data on an earlier home": History(
        (), (Step(actions.cut_power), Step(volume_actions.reassign_volumes))
    ),
    "no command returns to a renewed volume": History((), (Step(actions.renew_volumes),)),
    "no command returns to a cut-off task's first writes": History(
        (), (Step(actions.rename, 56, actions.partition),), 1000117
    ),
    "a mount cannot be put back after the other volume has moved": History(
        ("named volume", "second volume"),
        (Step(volume_actions.unmount_log, 1), Step(volume_actions.move_volume, 3)),
    ),
    "a replica starts empty beside a cut-off writer": History(
        (), (Step(actions.partition), Step(volume_actions.scale_database, 9))
    ),
    "a slot starts empty beside a cut-off writer": History(MOVING_SLOT, (Step(actions.partition),)),
    "a slot starts from its replica beside a cut-off writer": History(
        (*MOVING_SLOT, "copies"), (Step(actions.partition),)
    ),
    "an anonymous volume outlasts `stack rm --volumes`, or its operator cannot restore it": History(
        ("known database", "operator", "cluster backups"), (Step(recovery_actions.remove_with_volumes),)
    ),
    "a deploy's migration waits for ever for one that has ended": History(
        ("second volume", "pre_deploy"), (Step(recovery_actions.undo_volume_removal, 64),), 1000025
    ),
    "a removed database that has waited for its node starts empty on another": History(
        ("named volume", "depends_on"), (Step(actions.cut_power), Step(recovery_actions.remove_with_volumes))
    ),
    "a checkpoint is given up when its leader is deposed": History(
        ("known database", "pre_deploy"),
        (Step(actions.deploy, 55, actions.change_leader, phase="checkpoint"),),
    ),
}


def repeat(action, *seeds: int) -> tuple[Step, ...]:
    return tuple(Step(action, seed) for seed in seeds)


TOUR = (
    History(("cluster backups", "nightly"), (*map(Step, actions.COMMANDS), Step(actions.remove_stack, 1))),
    History(
        ("nightly",), (*repeat(actions.pause_or_resume, 0, 0), Step(actions.run_job, 1), Step(actions.scale))
    ),
    History((), repeat(actions.stop_waiting, 0, 1, 2, 4, 5, 6, 7, 13, 31)),
    History(
        ("canary", "pre_deploy"),
        (*repeat(actions.promote_canary, 3, 6), Step(actions.deploy_slow_migration, 6)),
    ),
    History(
        ("git", "own backups", "previews", "encrypted env file"),
        (
            Step(actions.set_variable),
            Step(actions.pause_git),
            Step(previews.deploy_preview, 2),
            Step(previews.remove_preview),
        ),
    ),
    History(
        ("cluster backups",),
        (
            Step(volume_actions.fill_staging),
            Step(volume_actions.back_up, 5),
            *repeat(volume_actions.restore, 0, 3, 5, 8, 9, 2),
            Step(volume_actions.prune_volumes),
            Step(volume_actions.reassign_volumes),
        ),
    ),
    History(
        ("second volume",),
        (
            Step(actions.rename),
            Step(volume_actions.copy_left_data),
            Step(volume_actions.unmount_log),
            Step(volume_actions.remove_volume),
        ),
    ),
    History(
        (),
        (
            *repeat(volume_actions.move_volume, 0, 1, 5),
            Step(volume_actions.purge, 0),
            Step(volume_actions.move_volume),
            Step(volume_actions.purge, 5),
        ),
    ),
    History(
        ("known database",),
        (
            Step(actions.deploy),
            Step(recovery_actions.roll_back_with_data),
            Step(recovery_actions.undo_restore),
            Step(recovery_actions.restore_stack),
            Step(recovery_actions.remove_with_volumes),
        ),
    ),
    History(("named volume",), (Step(recovery_actions.refresh_staging),)),
    History(("known database", "uploads"), (Step(actions.deploy), Step(recovery_actions.restore_part))),
)
"""Together they give each command and flag that a step can choose. A step's own seed makes that choice."""


def passed(history: History):
    outcome = history.play()
    assert outcome.error is None, outcome.failure_report()
    return outcome


def test_a_seed_determines_its_history() -> None:
    first, second = passed(History.generate(3, 3)), play(3, 3)
    assert first.exercised
    assert (first.log, first.commits, first.exercised) == (second.log, second.commits, second.exercised)


@pytest.mark.sim
@pytest.mark.parametrize("name", REGRESSIONS)
def test_histories_that_once_failed(name: str) -> None:
    passed(REGRESSIONS[name])


@pytest.mark.sim
def test_nothing_starts_after_a_failed_scrub() -> None:
    history = History(("named volume",), (Step(recovery_actions.refresh_staging, 5),))
    assert "[1] Replacing the data of staging" in "".join(passed(history).log)
    with patch("manager.tasks.depends.find_hold", return_value=None):
        assert "unscrubbed rows" in str(history.play().error)


@pytest.mark.sim
@pytest.mark.parametrize("large", ["db", "files"])
def test_a_migration_without_room_for_a_copy_returns_to_its_backup(large: str) -> None:
    def checkpoint(self, copies, copy=VolumeCommands.checkpoint, **arguments):
        if any("uploads" in name for name in copies) == (large == "files"):
            raise NoSpace("the disk is full")
        copy(self, copies, **arguments)

    features = ("known database", "uploads", "named volume", "cluster backups", "pre_deploy")
    with patch.object(VolumeCommands, "checkpoint", checkpoint):
        outcome = passed(
            History(features, (Step(actions.deploy), Step(recovery_actions.roll_back_with_data)), 1)
        )
    assert "restore: to a moment of the kind checkpoint" in outcome.exercised
    assert not any("leaves out" in line for line in outcome.log)


@pytest.mark.sim
@pytest.mark.parametrize("fault", [None, actions.change_leader, actions.cut_power])
def test_a_release_that_fails_its_route_check_is_undone(fault) -> None:
    log = passed(
        History(("canary",), (Step(actions.scale, 7), Step(actions.deploy_bad_canary, 2, fault)))
    ).log
    assert any("which the previous version answers" in line for line in log)


@pytest.mark.sim
@pytest.mark.parametrize("seed", [0, 1], ids=["known from its record", "in fstab"])
def test_a_database_waits_for_a_disk_that_is_mounted_late(seed: int) -> None:
    outcome = passed(History(("named volume",), (Step(actions.mount_disk_late, seed),)))
    assert "disk: a database waits, and starts by itself" in outcome.exercised
    assert any("notification: Resolved: Service" in line for line in outcome.log)


@pytest.mark.sim
@pytest.mark.parametrize(
    "features", [("named volume", "second volume", "copies"), ("operator",)], ids=["named", "anonymous"]
)
def test_removals_are_undone(features: tuple[str, ...]) -> None:
    steps = Step(recovery_actions.undo_volume_removal), Step(recovery_actions.remove_without_volumes, 1)
    assert {"undo: `volume restore`", "undo: `stack restore`"} <= passed(History(features, steps)).exercised


@pytest.mark.sim
def test_a_branch_has_a_preview_until_it_is_deleted() -> None:
    steps = Step(previews.push_branch, 4), Step(previews.delete_branch, 1, actions.change_leader)
    exercised = passed(History(("git", "build", "previews"), steps)).exercised
    assert {"preview: it serves its own version", "preview: a removed one leaves nothing"} <= exercised


@pytest.mark.sim
@pytest.mark.parametrize("seed", parameters(range(10), extended=range(1, 10)))
def test_the_nodes_admit_exactly_the_open_sessions(seed: int) -> None:
    rng = Random(seed)
    changes = [sign_in.sign_in, sign_in.sign_out, sign_in.revoke, actions.repair, actions.deploy]
    mixed = (
        Step(action, rng.randrange(100), rng.choice([None, *actions.FAULTS]))
        for action in rng.sample(changes, 5)
    )
    first = (sign_in.make_private, sign_in.sign_in, sign_in.sign_in, sign_in.sign_out)
    steps = (*map(Step, first), *mixed, Step(actions.repair), Step(sign_in.check_gates))
    assert {"sign-in: admitted", "sign-in: refused"} <= passed(History((), steps, seed)).exercised


@pytest.mark.sim
@pytest.mark.parametrize("seed", parameters(range(16), extended=range(1, 16)))
def test_nothing_opens_without_a_request(seed: int) -> None:
    passed(History.generate(FIRST_GUARD_SEED + seed))


@pytest.mark.sim
@pytest.mark.extended
@pytest.mark.parametrize("seed", range(30))
def test_no_writer_goes_ahead_without_an_acceptance(seed: int) -> None:
    passed(History.generate(FIRST_RISK_SEED + seed))


@pytest.mark.sim
@pytest.mark.parametrize("seed", parameters(range(24), extended=[1, 2, 3, *range(5, 24)]))
def test_a_stack_goes_back_whole(seed: int) -> None:
    passed(History.generate(FIRST_RECOVERY_SEED + seed))


@pytest.mark.sim
@pytest.mark.parametrize("writer", ["an unrelated commit", "an automatic rollback"])
def test_kept_protection_is_notified(writer: str) -> None:
    log = passed(MUTANTS[f"{writer} opens a domain"].shortest).log
    assert any("notification:" in line and re.search("stays private|keeps its", line) for line in log)


def test_each_compose_key_is_generated_or_has_a_reason() -> None:
    generated = set(coverage.keys_in(Project(frozenset(FEATURES)).compose()))
    assert coverage.documented_keys() - generated == coverage.KEYS_LEFT_OUT.keys()


@pytest.mark.sim
def test_each_changing_command_and_flag_is_generated_or_has_a_reason() -> None:
    exercised = set().union(*(passed(history).exercised for history in TOUR))
    left_out = {change for change in coverage.list_changes() if f"command: {change}" not in exercised}
    reasons = coverage.match_reasons(coverage.list_changes())
    assert left_out == set().union(*reasons.values())
    assert [entry for entry, changes in reasons.items() if not changes] == []
    assert {step.action for history in TOUR for step in history.steps} <= EVENTS.keys()


@pytest.mark.sim
@pytest.mark.parametrize("first", parameters(BATCHES, extended=BATCHES[1:]))
def test_many_histories_for_data(first: int) -> None:
    for seed in range(first, first + BATCHES.step):
        passed(History.generate(FIRST_DATA_SEED + seed))


@pytest.mark.sim
@pytest.mark.parametrize("first", parameters(BATCHES, extended=BATCHES[1:]))
def test_many_histories(first: int) -> None:
    for seed in range(first, first + BATCHES.step):
        passed(History.generate(seed))


@pytest.mark.sim
@pytest.mark.parametrize("first", parameters(STORM_BATCHES, extended=STORM_BATCHES[1:]))
def test_many_storms(first: int) -> None:
    for seed in range(first, first + STORM_BATCHES.step):
        passed(storm(seed))


@pytest.mark.sim
@pytest.mark.parametrize("history", SHORT_HISTORIES, ids=SHORT_HISTORIES.get)
def test_the_history_of_a_mutant_passes_without_it(history: History) -> None:
    passed(history)


@pytest.mark.sim
@pytest.mark.parametrize("name", parameters(SHORT_MUTANTS, extended=SHORT_MUTANTS[6:]))
def test_a_restored_fault_is_found_in_a_few_steps(name: str) -> None:
    assert MUTANTS[name].is_found_by(MUTANTS[name].shortest)


@pytest.mark.sim
def test_a_failing_history_shrinks_to_its_cause() -> None:
    mutant = MUTANTS["scaling an autoscaled service does nothing"]
    steps = (Step(actions.restart), *mutant.shortest.steps, Step(actions.drain))
    with patch.object(mutant.target, mutant.attribute, mutant.value):
        assert (
            replace(mutant.shortest, features=("job", "autoscale"), steps=steps).shrink() == mutant.shortest
        )


@pytest.mark.sim
@pytest.mark.extended
@pytest.mark.timeout(900)
@pytest.mark.parametrize("name", MUTANTS)
def test_random_histories_find_each_bug(name: str) -> None:
    assert MUTANTS[name].find_history() is not None
