"""A deploy changes no service that another stack or project owns, although their full names can be the same."""

import asyncio
from dataclasses import replace

import pytest

from compose.convert import convert_stack
from compose.deployment import request_of
from compose.load import load_project
from deployer.projects.specs import localized
from manager.services.desired import new_service
from pyswarm.client import Client
from pyswarm.errors import Invalid
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Cluster
from pyswarm.specs import PROJECT_LABEL, ContainerSpec, ServiceSpec, TaskSpec
from tests.unit.docker_engine import NODE1
from tests.unit.stack_releases import NODES, pinned, running, service, settled, write


@pytest.fixture
def swarm(tmp_path):
    with running(tmp_path / "run", Cluster(id="c" * 25), *NODES) as manager:
        yield manager


def request(directory, name, *services, project=False):
    write(directory, {key: service() for key in services})
    loaded = load_project([directory / "compose.yml"], project_name=name, environ={})
    specs = convert_stack(loaded, name, one_machine=project)
    return request_of(localized(specs, loaded, NODE1) if project else specs, resolve_image="never")


def deploy(swarm, wanted):
    async def submit():
        async with Client.local(swarm.run_dir / "pyswarm.sock") as client:
            await client.deploy(wanted)

    asyncio.run(submit())


def shared(swarm):
    return swarm.objects(lambda view: view.service_named("shop_test_db"))


@pytest.mark.parametrize("first_is_project", [False, True])
@pytest.mark.parametrize("second_is_project", [False, True])
def test_another_owners_service_is_refused(swarm, tmp_path, first_is_project, second_is_project):
    deploy(swarm, request(tmp_path, "shop", "test_db", project=first_is_project))
    before = shared(swarm).spec
    second = request(tmp_path, "shop_test", "db", "web", project=second_is_project)
    for dry_run in (True, False):
        with pytest.raises(
            Invalid, match="service shop_test_db belongs to the stack or project shop: rename"
        ):
            deploy(swarm, replace(second, dry_run=dry_run))
    assert shared(swarm).spec == before
    assert swarm.objects(lambda view: view.service_named("shop_test_web")) is None


def test_a_rollback_does_not_take_a_name_back(swarm, tmp_path):
    deploy(swarm, request(tmp_path, "shop", "test_db", "web"))
    settled(swarm, (1, "succeeded"))
    deploy(swarm, replace(request(tmp_path, "shop", "web"), prune=True))
    deploy(swarm, request(tmp_path, "shop_test", "db"))
    result = swarm("stack", "rollback", "-d", "shop", "1", code=1)
    assert "belongs to the stack or project shop_test" in result.output
    assert stack_of(shared(swarm)) == "shop_test"


def test_a_service_without_an_owner_is_taken_over(swarm, tmp_path):
    swarm("service", "create", "-d", "--name", "shop_test_db", pinned(1))
    deploy(swarm, request(tmp_path, "shop", "test_db"))
    assert stack_of(shared(swarm)) == "shop"


def test_a_container_of_docker_compose_belongs_to_its_project(swarm, tmp_path):
    container = ContainerSpec(image="app", labels={PROJECT_LABEL: "blog"})
    spec = ServiceSpec(name="shop_test_db", standalone="keep", task=TaskSpec(container=container))
    swarm._call(lambda tx: new_service(tx, spec))
    with pytest.raises(Invalid, match="belongs to the stack or project blog"):
        deploy(swarm, request(tmp_path, "shop", "test_db"))
