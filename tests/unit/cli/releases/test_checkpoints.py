"""A deploy that may migrate starts with a checkpoint, which expires."""

import asyncio
import re
from dataclasses import replace

import pytest

from manager.data.restore_points import checkpoints
from manager.data.restore_points.checkpoint_plan import CheckpointPlan, plan_checkpoint
from manager.data.restore_points.expiry import delete_expired, list_expired
from pyswarm.api import PlanRestoreRequest
from pyswarm.errors import Invalid, NoSpace, Outage
from pyswarm.objects import DatabaseFiles, Volume, VolumeMove, VolumeOwner
from pyswarm.rules.volumes.kept_data import lifetime
from pyswarm.specs import VolumeSpec
from tests.unit.restore_points import VERB, ask, intercept, mark_stored, run
from tests.unit.service_data import DATA, POSTGRES_16, postgres, report_content
from tests.unit.stack_releases import history, hooked, pinned, service, settled, specs, write

RISK = "migration-without-checkpoint"
WAY_BACK = "`pyswarm stack rollback --with-data shop`"


def write_shop(project, web, db=None, **top):
    services = {"db": db or postgres(16), "web": {**web, "volumes": ["uploads:/uploads"]}}
    write(project, services, name="shop", volumes={"data": {}, "uploads": {}}, **top)


@pytest.fixture
def shop(swarm, project):
    write_shop(project, service(1))
    run(swarm, "deploy")
    report_content(swarm, "shop_db", DATA, POSTGRES_16)
    mark_stored(swarm)
    swarm.played.answers[VERB] = {}
    return swarm


def copied(swarm) -> list[list[str]]:
    asked = (arguments for verb, arguments in swarm.played.asked if verb == VERB)
    return [list(arguments["copies"]) for arguments in asked if not arguments.get("dry_run")]


def points(swarm):
    return swarm.objects(lambda view: view.stack("shop").restore_points)


def kept(swarm) -> list[Volume]:
    return swarm.objects(lambda view: [volume for volume in view.volumes() if volume.is_checkpoint])


def test_a_checkpoint_says_that_it_lacks_the_latest_writes_of_redis(shop, project):
    shop.played.answers[VERB] = {"unsaved": ["Redis did not save"]}
    write_shop(project, hooked(1))
    output = run(shop, "deploy")
    assert WAY_BACK in output and "the checkpoint leaves out the latest writes: Redis did not save" in output


@pytest.mark.parametrize("web", [service(2), hooked(1)], ids=["image", "pre_deploy"])
def test_the_checkpoint_comes_before_anything_starts(shop, project, monkeypatch, web):
    seen = []

    async def look(_):
        seen.append({each.spec.name: each.spec for each in shop.parts.controller.state.view.services()})

    intercept(shop, monkeypatch, look)
    before = specs(shop)
    write_shop(project, web)
    assert "takes a checkpoint of shop_data, shop_uploads" in run(shop, "stack plan")
    assert WAY_BACK in run(shop, "deploy")
    assert seen == [before, before] and specs(shop) != before
    assert copied(shop) == [["shop_data"], ["shop_uploads"]]
    (point,) = points(shop)
    database, files = point.volumes
    assert (point.kind, point.revision) == ("checkpoint", 1) and database.at <= files.at
    assert {volume.spec.name for volume in kept(shop)} == {database.kept, files.kept}
    assert WAY_BACK in run(shop, "stack deploy-log shop")
    assert ".kept-" not in run(shop, "status shop") + run(shop, "volume ls")
    assert "checkpoint" not in run(shop, "deploy"), "an unchanged deploy takes none"


def test_other_deploys_do_not_wait(shop, project):
    write_shop(project, service(1, environment=["A=1"]))
    assert "checkpoint" not in run(shop, "deploy -d")
    assert history(shop)[-1].applied_at and not copied(shop)


