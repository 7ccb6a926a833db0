"""A Compose project, from `migrate` or `compose up`, keeps its data when it is deployed as a stack."""

import asyncio
from dataclasses import replace

import pytest
import yaml

from compose.convert import convert_stack
from compose.deployment import request_of
from compose.load import load_project
from deployer.projects import anonymous_volumes
from deployer.projects import specs as local
from manager import query
from node_agent.volumes.store import LocalVolume, VolumeStore
from pyswarm.api.node_commands import PathStatus, ProbePaths
from pyswarm.client import Client
from pyswarm.diagnosis.backup_protection import describe_left_out, protection
from pyswarm.objects import Cluster, Service, Volume, volume_name
from pyswarm.objects.anonymous_volumes import ANONYMOUS, OWNER_SERVICE_LABEL, mounts_of
from pyswarm.rules.data.contents import place_of
from pyswarm.rules.tasks.states import fits_nowhere, live
from pyswarm.rules.tasks.states import running as is_running
from pyswarm.rules.volumes.kept_data import is_kept
from pyswarm.rules.volumes.project_volumes import project_volumes
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason
from pyswarm.status.wording import advice
from tests.unit.docker_engine import NODE1
from tests.unit.stack_releases import NODES, running, service, write


@pytest.fixture
def swarm(tmp_path, project):
    first = next(node for node in NODES if node.id == NODE1)
    nodes = (
        replace(first, id=node.id, description=replace(first.description, hostname=node.description.hostname))
        for node in NODES
    )
    with running(tmp_path / "run", Cluster(id="c" * 25), *nodes) as manager:
        yield manager


def as_project(swarm, directory, volumes, replicas=1):
    """Run the service `web` on the first node with the spec that `migrate` and `compose up` give it."""
    write(directory, {"web": service(volumes=volumes, scale=replicas)})
    loaded = load_project([str(directory / "compose.yml")], project_name="blog", environ={})
    specs = local.localized(convert_stack(loaded, "blog", one_machine=True), loaded, NODE1)
    spec = anonymous_volumes.with_names(specs.services[0], None, ["/of-image"])

    async def deploy():
        async with Client.local(swarm.run_dir / "pyswarm.sock") as client:
            await client.deploy(request_of(replace(specs, services=(spec,)), resolve_image="never"))

    asyncio.run(deploy())
    return spec, mounted(swarm, replicas)


def mounted(swarm, replicas=1):
    """Wait until the current spec runs, and return the node and the volume of each replica and path."""

    def question(view):
        web = view.by_name(Service, "blog_web")
        tasks = [t for t in view.tasks_of_service(web.id) if live(t)]
        if len(tasks) != replicas or not all(is_running(t) and t.spec == web.spec.task for t in tasks):
            return None
        return {(t.slot, m.target): (t.node_id, volume_name(t, m)) for t in tasks for m in mounts_of(t)}

    return swarm.wait_for(question)


@pytest.mark.parametrize(("form", "replicas"), [("-p blog", 1), ("-p blog", 2), ("-c compose.yml blog", 1)])
def test_each_replica_keeps_its_anonymous_volumes(swarm, project, form, replicas):
    _, before = as_project(swarm, project, ["/uploads"], replicas)
    assert len({name for _, name in before.values()}) == 2 * replicas
    assert "restore point" not in swarm("stack", "deploy", "-d", *form.split()).output
    assert mounted(swarm, replicas) == before
    assert swarm.objects(lambda view: {(v.node_id, v.spec.name) for v in view.volumes()}) == {
        *before.values()
    }
    swarm("stack", "rollback", "-d", "blog", "1")
    assert mounted(swarm, replicas) == before


def test_renewing_leaves_the_projects_volumes_listed(swarm, project):
    _, before = as_project(swarm, project, ["/uploads"])
    swarm("stack", "deploy", "-d", "-p", "blog", "--renew-anon-volumes")
    assert mounted(swarm)[1, "/uploads"][1] == ""
    assert swarm.objects(lambda view: view.by_name(Volume, before[1, "/uploads"][1])) is not None


