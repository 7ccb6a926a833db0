"""The kind of workload that each way of creating one gives."""

import pytest

from deployer import defaults
from deployer.loading import load
from deployer.projects import specs as local
from engine_api.containers.host_config import service_spec
from manager.tasks.records import blank_task
from pyswarm.identity.one_off import one_off
from pyswarm.identity.workloads import COMPOSE, ONE_OFF, RUN, STACK, SWARM, workload_of
from pyswarm.objects import Service
from pyswarm.objects.abridged import abridged
from tests.golden.stage import Stage


def stack_service(file, **form):
    return defaults.applied(load(file, **form), ()).services[0]


def compose_container(file):
    stack = load(file, project_name="app")
    return local.localized(stack.specs, stack.project, "n1", {}).services[0]


def docker_container(**host):
    return service_spec("web", {"Image": "app", "HostConfig": host}, "n1", {})


def assert_kind(service, kind):
    task = blank_task(Stage().view, service, slot=1, node_id="")
    assert {
        workload_of(subject) for subject in (service.spec, abridged(service).spec, task, abridged(task))
    } == {kind}


BUILDERS = {
    "stack deploy -c FILE STACK": (SWARM, lambda file: stack_service(file, stack_name="app")),
    "stack deploy FILE": (STACK, lambda file: stack_service(file, project_name="app")),
    "compose up": (COMPOSE, compose_container),
    "compose run": (
        COMPOSE,
        lambda file: local.one_off(compose_container(file), "app", local.OneOff(name="once", labels={})),
    ),
    "run": (RUN, lambda _: docker_container()),
    "run --rm": (RUN, lambda _: docker_container(AutoRemove=True)),
    "run with Compose's labels": (
        RUN,
        lambda _: service_spec(
            "web", {"Image": "app", "Labels": {"com.docker.compose.project": "app"}}, "n1", {}
        ),
    ),
    "stack run": (ONE_OFF, lambda file: one_off(stack_service(file, project_name="app"), "x", ())),
    "stack run in a Swarm stack": (
        ONE_OFF,
        lambda file: one_off(stack_service(file, stack_name="app"), "x", ()),
    ),
}


@pytest.mark.parametrize("command", BUILDERS)
def test_a_spec_and_its_tasks_have_the_kind_of_their_command(command, tmp_path):
    kind, build = BUILDERS[command]
    (file := tmp_path / "compose.yml").write_text("services: {web: {image: app}}")
    assert_kind(Service(id="s", spec=build(file)), kind)


def test_service_create_makes_a_swarm_service(swarm):
    swarm("service", "create", "-d", "--name", "web", "app")
    (service,) = swarm.objects(lambda view: list(view.services()))
    assert_kind(service, SWARM)