def test_a_migration_gets_a_checkpoint_whatever_the_data_is(swarm, project):
    swarm.played.answers[VERB] = {}
    write_shop(project, hooked(1), service(1, volumes=["data:/data"]))
    assert "checkpoint" not in run(swarm, "deploy"), "a first deploy has no data"
    mark_stored(swarm)
    write_shop(project, hooked(2), service(1, volumes=["data:/data"]))
    assert f"took a checkpoint of shop_data, shop_uploads: {WAY_BACK}" in run(swarm, "deploy")


def test_a_global_services_volume_is_named_as_left_out(swarm, project):
    swarm.played.answers[VERB] = {}
    agent = service(1, volumes=["data:/data"], deploy={"mode": "global"})
    for version in (1, 2):
        write_shop(project, hooked(version), agent)
        output = run(swarm, "deploy")
        assert ("shop_data: its data is not on a single node" in output) == (version == 2)


def refuse(shop, monkeypatch, name, error, *, surveys=False):
    async def answer(arguments):
        if name in arguments:
            raise error

    intercept(shop, monkeypatch, answer, surveys=surveys)


def test_a_migration_beyond_the_limits_is_copied_anyway_without_a_destination(shop, project, monkeypatch):
    async def refuse_limited(arguments):
        if "is_last_resort" not in arguments:
            raise NoSpace("it would take too long")

    intercept(shop, monkeypatch, refuse_limited)
    write_shop(project, hooked(2))
    assert "took a checkpoint of shop_data, shop_uploads" in run(shop, "deploy")


def test_a_migration_without_room_is_refused_before_anything_changes(shop, project, monkeypatch):
    refuse(shop, monkeypatch, "uploads", NoSpace("the disk is full"), surveys=True)
    write_shop(project, hooked(2))
    assert f"a deploy needs `--accept {RISK}`" in run(shop, "stack plan")
    refusal = run(shop, "deploy", 4)
    assert refusal.count("no checkpoint can save shop_uploads: the disk is full") == 1
    assert len(history(shop)) == 1 and not copied(shop)
    run(shop, f"deploy --accept {RISK}")
    assert history(shop)[-1].accepted_risks == (RISK,)


def test_a_checkpoint_that_fails_ends_the_release_before_its_migration(shop, project, monkeypatch):
    refuse(shop, monkeypatch, "uploads", Invalid("it would freeze too long"))
    before = specs(shop)
    write_shop(project, hooked(2))
    output = run(shop, "deploy --yes", 1)
    assert "no checkpoint could save shop_uploads: it would freeze too long" in output
    assert f"--accept {RISK}" in output and "damaged" not in output
    assert specs(shop) == before and not points(shop) and not kept(shop)
    assert "the checkpoint leaves out shop_uploads" in run(shop, f"deploy --accept {RISK}")
    assert [entry.name for entry in points(shop)[0].volumes] == ["shop_data"]


def test_a_volume_that_has_opted_out_refuses_no_migration(shop, project, monkeypatch):
    services = {"db": postgres(16), "web": {**service(1), "volumes": ["uploads:/uploads"]}}
    volumes = {"data": {}, "uploads": {"x-pyswarm": {"backup": False}}}
    write(project, services, name="shop", volumes=volumes)
    run(shop, "deploy")
    refuse(shop, monkeypatch, "uploads", NoSpace("too large"))
    write(project, {**services, "web": {**services["web"], **hooked(2)}}, name="shop", volumes=volumes)
    assert "the checkpoint leaves out shop_uploads: too large" in run(shop, "deploy")


@pytest.mark.parametrize("web", [service(2), hooked(1)], ids=["image", "pre_deploy"])
def test_a_copy_is_repeated_after_its_agent_has_restarted(shop, project, monkeypatch, web):
    outages = [Outage("the connection was lost")] * 2

    async def interrupt(_):
        if outages:
            raise outages.pop()

    intercept(shop, monkeypatch, interrupt)
    monkeypatch.setattr(checkpoints, "RETRY_DELAYS", (0.0, 0.0))
    write_shop(project, web)
    assert "took a checkpoint of shop_data, shop_uploads" in run(shop, "deploy")
    assert len(kept(shop)) == 2


