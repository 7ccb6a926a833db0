"""Random histories with all features, and checks that they find known faults. `make sim` runs more."""

from __future__ import annotations

from dataclasses import replace
from random import Random
from unittest.mock import patch

import pytest

from manager.leader_proxy import READS
from pyswarm.api.methods import of_service
from tests.sim.stacks import actions, coverage, previews, sign_in
from tests.sim.stacks.history import History, Step, play
from tests.sim.stacks.mutants import MUTANTS, storm
from tests.sim.stacks.project import FEATURES, VARIABLE_FEATURES, Project
from tests.suites import parameters

BATCHES = range(0, 200, 10)
REGRESSIONS = {
    "a restore does not name the replaced data": History(("cluster backups",), (Step(actions.restore, 1),)),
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
    "a late first write stops both tasks of a start-first update": History.generate(79),
    "an outdated task starts without its replica's data": storm(98),
    "only a new leader finds the heir of a removed stack's data": storm(76),
    "a failed deploy hides a service that has no node": History(
        ("named volume",), (Step(actions.scale, 99, actions.partition), Step(actions.toggle_feature, 78)), 454
    ),
    "two left volumes have one title": History(("second volume",), (Step(actions.rename, 1),) * 2),
}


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


def test_each_compose_key_is_generated_or_has_a_reason() -> None:
    generated = set(coverage.keys_in(Project(frozenset(FEATURES)).compose()))
    assert coverage.documented_keys() - generated == coverage.KEYS_LEFT_OUT.keys()


@pytest.mark.sim
def test_each_changing_method_is_called_or_has_a_reason() -> None:
    steps = (*map(Step, actions.COMMANDS), Step(actions.remove_stack, 1))
    exercised = passed(History(("cluster backups", "build"), steps)).exercised
    exercised |= passed(History(("git", *VARIABLE_FEATURES), (Step(actions.deploy),))).exercised
    exercised |= passed(History(("previews",), (Step(previews.deploy_preview, 2),))).exercised
    changing = {method.name for method in of_service("Control") if method not in READS}
    assert {
        name for name in changing if f"method: {name}" not in exercised
    } == coverage.METHODS_LEFT_OUT.keys()


@pytest.mark.sim
@pytest.mark.parametrize("first", parameters(BATCHES, extended=BATCHES[1:]))
def test_many_histories(first: int) -> None:
    for seed in range(first, first + BATCHES.step):
        passed(History.generate(seed))


@pytest.mark.sim
@pytest.mark.parametrize("first", parameters(range(0, 100, 10), extended=range(10, 100, 10)))
def test_many_storms(first: int) -> None:
    for seed in range(first, first + 10):
        passed(storm(seed))


@pytest.mark.sim
@pytest.mark.parametrize("name", [name for name, mutant in MUTANTS.items() if mutant.shortest])
def test_a_restored_fault_is_found_in_a_few_steps(name: str) -> None:
    passed(MUTANTS[name].shortest)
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
    assert MUTANTS[name].find_seed(range(1000)) is not None
