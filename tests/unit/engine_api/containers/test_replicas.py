"""The replicas of a Compose-style stack, as tools on the Docker socket address them."""

import asyncio
import re
from dataclasses import replace

from manager.services.reconciler import ServiceOrchestrator
from node_agent.interfaces import Paths
from node_agent.network.container_files import ContainerFiles
from pyswarm.api.node_commands import StopLike
from pyswarm.docker.labels import ANONYMOUS, CONTAINER_NAME_LABEL
from pyswarm.errors import Unavailable
from pyswarm.identity.workloads import DEFAULTS_LABEL
from pyswarm.objects import Meta, Task, TaskState, TaskStatus
from pyswarm.specs import STACK_LABEL, Mount, Placement, with_container
from tests.unit.rest_client import rest_over
from tests.unit.rounds import Rounds, node, service, tasks_of


def stack_service(name, container_name="", compose=True):
    labels = {STACK_LABEL: name.partition("_")[0]}
    labels |= {DEFAULTS_LABEL: "compose"} if compose else {}
    labels |= {CONTAINER_NAME_LABEL: container_name} if container_name else {}
    plain = service(name)
    return replace(plain, id=f"s-{name}", spec=replace(plain.spec, labels=labels))


def run(owner, id, state=TaskState.RUNNING, *, slot=1, at=1.0):
    desired = max(TaskState.RUNNING, min(state, TaskState.SHUTDOWN))
    (task,) = tasks_of(owner, 1, first=slot, node_id="n1", ids=[id], desired=desired)
    status = TaskStatus(state=state, container_id=id, started_at=at if state >= TaskState.RUNNING else 0.0)
    return replace(task, meta=Meta(created_at=at), status=status, service_labels=owner.spec.labels)


async def test_compose_names_address_the_current_container(tmp_path):
    db, web, swarm = (
        stack_service("shop_db", "db"),
        stack_service("shop_web"),
        stack_service("old_web", compose=False),
    )
    tasks = (
        run(db, "crashed", TaskState.FAILED),
        run(db, "current", at=2.0),
        run(db, "prepared", TaskState.READY, at=3.0),
        run(web, "db0by0chance0"),
        run(web, "second", slot=2),
        run(swarm, "swarm"),
    )
    async with rest_over(tmp_path, node("n1"), db, web, swarm, *tasks) as rest:
        rest.manager.played.answers["image.inspect"] = {}
        for name, id in {"db": "current", "shop-db-1": "current", "shop-web-2": "second"}.items():
            assert (await rest("GET", f"/containers/{name}/json"))["Id"] == id
            listed = await rest("GET", "/containers/json", name=[f"^/{name}$"])
            assert [each["Id"] for each in listed] == [id]
        assert (await rest("GET", "/containers/db0/json"))["Id"] == "db0by0chance0"
        for name in ("shop-web-3", "old-web-1"):
            await rest("GET", f"/containers/{name}/json", status=404)


async def test_a_compose_name_yields_to_other_names_and_is_never_guessed(tmp_path):
    one, other, web = (
        stack_service("a_db", "db"),
        stack_service("b_db", "db"),
        stack_service("a_web", "a_db.1"),
    )
    objects = (node("n1"), one, other, web, run(one, "t1"), run(other, "t2"), run(web, "t3"))
    async with rest_over(tmp_path, *objects) as rest:
        rest.manager.played.answers["image.inspect"] = {}
        assert (await rest("GET", "/containers/a_db.1/json"))["Id"] == "t1"
        refused = await rest("GET", "/containers/db/json", status=409)
        assert "a_db.1.t1, b_db.1.t2" in refused["message"]


async def test_the_volume_filter_finds_the_user_of_a_kept_anonymous_volume(tmp_path):
    db = stack_service("shop_db")
    tasks = replace(run(db, "first"), inherited_volumes={"/data": "rows"}), run(db, "second", slot=2)
    async with rest_over(tmp_path, node("n1"), db, *tasks) as rest:
        rest.manager.played.answers["image.inspect"] = {}
        assert [each["Id"] for each in await rest("GET", "/containers/json", volume=["rows"])] == ["first"]


async def test_a_container_finds_the_id_that_the_socket_shows_in_its_mounts(tmp_path):
    proxy = stack_service("shop_proxy")
    proxy = replace(proxy, spec=with_container(proxy.spec, network_mode="host"))
    rounds = Rounds(ServiceOrchestrator())
    rounds.put(node("n1"), proxy)
    rounds.advance(1)
    task, earlier = run(proxy, rounds.tasks(proxy)[0].id), run(proxy, "z" * 25, slot=2)
    task = replace(task, spec=proxy.spec.task)
    paths = Paths(state=tmp_path / "state", run=tmp_path / "run")
    files = ContainerFiles(paths, tmp_path / "resolv.conf")
    sources = " ".join(mount.source for mount in files.write(task, None, ""))
    (own,) = re.findall("/docker/containers/([0-9a-f]{64})/hostname", sources)
    files.remove(task.id)
    assert not list(paths.task_run(task.id).iterdir())

    async with rest_over(tmp_path, node("n1"), proxy, task, earlier) as rest:
        rest.manager.played.answers["image.inspect"] = {}
        assert {each["Id"] for each in await rest("GET", "/containers/json")} == {own, earlier.id}
        assert (await rest("GET", f"/tasks/{task.id}"))["Status"]["ContainerStatus"]["ContainerID"] == own
        for reference in (own, own[:40], task.id, task.id[:12]):
            assert (await rest("GET", f"/containers/{reference}/json"))["Id"] == own
            assert [each["Id"] for each in await rest("GET", "/containers/json", id=[reference])] == [own]
        await rest("GET", f"/containers/{task.id.ljust(64, '0')}/json", status=404)