def test_a_migration_waits_for_data_that_moves(shop, project):
    data = shop.objects(lambda view: view.by_name(Volume, "shop_data"))
    shop.note(data, move=VolumeMove(to=data.node_id, group=data.id, since=1.0))
    write_shop(project, hooked(2))
    assert "starts with a checkpoint" in run(shop, "deploy -d") and not copied(shop)
    shop.note(data, move=None)
    settled(shop, (1, "succeeded"), (2, "succeeded"))
    assert len(points(shop)[0].volumes) == 2


def test_sqlite_counts_as_a_database(swarm, project):
    write(project, {"web": service(1, volumes=["data:/data"])}, name="shop", volumes={"data": {}})
    run(swarm, "deploy")
    report_content(swarm, "shop_web", "/data", DatabaseFiles(engine="sqlite"))
    mark_stored(swarm)
    swarm.played.answers[VERB] = {}
    write(project, {"web": service(2, volumes=["data:/data"])}, name="shop", volumes={"data": {}})
    assert "took a checkpoint of shop_data" in run(swarm, "deploy")


def test_a_failed_migration_names_the_way_back(shop, project):
    write_shop(project, hooked(2, "CRASH"))
    assert f"If it has damaged data, {WAY_BACK}" in run(shop, "deploy", 1)
    assert WAY_BACK in run(shop, "status shop")


def test_the_plan_says_that_the_database_does_not_fit(shop, project):
    shop.played.answers[VERB] = NoSpace("the disk is too small")
    write_shop(project, service(2))
    refusal = "warning: this deploy gets no checkpoint, because it cannot save shop_data: the disk is too"
    assert refusal in run(shop, "stack plan")
    assert refusal in run(shop, "deploy")
    assert copied(shop) == [["shop_data"]] and not points(shop) and not kept(shop)
    assert specs(shop)["shop_web"].task.container.image == pinned(2)


def test_the_plan_says_that_a_directory_on_shared_storage_gets_none(swarm, project):
    write_shop(project, service(1), postgres(16, f"/srv/db:{DATA}"))
    run(swarm, "deploy")
    report_content(swarm, "shop_db", DATA, POSTGRES_16)
    write_shop(project, service(2), postgres(16, f"/srv/db:{DATA}"))
    assert run(swarm, "stack plan").count("/srv/db: no task has found it on a node's own disk") == 1
    write_shop(project, hooked(2), postgres(16, f"/srv/db:{DATA}"))
    assert RISK in run(swarm, "deploy", 4)


def find_in_directory(swarm, *, has_content):
    status = {"is_directory": True, "has_content": has_content, "identity": "1"}
    size = {"size": 1, "is_whole": True}
    swarm.played.answers |= {VERB: {}, "path.attach": {}, "path.measure": size}
    swarm.played.answers["path.probe"] = {"/srv/db": status}


def test_a_first_deploy_saves_the_files_that_a_nodes_directory_already_has(swarm, project):
    find_in_directory(swarm, has_content=True)
    write_shop(project, hooked(1), postgres(16, f"/srv/db:{DATA}"))
    assert "any files in /srv/db" in run(swarm, "stack plan")
    assert "took a checkpoint of /srv/db:" in run(swarm, "deploy")
    [point] = points(swarm)
    request = PlanRestoreRequest(stack="shop", point=point.id)
    assert ask(swarm, lambda client: client.plan_restore(request)).code.is_migrated, "it would migrate again"


def test_an_empty_directory_that_no_task_has_used_refuses_no_migration(swarm, project):
    find_in_directory(swarm, has_content=False)
    report = service(1, volumes=["/srv/db:/reports"], deploy={"replicas": 0})
    for version in (1, 2):
        write_shop(project, hooked(version), report)
        assert "leaves out" not in run(swarm, "deploy")


