"""Which volumes a refresh matches, what it refuses, and how it names the stack that loses its data."""

from dataclasses import replace

import pytest

from manager.control.streams import AgentStreams
from manager.releases.restores.refresh_plans import plan_refresh
from pyswarm.api.node_commands import SeedVolume
from pyswarm.errors import Invalid
from pyswarm.objects import DatabaseFiles, Volume
from pyswarm.remote import node_client
from tests.unit.cli_manager import ScriptedStreams, at_terminal
from tests.unit.previews import running_with_domains
from tests.unit.restore_points import ask, mark_stored, run
from tests.unit.service_data import DATA, POSTGRES_16, image, report_content
from tests.unit.stack_releases import service, write

POSTGRES_15 = replace(POSTGRES_16, version="15")
MYSQL = DatabaseFiles(engine="mysql", version="8.4")
IMAGES = {POSTGRES_15: "postgres:15", POSTGRES_16: "postgres:16", MYSQL: "mysql:8.4", None: ""}


@pytest.fixture
def swarm(tmp_path):
    with running_with_domains(tmp_path / "run") as swarm:
        yield swarm


def deploy(swarm, project, stack, *mounts, database=None, name="", volumes=None):
    web = service(volumes=list(mounts), **{"x-pyswarm": {"domains": [{"host": f"{stack}.test", "port": 80}]}})
    if name:
        web["image"] = image(name)
    declared = {mount.partition(":")[0]: {} for mount in mounts if not mount.startswith("/")}
    write(project, {"web": web}, name=stack, volumes=declared | (volumes or {}))
    run(swarm, "deploy -d --yes")
    swarm.wait_for(lambda view: view.revisions(stack)[-1].state == "succeeded" or None)
    if database:
        report_content(swarm, f"{stack}_web", DATA, database)
    mark_stored(swarm)


def test_the_plan_names_the_partners_and_what_has_none(swarm, project):
    deploy(swarm, project, "shop", "uploads:/uploads", "invoices:/invoices", "/srv/files:/files")
    deploy(swarm, project, "staging", "uploads:/uploads", "traces:/traces")
    output = run(swarm, "stack restore staging --from shop --dry-run")
    for text in (
        "Replacing the data of staging",
        "staging_uploads is replaced by a copy of shop_uploads",
        "staging_traces stays as it is: shop has no data under that name",
        "shop_invoices is not copied",
        "/srv/files is neither copied nor replaced",
    ):
        assert text in output


@pytest.mark.parametrize("mounts", [[], ["files:/files"]])
def test_the_plan_names_the_key_that_the_data_needs(swarm, project, mounts):
    (project / ".env").write_text("APP_KEY=key-of-shop\nSTRIPE_SECRET_KEY=live-key\n")
    services = {"web": service(env_file=".env", volumes=mounts), "store": service(volumes=["data:/data"])}
    write(project, services, volumes={"data": {}, "files": {}})
    run(swarm, "stack env set staging APP_KEY=key-of-staging STRIPE_SECRET_KEY=test-key")
    for stack in "shop", "staging":
        run(swarm, f"deploy -p {stack}")
    mark_stored(swarm)
    refresh, advice = (
        "stack restore staging --from shop --dry-run",
        "stack env set staging --from shop APP_KEY",
    )
    output = run(swarm, refresh)
    assert output.count(f"`pyswarm {advice}`") == 1
    assert "STRIPE" not in output and "key-of" not in output
    run(swarm, advice)
    run(swarm, "deploy -p staging")
    assert "APP_KEY" not in run(swarm, refresh)


def test_volumes_with_other_names_are_matched_by_their_place_and_can_be_left_out(swarm, project):
    deploy(swarm, project, "shop", "uploads:/uploads", "queue:/queue")
    deploy(swarm, project, "staging", "files:/uploads", "queue:/queue")
    for selection in "--except queue", "--except shop_queue", "--only files", "--only shop_uploads":
        output = run(swarm, f"stack restore staging --from shop --dry-run {selection}")
        assert "staging_files is replaced by a copy of shop_uploads" in output
        assert "staging_queue stays as it is: it is left out" in output
    assert "has no volume qeue" in run(swarm, "stack restore staging --from shop --except qeue", 6)