async def test_a_replica_stays_stopped_between_stop_and_start(tmp_path):
    db = stack_service("shop_db", "db")
    first = run(db, "first")
    async with rest_over(tmp_path, node("n1"), db, first) as rest:
        manager = rest.manager

        async def as_agent(request, is_assigned, ref="db", **status):
            """Send a request, and report a status for the task that it waits for."""
            pending = asyncio.create_task(rest("POST", f"/containers/{ref}/{request}", status=204))
            task = await asyncio.to_thread(
                manager.wait_for, lambda view: next(filter(is_assigned, view.tasks()), None)
            )
            assert not pending.done()
            manager.report(task, replace(task.status, container_id=task.id, **status))
            await pending
            return task

        manager.played.answers[StopLike.verb] = Unavailable("the node is down")
        await rest("POST", "/containers/db/stop", status=503)
        assert not manager.objects(lambda view: view.get(Task, "first")).held

        manager.played.answers |= {StopLike.verb: {}, "image.inspect": {}}
        held = await as_agent("stop", lambda task: task.held, state=TaskState.SHUTDOWN, exit_code=0)
        assert held.desired_state == TaskState.SHUTDOWN
        await rest("POST", "/containers/db/stop", status=304)
        assert await rest("GET", "/containers/json") == []

        second = await as_agent("start", lambda task: not task.held, state=TaskState.RUNNING, started_at=2.0)
        assert (await rest("GET", "/containers/db/json"))["Name"] == f"/{second.name}"

        # A script has saved the first container's id.
        assert (await rest("GET", "/containers/first/json"))["Name"] == f"/{second.name}"
        await rest("POST", "/containers/first/exec", {"Cmd": ["true"]}, status=201)
        await rest("POST", "/containers/first/start", status=304)
        await rest("DELETE", "/containers/first?force=1", status=409)
        await as_agent(
            "stop", lambda task: task.held and task.id == second.id, "first", state=TaskState.SHUTDOWN
        )
        assert await rest("GET", "/containers/json") == []


async def test_start_refuses_a_replica_that_ended_by_itself(tmp_path):
    db = stack_service("shop_db", "db")
    async with rest_over(tmp_path, node("n1"), db, run(db, "first", TaskState.FAILED)) as rest:
        refused = await rest("POST", "/containers/db/start", status=409)
        assert "starts its containers automatically" in refused["message"]


async def test_a_name_never_leads_into_another_stack_while_its_service_has_no_replica(tmp_path):
    db = stack_service("blog_db", "database")
    expected = {"blog-db-1": 404, "blog_db.1": 404, "database": 409, "blog-db-2": 200}
    takers = [stack_service(f"shop_s{number}", name) for number, name in enumerate(expected)]
    tasks = [run(db, "real", slot=2), *(run(taker, taker.id) for taker in takers)]
    idle, idle_taker = stack_service("blog_idle", "cache"), stack_service("shop_cache", "cache")
    objects = node("n1"), db, idle, idle_taker, run(idle_taker, "taker"), *takers, *tasks
    async with rest_over(tmp_path, *objects) as rest:
        rest.manager.played.answers["image.inspect"] = {}
        for name, status in (expected | {"cache": 409}).items():
            await rest("GET", f"/containers/{name}/json", status=status)
        for name, ids in {"blog-db": ["real"], "^/cache$": []}.items():
            assert [row["Id"] for row in await rest("GET", "/containers/json", name=[name])] == ids


async def test_labels_of_an_image_or_container_do_not_move_it_to_another_stack(tmp_path):
    web = stack_service("shop_web", compose=False)
    task = replace(run(web, "t1"), spec=with_container(web.spec, labels={STACK_LABEL: "blog"}).task)
    async with rest_over(tmp_path, node("n1"), web, task) as rest:
        labels = {"com.docker.compose.project": "blog", "vendor": "us"}
        rest.manager.played.answers["image.inspect"] = {"Id": "sha256:1", "Config": {"Labels": labels}}
        (listed,) = await rest("GET", "/containers/json")
        for shown in listed["Labels"], (await rest("GET", "/containers/t1/json"))["Config"]["Labels"]:
            assert shown["vendor"] == "us"
            assert "blog" not in shown.values()


async def test_anonymous_volumes_are_shared_by_name_and_only_on_their_node(tmp_path):
    db, far = stack_service("shop_db"), service("far")
    spec = with_container(
        far.spec, mounts=(Mount(source="cache", target="/c", volume_labels={ANONYMOUS: ""}),)
    )
    far = replace(
        far, spec=replace(spec, task=replace(spec.task, placement=Placement(constraints=("node.id==n9",))))
    )
    task = replace(run(db, "first"), inherited_volumes={"/data": "rows"})
    async with rest_over(tmp_path, node("n1"), db, far, task) as rest:
        rest.manager.played.answers["image.inspect"] = {"Config": {"Cmd": ["sh"]}}
        body = {"Image": "a", "HostConfig": {"VolumesFrom": ["first"]}}
        created = await rest("POST", "/containers/create", body, status=201)
        assert (await rest("GET", f"/containers/{created['Id']}/json"))["Mounts"][0]["Name"] == "rows"
        await rest("POST", "/containers/create", {**body, "HostConfig": {"Binds": ["cache:/c"]}}, status=409)
