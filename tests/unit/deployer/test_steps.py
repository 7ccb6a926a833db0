"""Deploys and rollbacks of a stack with a migration step, against a manager with simulated agents."""

import re
import shlex

import pytest

from pyswarm.operations.volumes import starting
from pyswarm.remote.wait import NotConverged
from pyswarm.rules.tasks.states import live, running
from tests.unit import stack_releases
from tests.unit.restore_points import ask
from tests.unit.stack_releases import CRASH, history, pinned, service, states, write

AWAITS = {"migrate": {"condition": "service_completed_successfully"}}


@pytest.fixture
def schema(monkeypatch):
    return stack_releases.play_migrations(monkeypatch)


def release(project, version, step, **web):
    write(project, {"migrate": service(version, **step), "web": service(version, depends_on=AWAITS, **web)})


def serving(swarm):
    tasks = swarm.objects(lambda view: list(view.tasks()))
    return [
        task.spec.container.image
        for task in tasks
        if task.service_name == "shop_web" and live(task) and running(task)
    ]


def follow_advice(swarm, text):
    [command] = re.findall(r"`pyswarm (stack rollback --skip-step [^`]+)`", text)
    return swarm(*shlex.split(command))


@pytest.mark.parametrize("restart", [None, "no", "on-failure", "always"])
def test_a_deploy_awaits_a_changed_step_whose_dependent_is_unchanged(swarm, project, schema, restart):
    step = {"restart": restart} if restart else {}
    for version in (1, 2):
        write(project, {"migrate": service(version, **step), "web": service(1, depends_on=AWAITS)})
        swarm("stack", "deploy", "shop")
        assert schema[-1] == version


@pytest.mark.parametrize("mode", ["replicated", "global", "replicated-job"])
def test_a_rollback_whose_step_fails_names_a_command_that_skips_it(swarm, project, schema, mode):
    step = {"deploy": {"mode": mode, "restart_policy": {"condition": "none"}}}
    for version in (1, 2):
        release(project, version, step)
        swarm("stack", "deploy", "shop")
    error = swarm("stack", "rollback", "--keep-secrets", "shop", code=1).stderr
    assert "--skip-step migrate --keep-secrets shop 1`" in error
    assert serving(swarm) == [pinned(2)]
    skipping = follow_advice(swarm, error)
    assert "step shop_migrate is skipped" in skipping.stderr
    assert "Retrying the failed tasks of service shop_migrate" not in skipping.stdout
    assert serving(swarm) == [pinned(1)] and states(swarm)[-1] == (4, "succeeded")

    swarm("service", "scale", "shop_web=2")
    release(project, 3, step)
    swarm("stack", "deploy", "shop")
    assert schema[-1] == 3


def test_a_skipped_step_never_starts(swarm, project, schema):
    for version in (1, 2):
        release(project, version, {"restart": "no"})
        swarm("stack", "deploy", "shop")
    before = len(swarm.started)
    swarm("stack", "rollback", "--skip-step", "shop_migrate", "shop")
    swarm("service", "update", "--force", "shop_web")
    assert [task.service_name for task in swarm.started[before:]] == ["shop_web", "shop_web"]
    assert "skipped by a rollback" in swarm("service", "ps", "--no-trunc", "shop_migrate").stdout


def test_an_automatic_rollback_runs_the_step_and_names_the_command(swarm, project, schema):
    release(project, 1, {"restart": "no"})
    swarm("stack", "deploy", "shop")
    release(project, 2, {"restart": "no"}, **CRASH)
    error = swarm("stack", "deploy", "--atomic", "shop", code=1).stderr
    assert states(swarm) == [(1, "succeeded"), (2, "failed"), (3, "failed")]
    follow_advice(swarm, error)
    assert serving(swarm) == [pinned(1)]


def test_only_a_step_can_be_skipped(swarm, project, schema):
    for version in (1, 2):
        release(project, version, {"restart": "no"})
        swarm("stack", "deploy", "shop")
    assert "its steps are migrate" in swarm("stack", "rollback", "--skip-step", "web", "shop", code=1).stderr
    assert len(history(swarm)) == 2


