"""When a Compose service that declares no restart policy is restarted."""

from dataclasses import replace

import pytest

from deployer import defaults
from deployer.loading import load
from manager.services.desired import create_service
from pyswarm.objects import TaskState
from pyswarm.rules.tasks.restarts import IMPLICIT_LABEL
from pyswarm.rules.tasks.states import live, running
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason
from tests.golden.stage import Stage


class Project(Stage):
    """A stage on which a task can exit with a code, and a service can be deployed from a Compose file."""

    def deploy(self, spec):
        self._change(lambda tx: create_service(tx, replace(spec, task=replace(spec.task, networks=()))))

    def do_exit(self, codes, options):
        [task] = (task for task in self.view.tasks() if live(task) and running(task))
        state = TaskState.COMPLETE if codes == ["0"] else TaskState.FAILED
        status = replace(task.status, state=state, exit_code=int(codes[0]), finished_at=self.now, **options)
        self._put(replace(task, status=status))


@pytest.fixture
def spec_of(tmp_path):
    def build(keys="", running=(), others="", **form):
        (file := tmp_path / "compose.yml").write_text(f"services: {{seed: {{image: app, {keys}}}, {others}}}")
        return defaults.applied(load(file, **form or {"project_name": "app"}), running).services[0]

    return build


def runs_after(spec, commands):
    stage = Project()
    stage.do("node n1")
    stage.deploy(spec)
    for command in ("node n2", *commands.split("; "), "tick 10m"):
        stage.do(command)
        stage.tick(1)
    return any(map(live, stage.view.tasks()))


PORT = "ports: [{target: 80, published: 80, mode: host}]"
FOUR_CRASHES = "exit 1; tick 5s; exit 1; tick 10s; exit 1; tick 20s; exit 1"


@pytest.mark.parametrize(
    ("keys", "commands", "runs"),
    [
        ("", "exit 1", False),
        ("", "tick 30s; exit 1; new-leader", False),
        ("", "exit 1; force app_seed", True),
        ("", "exit 1; force app_seed; tick 10s; exit 1", False),
        ("", "complete app_seed.1; update app_seed image=next; tick 10s; exit 1", False),
        ("", "exit 1; update app_seed restart.condition=any", True),
        ("", "tick 2m; complete app_seed.1; update app_seed image=next; tick 10s; exit 1", False),
        ("", "exit 137", True),
        ("", "exit 1 health=healthy", True),
        ("", "tick 2m; exit 1", True),
        ("", "tick 2m; exit 1; tick 5s; exit 1; tick 10s; exit 1", True),
        ("", "tick 2m; down n1; tick 20s; exit 1", True),
        ("", "tick 2m; availability n1 drain; tick 20s; exit 1", True),
        ("", "tick 2m; exit 137; tick 20s; exit 1", True),
        ("", "down n1; tick 20s; exit 1", False),
        ("", "availability n1 drain; tick 20s; exit 1", False),
        ("", "exit 137; tick 20s; exit 1", False),
        ("", "update app_seed image=next; tick 20s; exit 1", True),
        (PORT, FOUR_CRASHES, True),
        (PORT, FOUR_CRASHES + "; tick 40s; exit 1", False),
        ("restart: on-failure", "exit 1", True),
        ("deploy: {replicas: 1}", "exit 1", True),
    ],
)
def test_an_error_is_final_until_the_service_has_worked(spec_of, keys, commands, runs):
    assert runs_after(spec_of(keys), commands) is runs


@pytest.mark.parametrize(
    ("keys", "commands", "runs"),
    [
        ("", "tick 20m; exit 1", False),
        ("", "exit 1 health=healthy", False),
        ("", "down n1; tick 20s; exit 1", False),
        (PORT, "exit 1", False),
        ("deploy: {resources: {limits: {pids: 50}}}", "tick 20m; exit 1", False),
        ("", "tick 20m; exit 137", True),
        ("restart: on-failure", "exit 1", True),
        ("deploy: {restart_policy: {condition: on-failure}}", "exit 1", True),
    ],
)
def test_an_awaited_step_is_not_repeated_however_late_it_fails(spec_of, keys, commands, runs):
    web = "web: {image: app, depends_on: {seed: {condition: service_completed_successfully}}}"
    assert runs_after(spec_of(keys, others=web), commands) is runs


def test_a_swarm_stack_keeps_restarting(spec_of):
    assert runs_after(spec_of(stack_name="app"), "exit 1")


def test_a_service_from_an_earlier_release_adopts_the_rule_with_its_next_change(spec_of):
    new = spec_of()
    old = replace(new, labels={key: value for key, value in new.labels.items() if key != IMPLICIT_LABEL})
    assert spec_of(running=[old]) == old
    assert spec_of(running=[new]) == new
    assert runs_after(old, "exit 1")
    assert not runs_after(spec_of("command: seed", running=[old]), "exit 1")


DRAIN = "availability n2 drain; availability n1 drain; tick 20s; availability n1 active"


@pytest.mark.parametrize(
    ("commands", "runs"),
    [
        (DRAIN, True),
        (f"complete app_seed.1; {DRAIN}", False),
        (f"exit 1; {DRAIN}", False),
        ("down n1", False),
    ],
)
def test_a_service_that_never_restarts_returns_only_if_the_cluster_stopped_it(spec_of, commands, runs):
    assert runs_after(spec_of("restart: 'no'"), commands) is runs
    assert not runs_after(spec_of("restart: 'no'", stack_name="app"), commands)


@pytest.mark.parametrize("accident", ["tick 1s", "node n3; down n2"])
@pytest.mark.parametrize(
    ("keys", "end", "runs"),
    [
        ("", "exit 1", False),
        ("", "exit 0", False),
        ("", "exit 137", True),
        ("restart: 'no'", "exit 1", False),
        ("restart: on-failure", "exit 1", True),
    ],
)
def test_a_drain_does_not_repeat_a_task_that_ends_while_its_replacement_is_prepared(
    spec_of, keys, end, runs, accident
):
    assert runs_after(spec_of(keys), f"freeze; availability n1 drain; {accident}; {end}; thaw") is runs


def test_a_task_that_its_check_stopped_is_replaced_whatever_its_exit_code(spec_of):
    stage = Project()
    stage.do("node n1")
    stage.deploy(spec_of())
    stage.tick(1)
    error = reason(Code.UNHEALTHY, exit_code=1)
    stage.do_exit(["1"], {"health": "unhealthy", "reason": error, "err": error.text})
    stage.tick(60)
    assert any(map(live, stage.view.tasks()))