def test_the_plan_says_which_files_do_not_fit(shop, project, monkeypatch):
    async def refuse_files(arguments):
        if "uploads" in arguments:
            raise NoSpace("too large")

    intercept(shop, monkeypatch, refuse_files, surveys=True)
    write_shop(project, service(2))
    assert "checkpoint of shop_data; the checkpoint leaves out shop_uploads: too large" in run(
        shop, "stack plan"
    )


def test_an_object_store_counts_as_files(swarm, project):
    write_shop(project, service(1))
    run(swarm, "deploy")
    report_content(swarm, "shop_db", DATA, POSTGRES_16)
    report_content(swarm, "shop_web", "/uploads", DatabaseFiles(engine="minio"))
    mark_stored(swarm)
    swarm.played.answers[VERB] = {}
    write_shop(project, hooked(1))
    run(swarm, "deploy")
    assert copied(swarm) == [["shop_data"], ["shop_uploads"]]


@pytest.mark.parametrize("external", ["uploads", "data"])
def test_an_external_volume_is_not_copied(swarm, project, external):
    def deploy(web) -> str:
        services = {"db": postgres(16), "web": {**web, "volumes": ["uploads:/uploads"]}}
        write(
            project, services, name="shop", volumes={"data": {}, "uploads": {}, external: {"external": True}}
        )
        return run(swarm, "deploy")

    run(swarm, f"volume create {external}")
    deploy(service(1))
    report_content(swarm, "shop_db", DATA, POSTGRES_16)
    mark_stored(swarm)
    swarm.played.answers[VERB] = {}
    assert f"the checkpoint leaves out {external}: it is external" in deploy(hooked(2))
    assert len(points(swarm)) == len(kept(swarm)) == 1


def test_the_data_that_a_removed_stack_has_left_gets_one(shop, project):
    run(shop, "stack rm shop")
    write_shop(project, hooked(2))
    output = run(shop, "deploy")
    at = re.search(
        r"checkpoint of shop_data, shop_uploads: `pyswarm stack restore shop --at '(.*?)'`", output
    )
    plan = shop("stack", "restore", "shop", "--dry-run", "--at", at[1])
    assert plan.stdout.count("loses the writes after") == 2 and "from a checkpoint" in plan.stdout


def test_a_copy_has_the_time_of_its_freeze(shop, project, monkeypatch):
    frozen_at = []

    async def note_time(_):
        frozen_at.append(shop.parts.clock.now())
        shop.played.answers[VERB] = {"at": frozen_at[-1]}

    intercept(shop, monkeypatch, note_time)
    write_shop(project, hooked(2))
    run(shop, "deploy")
    database, files = points(shop)[0].volumes
    assert [database.at, files.at] == frozen_at
    assert "that copy lacks the files that were deleted between" in run(
        shop, "stack rollback --with-data shop --dry-run"
    )


def test_files_that_fail_are_left_out(shop, project, monkeypatch):
    async def refuse_files(arguments):
        if "uploads" in arguments:
            raise Invalid("too many files")

    intercept(shop, monkeypatch, refuse_files)
    write_shop(project, service(2))
    assert "the checkpoint leaves out shop_uploads: too many files" in run(shop, "deploy")
    (point,) = points(shop)
    assert [omission.name for omission in point.omitted] == ["shop_uploads"] and len(kept(shop)) == 1


def test_an_anonymous_volume_is_left_out_under_the_name_that_users_know():
    owner = VolumeOwner(service="shop_web", replica="1", path="/html")
    plan = CheckpointPlan(files=[[Volume(id="v", spec=VolumeSpec(name="dc1337"), owner=owner)]])
    assert plan.without({"dc1337": "too large"}).summarize(is_accepted=False).left_out == (
        "shop_web:/html: too large",
    )


