"""The random Compose cases cover what they should, and their comparison and shrinking overlook nothing."""

import itertools
from pathlib import Path

import pytest

from tests.scenarios.seeds.cases import Case, Service, Step
from tests.scenarios.seeds.comparison import LISTED, Difference, differing_facts, find_listed
from tests.scenarios.seeds.facts import NAMED, overlap_facts
from tests.scenarios.seeds.generator import COMPLETED, HEALTHY, STARTED, generate
from tests.scenarios.seeds.projects import Project
from tests.scenarios.seeds.recordings import RECORDED, load
from tests.scenarios.seeds.shrinking import shrink

MANUAL = Path(__file__).parents[2] / "docs/reference/compose-commands.md"
CASES = [generate(seed) for seed in range(1, 301)]
STEPS = [step for case in CASES for step in case.steps]
SERVICES = [service for case in CASES for service in case.projects["app"]]


def test_a_seed_always_gives_the_same_case():
    assert [generate(seed) for seed in range(1, 301)] == CASES


def test_every_command_and_failure_is_generated():
    commands = {step.arguments[0] for step in STEPS if step.action == "compose"}
    assert commands == {"up", "start", "stop", "restart", "down", "logs", "exec", "ps"}
    actions = {step.action for step in STEPS}
    assert actions == {"compose", "interrupt", "exit", "healthy", "unhealthy", "repair", "edit"}
    assert {service.obstacle for service in SERVICES} == {None, "program", "user", "bind", "crashing"}
    assert {how for service in SERVICES for how in service.depends_on.values()} == {
        STARTED,
        HEALTHY,
        COMPLETED,
    }
    assert any(service.publishes for service in SERVICES)


def test_the_abort_and_attach_flags_are_generated_in_pairs():
    aborts = ["--abort-on-container-exit", "--abort-on-container-failure"]
    attaches = ["--attach", "--no-attach", "--attach-dependencies"]
    pairs = [
        *itertools.product(aborts, attaches),
        *itertools.product(["--exit-code-from"], aborts + attaches),
    ]
    for pair in pairs:
        assert any(set(pair) <= set(step.arguments) for step in STEPS), pair


def test_a_changed_missing_or_additional_fact_is_a_difference():
    docker, pyswarm = (
        {"same": "1", "changed": "1", "missing": "1"},
        {"same": "1", "changed": "2", "more": "2"},
    )
    assert differing_facts(docker, pyswarm) == {
        "changed": ("1", "2"),
        "missing": ("1", None),
        "more": (None, "2"),
    }


def test_an_error_may_name_more_than_dockers_but_not_less():
    assert not differing_facts({}, {"the port": NAMED})
    assert differing_facts({"the port": NAMED}, {})


@pytest.mark.parametrize(
    ("events", "order"),
    [
        ("a signal, b signal, b lingered, a lingered", "together"),
        ("b signal, b lingered, a signal, a lingered", "one after the other, b first"),
    ],
)
def test_the_order_of_stops_is_read_from_the_events(events, order, tmp_path):
    project = Project(tmp_path, [Service("a"), Service("b")], port=1)
    assert dict(overlap_facts("app", project, events.split(", "))) == {"app/a and b stop": order}


def test_each_exception_is_in_its_place_in_the_manual():
    for listed in LISTED:
        _, _, rest = MANUAL.read_text().partition(f"\n{listed.place}")
        text = rest.partition("\n|" if listed.place.startswith("|") else "\n#")[0]
        assert listed.sentence in " ".join(text.split()), listed.place


@pytest.mark.parametrize(
    ("name", "facts", "excused"),
    [
        ("db", {"app/test_db containers": ("running", "none")}, True),
        ("db", {"app_test/db containers": ("running", "none")}, False),
        ("db", {"app/test_db containers": ("running", "created")}, False),
        ("proxy", {"app/test_db containers": ("running", "none")}, False),
    ],
)
def test_only_the_clean_refusal_of_a_taken_name_is_excused(name, facts, excused):
    case = Case(
        {"app_test": (Service(name),), "app": (Service("test_db"),)}, (Step("compose", ("up", "-d")),)
    )
    difference = Difference(1, {"`up` of step 1": ("exited with 0", "exited with 1"), **facts}, "")
    assert bool(find_listed(case, difference)) == excused


@pytest.mark.parametrize(
    ("arguments", "last", "subject", "values", "excused"),
    [
        ("--no-attach web", None, "`up` of step 1, shows the output of", ("web", None), True),
        ("web", None, "`up` of step 1, shows the output of", ("web", None), False),
        ("", Step("interrupt"), "app/web containers", ("running", "created"), True),
        ("", Step("interrupt"), "app/web containers", ("running", "exited (0)"), False),
        ("", Step("exit", ("db", "0")), "app/web containers", ("running", "created"), False),
        ("--exit-code-from web --attach db", None, "`up` of step 1", ("exited with 1", "still runs"), True),
        ("--exit-code-from web --attach db", None, "app/db containers", ("running", "created"), False),
        ("--exit-code-from web", None, "`up` of step 1", ("exited with 1", "still runs"), False),
        (
            "--exit-code-from web",
            Step("compose", ("down",)),
            "`up` of step 1",
            ("x", "exited with 143"),
            True,
        ),
        ("--exit-code-from web", Step("compose", ("down",)), "`up` of step 1", ("x", "still runs"), False),
        ("-d", None, "app/db containers", ("created", "none"), False),
    ],
)
def test_an_exception_excuses_only_its_own_difference(arguments, last, subject, values, excused):
    services = (Service("db"), Service("web", {"db": STARTED}))
    steps = (Step("compose", ("up", *arguments.split())), *([last] if last else []))
    difference = Difference(len(steps), {subject: values}, "")
    assert bool(find_listed(Case({"app": services}, steps), difference)) == excused


def test_shrinking_keeps_only_what_the_difference_needs():
    up, restart = Step("compose", ("up", "-d")), Step("compose", ("restart",))

    def judge(case):
        web = [service for service in case.projects.get("app", ()) if service.name == "web"]
        if not (web and up in case.steps and restart in case.steps):
            return None
        symptom = "slow" if web[0].replicas == 2 else "another fault"
        return Difference(case.steps.index(restart) + 1, {"web": ("fast", symptom)}, "")

    services = (Service("db", health="healthy"), Service("web", {"db": HEALTHY}, "always", replicas=2))
    steps = (up, Step("interrupt"), Step("exit", ("db", "1")), restart, Step("compose", ("down",)))
    case = Case({"other": (Service("db"),), "app": services}, steps)
    smallest, difference = shrink(case, judge(case), judge)
    assert smallest == Case({"app": (Service("web", replicas=2),)}, (up, restart))
    assert difference.number == 2


@pytest.mark.parametrize("path", sorted(RECORDED.glob("*.json")), ids=lambda path: path.stem)
def test_a_recording_has_an_outcome_for_each_step(path):
    recording = load(path)
    assert len(recording.outcomes) == len(recording.case.steps) > 0
