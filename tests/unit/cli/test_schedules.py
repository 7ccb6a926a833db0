"""The commands that show, pause and resume a scheduled job."""

import json

from cli.commands.top import Watch, format_sample
from tests.unit.stack_releases import NODES, service, write

YEARLY = {"x-pyswarm": {"schedule": "0 3 1 7 *"}}


def deploy(swarm, project, version, replicas=1):
    write(project, {"dump": {**service(version), **YEARLY, "deploy": {"replicas": replicas}}})
    return swarm("stack", "deploy", "shop").output


def test_a_pause_is_shown_and_survives_releases(swarm, project):
    deploy(swarm, project, 1)
    swarm("service", "pause", "shop_dump")
    assert "stays paused" in deploy(swarm, project, 2)
    swarm("stack", "rollback", "shop")
    for command in ("status", "status shop", "why shop_dump", "service inspect --pretty shop_dump"):
        shown = swarm(*command.split(), code=None).stdout
        assert "0 3 1 7 *" in shown and "paused" in shown
    assert "-07-01 03:00 UTC" in swarm("service", "resume", "shop_dump").stdout
    (inspected,) = json.loads(swarm("service", "inspect", "shop_dump").stdout)
    assert inspected["JobStatus"]["NextExecution"].endswith("-07-01T03:00:00Z")
    (job,) = json.loads(swarm("status", "shop", "--format", "json").stdout)["services"]
    assert (job["state"], job["schedule"]["last_outcome"]) == ("scheduled", "none")


def test_a_deploy_warns_about_a_job_without_replicas(swarm, project):
    assert "0 replicas" in deploy(swarm, project, 1, replicas=0)
    assert "0 replicas" in swarm("why", "shop_dump", code=1).stdout


def test_a_release_that_removes_a_paused_job_warns(swarm, project):
    deploy(swarm, project, 1)
    swarm("service", "pause", "shop_dump")
    write(project, {"export": {**service(1, deploy={}), **YEARLY}})
    assert "shop_dump is removed, and its pause" in swarm("stack", "deploy", "--prune", "shop").output
    swarm("service", "pause", "shop_export")
    assert "shop_export is removed, and its pause" in swarm("stack", "rollback", "shop").output


def test_top_shows_the_state_of_a_scheduled_job(swarm, project):
    deploy(swarm, project, 1)
    services = swarm.objects(lambda view: list(view.services()))
    assert format_sample(Watch().sample(NODES, services, [], []), 50).splitlines()[-1].split()[:2] == [
        "shop_dump",
        "scheduled",
    ]