def test_an_anonymous_volume_on_a_lost_node_is_left_out_under_that_name_too(shop):
    def plan_without_its_node(view):
        uploads = view.by_name(Volume, "shop_uploads")
        lost = replace(
            uploads, node_id="lost", owner=VolumeOwner(service="shop_web", replica="1", path="/html")
        )
        return plan_checkpoint(
            view.with_only(lost if obj == uploads else obj for obj in view.objects()), "shop"
        )

    checkpoint = shop.objects(plan_without_its_node).summarize(is_accepted=False)
    assert checkpoint.left_out == ("shop_web:/html: no reachable node has its data",)
    assert checkpoint.volumes == ("shop_data",)


def test_a_silent_node_does_not_hold_the_deploy_up(shop, project, monkeypatch):
    intercept(shop, monkeypatch, lambda _: asyncio.Event().wait())
    monkeypatch.setattr(checkpoints, "DATABASES", replace(checkpoints.DATABASES, seconds=0.1))
    write_shop(project, service(2))
    assert "the time limit of 0.1 s ran out" in run(shop, "deploy")
    assert not kept(shop)


def test_a_deploy_can_be_cancelled_at_its_checkpoint(shop, project, monkeypatch):
    intercept(shop, monkeypatch, lambda _: asyncio.Event().wait())
    before = specs(shop)
    write_shop(project, hooked(2))
    assert "starts with a checkpoint" in run(shop, "deploy -d")
    reserved = shop.wait_for(lambda view: [v for v in view.volumes() if v.is_checkpoint] or None)
    assert not shop.objects(lambda view: list_expired(view, reserved[0].expires_at)), "a copy may take long"
    assert "is taking its checkpoint" in run(shop, "service update -d --env-add A=1 shop_web", 1)
    run(shop, "stack cancel shop")
    settled(shop, (1, "succeeded"), (2, "failed"))
    assert specs(shop) == before and not points(shop)
    assert shop.objects(lambda view: list_expired(view, reserved[0].expires_at)) == reserved


def test_retries_of_a_failed_migration_do_not_displace_the_first_checkpoint(shop, project):
    write_shop(project, hooked(2, "CRASH"))
    for _ in range(4):
        run(shop, "deploy", 1)
    shop._call(delete_expired)
    times = {volume.kept_at for volume in kept(shop)}
    assert [point.cause[-1] for point in points(shop) if point.at in times] == ["2", "4", "5"]
    removals = shop.objects(lambda view: [each for node in view.nodes() for each in node.removed_volumes])
    assert [removal.is_for_good for removal in removals] == [True, True]


def test_a_checkpoint_expires_and_holds_up_no_drain(shop, project):
    write_shop(project, service(2))
    run(shop, "deploy")
    at = kept(shop)[0].expires_at
    assert at == pytest.approx(points(shop)[0].at + lifetime("checkpoint"), abs=60)
    assert [len(shop.objects(lambda view, t=t: list_expired(view, t))) for t in (at - 1, at)] == [0, 2]
    output = run(shop, f"node update --availability drain --yes {kept(shop)[0].node_id}")
    assert ".kept-" not in output


def test_a_checkpoint_goes_with_its_node(shop, project):
    write_shop(project, service(2))
    run(shop, "deploy")
    for volume in kept(shop):
        shop.note(volume, node_id="removed")
    shop._call(delete_expired)
    assert not kept(shop)


def test_a_bind_is_named_by_its_path(swarm, project):
    for stack in ("shop", "blog"):
        labels = f"--label com.docker.stack.namespace={stack} --label pyswarm.bind.path=./db"
        run(swarm, f"volume create {labels} {stack}_bind-db")
    write(project, {"web": service()}, name="shop")
    swarm.played.answers["volume.copies"] = []
    for path in ("./db", "./db/"):
        assert run(swarm, f"volume inspect --format {{{{.Name}}}} {path}") == "shop_bind-db"
    assert run(swarm, "volume inspect -p blog --format {{.Name}} ./db") == "blog_bind-db"
    assert "use one of the names blog_bind-db, shop_bind-db" in run(swarm, "volume rm ./db", 1)
    assert "no such bind" in run(swarm, "volume backups ./other", 6)
    assert "bind-db" in run(swarm, "volume backups db", 6)