def hold_web_behind_a_failed_step(swarm, project, **web):
    """Deploy version 2, and then one whose step fails. Leave files in which only the step is corrected."""
    step = {"restart": "no"}
    release(project, 2, step)
    swarm("stack", "deploy", "shop")
    new_web = service(3, depends_on=AWAITS, **web)
    write(project, {"migrate": service(1, **step), "web": new_web})
    swarm("stack", "deploy", "shop", code=1)
    assert serving(swarm) == [pinned(2)]
    write(project, {"migrate": service(3, **step), "web": new_web})


def test_a_deploy_that_corrects_only_the_step_awaits_the_update_that_it_lets_through(swarm, project, schema):
    hold_web_behind_a_failed_step(swarm, project)
    assert "already unhealthy" not in swarm("stack", "deploy", "shop").stderr
    assert serving(swarm) == [pinned(3)]


def test_such_a_deploy_fails_with_that_update_and_rolls_it_back(swarm, project, schema):
    hold_web_behind_a_failed_step(swarm, project, **CRASH)
    swarm("stack", "deploy", "--atomic", "shop", code=1)
    assert states(swarm)[2] == (3, "failed")
    assert swarm.objects(lambda view: view.service_named("shop_web")).spec.task.container.image == pinned(2)


@pytest.mark.parametrize("other_change", ["in the deploy", "before it"])
def test_a_deploy_answers_for_a_failed_step_that_it_runs_again(swarm, project, schema, other_change):
    def files(version, cache, **web):
        migrate, web = service(version, restart="no"), service(version, depends_on=AWAITS, **web)
        write(project, {"migrate": migrate, "web": web, "cache": service(cache)})

    files(2, cache=1)
    swarm("stack", "deploy", "shop")
    schema.append(9)  # a cause outside the files
    files(3, cache=1, **CRASH)
    swarm("stack", "deploy", "shop", code=1)
    if other_change == "before it":
        swarm("service", "update", "--force", "shop_cache")
    else:
        files(3, cache=2, **CRASH)
    assert "shop_migrate" in swarm("stack", "deploy", "shop", code=1).stderr
    schema.append(2)
    swarm("stack", "deploy", "--atomic", "shop", code=1)
    assert 3 in schema
    assert swarm.objects(lambda view: view.service_named("shop_web")).spec.task.container.image == pinned(2)


def test_a_rollback_to_a_revision_skips_the_steps_that_it_had_skipped(swarm, project, schema):
    step = {"restart": "no"}
    for version in (1, 2):
        release(project, version, step)
        swarm("stack", "deploy", "shop")
    swarm("stack", "rollback", "--skip-step", "migrate", "shop")
    swarm("service", "update", "--force", "shop_web")
    release(project, 3, step, **CRASH)
    swarm("stack", "deploy", "--atomic", "shop", code=1)
    assert states(swarm)[-1][1] == "succeeded" and serving(swarm) == [pinned(1)]

    release(project, 3, step)
    swarm("stack", "deploy", "shop")
    assert "step shop_migrate is skipped" in swarm("stack", "rollback", "shop").stderr
    assert serving(swarm) == [pinned(1)]


def test_the_wait_for_a_command_on_new_data_ends_when_its_step_fails(swarm, project, schema):
    schema.append(2)
    release(project, 1, {}, deploy={"mode": "replicated-job"})
    swarm("stack", "deploy", "-d", "shop")
    with pytest.raises(NotConverged, match="shop_migrate"):
        ask(swarm, lambda client: starting._await_job(client, "shop_web"))


def test_a_command_does_not_wait_for_the_failed_step_that_its_deploy_mends(swarm, project, schema):
    schema.append(2)
    release(project, 1, {})
    swarm("stack", "deploy", "shop", code=1)
    release(project, 3, {}, **{"x-pyswarm": {"pre_deploy": "check"}})
    swarm("stack", "deploy", "--timeout", "20s", "shop")
    assert schema[-1] == 3