@pytest.mark.parametrize(
    "bind",
    [
        "./data:/data",
        "./data:/data:ro",
        {
            "type": "bind",
            "source": "/srv/a",
            "target": "/a",
            "read_only": True,
            "bind": {"create_host_path": False},
        },
    ],
)
def test_it_stays_with_a_path_that_every_node_has(swarm, project, bind):
    status = PathStatus(is_directory=True, has_content=True, identity="")
    swarm.played.answers[ProbePaths.verb] = dict.fromkeys([f"{project}/data", "/srv/a"], status)
    as_project(swarm, project, [bind])
    for _ in range(2):
        swarm("stack", "deploy", "-d", "-p", "blog")
        spec = swarm.objects(lambda view: view.by_name(Service, "blog_web").spec)
        assert spec.task.placement.constraints == (f"node.id=={NODE1}",)


def test_a_service_without_data_may_leave_its_node(swarm, project):
    status = PathStatus(is_directory=False, has_content=True, identity="")
    swarm.played.answers[ProbePaths.verb] = {"/etc/localtime": status}
    as_project(swarm, project, ["/etc/localtime:/etc/localtime:ro"])
    swarm("stack", "deploy", "-d", "-p", "blog")
    assert swarm.objects(lambda view: view.by_name(Service, "blog_web").spec.task.placement.constraints) == ()


def test_a_recorded_volume_is_in_use_by_its_project_and_goes_with_it(swarm, project):
    spec, _ = as_project(swarm, project, ["/uploads"])
    for number, volume in enumerate(project_volumes(spec, 1)):
        swarm._call(lambda tx, n=number, v=volume: tx.put(Volume(id=str(n) * 25, spec=v.spec, node_id=NODE1)))
    assert swarm.objects(lambda view: [query.in_use(v, view) for v in view.volumes()]) == [True, True]
    assert (
        "`pyswarm volume restore VOLUME` brings it back"
        in swarm("compose", "-p", "blog", "down", "-v").stderr
    )
    assert swarm.objects(lambda view: list(map(is_kept, view.volumes()))) == [True, True]


def test_a_project_whose_volume_was_restored_elsewhere_is_told_how_to_follow(swarm, project):
    spec, _ = as_project(swarm, project, [])
    other = next(node.id for node in NODES if node.id != NODE1)
    (volume,) = project_volumes(spec, 1)
    swarm._call(lambda tx: tx.put(Volume(id="v" * 25, spec=volume.spec, node_id=other)))
    swarm("service", "update", "-d", "--force", "blog_web")
    why = swarm.wait_for(lambda view: next((t.status.reason for t in view.tasks() if fits_nowhere(t)), None))
    assert why.code == Code.WAITING_FOR_VOLUME_NODE
    assert "remove it with `pyswarm node rm NODE`" in advice(why)


def test_an_inherited_volume_is_no_longer_anonymous_on_its_node(tmp_path):
    store, labels = VolumeStore(tmp_path / "volumes"), {OWNER_SERVICE_LABEL: "blog_web"}
    store.create(LocalVolume(name="a-1", labels={ANONYMOUS: ""}))
    store.create(LocalVolume(name="a-1", labels=labels), change=True)
    assert store.get("a-1").labels == labels


def test_a_backup_lacks_written_anonymous_volumes_until_they_are_recorded_or_opted_out(swarm, project):
    def lacking(spec, volumes=()):
        contents = (replace(place_of(mount), has_content=True) for mount in spec.task.container.mounts)
        written = tuple(content for content in contents if content.target == "/uploads")
        entries = protection(
            Cluster(id="c"), None, volumes, [Service(id="s", spec=spec, contents=written)], 0
        )
        return describe_left_out(entries, ())

    spec, _ = as_project(swarm, project, ["/uploads", "/var/run/docker.sock:/s", "/:/host:ro"])
    (message,) = lacking(spec)
    assert message.startswith("volume blog_web:/uploads is not backed up")
    assert lacking(spec, project_volumes(spec, 1)) == []
    opted_out, _ = as_project(swarm, project, [yaml.safe_load(message.split("`")[-2])])
    assert lacking(opted_out) == []


def test_a_service_that_is_tied_to_a_lost_node_is_told_how_to_move():
    refusals = reason(Code.NODE_DOWN), reason(Code.CONSTRAINT_UNMET, constraint=f"node.id=={NODE1}")
    assert "remove it with `pyswarm node rm NODE`, copy the directories" in advice(*refusals)