def test_a_copy_that_does_not_fit_is_refused_before_it_starts(swarm, project, monkeypatch):
    async def answer(broker, node_id, request):
        return {"volume.measure": 1000, "volume.room": 1500}[request.verb]

    monkeypatch.setattr("manager.releases.restores.refresh_room.ask_node", answer)
    for stack in "shop", "staging":
        deploy(swarm, project, stack, "uploads:/uploads", "queue:/queue")
    assert "needs about 2" in run(swarm, "stack restore staging --from shop --accept data-replaced", 1)
    assert not swarm.objects(lambda view: [volume for volume in view.all(Volume) if volume.move])
    run(swarm, "stack restore staging --from shop --dry-run --except queue")


def test_a_temporary_copy_that_does_not_fit_is_never_created(swarm, project, monkeypatch):
    async def answer(broker, node_id, request):
        return {"volume.measure": 1000, "volume.room": 1500 if node_id == home else -1}[request.verb]

    deploy(swarm, project, "shop", "uploads:/uploads", "queue:/queue")
    home = swarm.objects(lambda view: view.by_name(Volume, "shop_queue").node_id)
    monkeypatch.setattr("manager.releases.restores.refresh_room.ask_node", answer)
    assert "needs about 2" in run(swarm, "stack copy shop probe", 1)
    assert not swarm.objects(lambda view: view.stack("shop").previews)
    run(swarm, "stack copy shop probe --dry-run --except queue")


def test_swapped_arguments_ask_with_the_stack_whose_data_is_replaced(swarm, project, monkeypatch):
    for stack in "shop", "staging":
        deploy(swarm, project, stack, "uploads:/uploads")
    at_terminal(monkeypatch)
    output = run(swarm, "stack restore shop --from staging", 130)
    assert (
        "stack shop, which serves shop.test, gets a copy of the data of staging in place of its own" in output
    )
    assert not swarm.objects(lambda view: [volume for volume in view.all(Volume) if volume.move])
    assert "from itself" in run(swarm, "stack restore shop --from shop", 1)
    assert "no such stack" in run(swarm, "stack restore shop --from shoe", 6).lower()


def test_a_volume_that_the_source_mounts_too_stays(swarm, project):
    deploy(swarm, project, "staging", "uploads:/uploads", "files:/files")
    lent = {"theirs": {"external": True, "name": "staging_uploads"}}
    deploy(swarm, project, "shop", "uploads:/uploads", "files:/files", "theirs:/theirs:ro", volumes=lent)
    plan = swarm.objects(lambda view: plan_refresh(view, "staging", "shop", None))
    assert [volume.name for volume in plan.volumes] == ["staging_files"]
    assert ("staging_uploads", "shared") in [(data.title, data.cause) for data in plan.unmatched]


@pytest.mark.parametrize(
    ("source", "target", "volume", "problem"),
    [
        (POSTGRES_16, POSTGRES_15, "data", "the same version or a later one"),
        (POSTGRES_16, MYSQL, "data", "the same engine"),
        (POSTGRES_16, None, "data", "no service is known to run such a server on staging_data"),
        (None, POSTGRES_16, "data", "shop_data has no such database"),
        (POSTGRES_16, POSTGRES_16, "/srv/other", "not in matching volumes"),
        (POSTGRES_15, POSTGRES_16, "data", ""),
    ],
)
def test_a_database_is_dumped_if_it_fits(swarm, project, source, target, volume, problem):
    for stack, files, name in (("shop", source, "data"), ("staging", target, volume)):
        server = IMAGES[files]
        deploy(swarm, project, stack, f"{name}:{DATA}", "uploads:/uploads", database=files, name=server)

    def plan():
        return swarm.objects(lambda view: plan_refresh(view, "staging", "shop", None))

    if problem:
        with pytest.raises(Invalid, match=problem):
            plan()
    else:
        assert [each.database and each.database.service for each in plan().volumes] == ["staging_web", None]


def test_a_node_hears_of_a_directory_before_a_load_is_seeded_from_it(swarm, project, monkeypatch):
    async def refuse(broker, cluster, volumes):
        return {volume.spec.name: Invalid("not attachable") for volume in volumes}

    deploy(swarm, project, "staging", "data:/data")
    monkeypatch.setattr(ScriptedStreams, "command", AgentStreams.command)
    monkeypatch.setattr("manager.control.streams.attach_directories", refuse)
    with pytest.raises(Invalid, match="not attachable"):
        ask(swarm, lambda client: node_client.ask(client, SeedVolume(name="new", source="staging_data")))
