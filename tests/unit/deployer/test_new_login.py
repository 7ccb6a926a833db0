"""A deploy with a new registry login is judged only by the pulls that use that login."""

import base64
import json

import pytest

from node_agent.task.lifecycle import pull_error
from pyswarm.errors import Invalid
from pyswarm.objects import TaskState, TaskStatus
from pyswarm.rules.tasks.states import wanted
from pyswarm.status.reasons import with_error
from tests.unit import stack_releases
from tests.unit.stack_releases import service, write

PRIVATE = "registry.test/private:1"
DENIED = f"cannot pull image {PRIVATE}: requested access to the resource is denied"
DEPLOY = ("stack", "deploy", "--resolve-image", "never", "--timeout", "20s", "shop")


@pytest.fixture(autouse=True)
def private_registry(monkeypatch, tmp_path):
    def next_status(task, now, usual=stack_releases._next_status):
        pulls = wanted(task) and task.status.state == TaskState.ASSIGNED
        if not pulls or task.spec.container.image != PRIVATE or task.spec.registry_auth:
            return usual(task, now)
        if task.backoff:
            return None  # the next attempt without a login is still under way
        rejected = TaskStatus(state=TaskState.REJECTED, timestamp=now)
        return with_error(rejected, pull_error(Invalid(DENIED), PRIVATE), now)

    monkeypatch.setattr(stack_releases, "_next_status", next_status)
    login = {"auth": base64.b64encode(b"user:password").decode()}
    (tmp_path / "config.json").write_text(json.dumps({"auths": {"registry.test": login}}))
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))


@pytest.mark.parametrize(("is_update", "replicas"), [(False, 2), (True, 1), (True, 2)])
@pytest.mark.parametrize("restart", [{"delay": "1ms"}, {"delay": "5m"}, {"condition": "none"}])
def test_following_the_advice_succeeds(swarm, project, is_update, replicas, restart):
    deploy = {**stack_releases.QUICK, "restart_policy": restart, "replicas": replicas}
    if is_update:
        write(project, {"web": service(deploy=deploy)})
        swarm(*DEPLOY)
    write(project, {"web": service(image=PRIVATE, deploy=deploy)})
    assert "--with-registry-auth" in swarm(*DEPLOY, code=1).stderr
    assert "denied" not in swarm(*DEPLOY, "--with-registry-auth").output
    images = swarm.objects(lambda view: [task.spec.container.image for task in view.tasks() if wanted(task)])
    assert images == [PRIVATE] * replicas
