"""Every command asks before it discards data, writes to another stack's volume, or starts a database on a version
that cannot open its files."""

import json
from dataclasses import replace

import pytest

from manager.mounts.volume_generations import kept_volume
from manager.releases.contents import snapshot
from pyswarm.objects import DatabaseFiles, DatabaseUpgrade, TaskState, Volume
from pyswarm.objects.anonymous_volumes import generated_name, mounts_of
from pyswarm.rules.tasks.states import running
from tests.unit import stack_releases
from tests.unit.cli_manager import at_terminal
from tests.unit.rest_client import rest_over
from tests.unit.service_data import DATA, POSTGRES_16, image, postgres, report_content
from tests.unit.stack_releases import history, hooked, service, specs, write
from tests.unit.timing import eventually
from tests.unit.web_client import web_client_over

DECLINED = 130
DISCARDS = "service shop_db would start without the database in its anonymous volume at /data"
UNREADABLE = "cannot open the files of PostgreSQL 16"
FOREIGN = "would write to volume shop_data, which has the data of stack shop"
SWARM_FORM = "stack deploy -c compose.yml shop"


@pytest.fixture(autouse=True)
def terminal(monkeypatch):
    return at_terminal(monkeypatch)


def write_shop(project, **services):
    write(project, services, name="shop", volumes={"data": {}, "new": {}})


def run(swarm, command: str, code: int | None = 0) -> str:
    result = swarm(*command.split(), code=code)
    return " ".join((result.stdout + result.stderr).split())


def check_asks(swarm, command: str, warning: str) -> None:
    before = specs(swarm)
    assert warning in run(swarm, command, DECLINED)
    assert specs(swarm) == before
    assert run(swarm, f"{command} --yes").count(warning) == 1
    swarm.wait_for(lambda view: all(revision.applied_at for revision in view.revisions("shop")) or None)
    assert specs(swarm) != before


def deploy_swarm_form(swarm, project, *, database=POSTGRES_16, **more):
    for version in (1, 2):
        write_shop(project, db=service(version, **more), web=service())
        run(swarm, SWARM_FORM + " --detach=false")
    report_content(swarm, "shop_db", "/data", database, image_volumes=("/data",))
    write_shop(project, db=service(3, **more), web=service())


@pytest.mark.parametrize(
    "command",
    [
        SWARM_FORM,
        "stack deploy -d",
        "stack restart -d shop",
        "stack rollback -d shop",
        "service update -d --env-add A=1 shop_db",
        "service update -d --force shop_db",
        "service rollback -d shop_db",
        "service scale -d shop_db=0",
    ],
)
def test_discarding_a_database_asks(swarm, project, command):
    deploy_swarm_form(swarm, project)
    check_asks(swarm, command, DISCARDS)


def test_a_rename_and_a_drain_discard_data_too(swarm, project):
    deploy_swarm_form(swarm, project)
    task = swarm.objects(lambda view: next(t for t in view.tasks() if running(t) and t.status.contents))
    assert DISCARDS in run(swarm, f"node update --availability drain {task.node_id}", DECLINED)
    write_shop(project, web=service(), renamed=service())
    check_asks(swarm, SWARM_FORM + " --prune", DISCARDS)


@pytest.mark.parametrize(
    ("settings", "command"),
    [
        ({"database": None}, "stack restart -d shop"),
        ({"database": DatabaseFiles(engine="redis")}, "stack restart -d shop"),
        ({"x-pyswarm": {"keep_anonymous_volumes": False}}, "stack restart -d shop"),
        ({"volumes": ["data:/data"]}, "stack restart -d shop"),
        ({}, "stack restart -d shop web"),
        ({}, "service update -d --label-add team=a shop_db"),
        ({}, "service scale -d shop_db=2"),
        ({}, "service rm shop_db"),
    ],
)
def test_nothing_is_asked_if_no_data_is_lost_unexpectedly(swarm, project, settings, command):
    deploy_swarm_form(swarm, project, **settings)
    assert "without the database" not in run(swarm, command)


@pytest.mark.parametrize(
    ("target", "database", "asks"),
    [
        ("/var/cache/app", DatabaseFiles(engine="sqlite"), False),
        ("/tmp/pg", POSTGRES_16, True),
        ("/tmpfiles", DatabaseFiles(engine="sqlite"), True),
    ],
)
def test_scratch_files_are_no_data(swarm, project, target, database, asks):
    deploy_swarm_form(swarm, project, database=None)
    report_content(swarm, "shop_db", target, database, image_volumes=(target,))
    output = run(swarm, "stack restart -d shop", DECLINED if asks else 0)
    assert ("keep_anonymous_volumes: false" in output) == asks


def test_a_script_is_refused_until_it_accepts(swarm, project, terminal):
    deploy_swarm_form(swarm, project)
    terminal.isatty = lambda: False
    assert run(swarm, "stack restart -d shop", 4).count(DISCARDS) == 1
    assert specs(swarm)["shop_web"].task.force_update == 0
    assert run(swarm, "stack restart -d shop --accept database-left-behind").count(DISCARDS) == 1
    assert specs(swarm)["shop_db"].task.force_update == 1


@pytest.mark.parametrize("command", ["stack deploy -d -p staging", "stack deploy -c compose.yml staging"])
@pytest.mark.parametrize("replicas", [1, 2])
def test_writing_to_the_volume_of_another_stack_asks_once(swarm, project, command, replicas):
    web = service(volumes=["data:/uploads"], deploy={**stack_releases.QUICK, "replicas": replicas})
    write(project, {"web": web}, volumes={"data": {"name": "shop_data"}})
    run(swarm, "stack deploy -p shop")
    assert "fine for uploads" not in run(swarm, command, DECLINED)
    check_asks(swarm, command, FOREIGN)
    write(project, {"web": web | {"environment": ["A=1"]}}, volumes={"data": {"name": "shop_data"}})
    assert FOREIGN not in run(swarm, command)


@pytest.mark.parametrize("creator", ["", "staging"])
def test_a_volume_belongs_to_the_stack_that_writes_to_it(swarm, project, creator):
    write(project, {"web": service(volumes=["data:/uploads"])}, volumes={"data": {"name": "shop_data"}})
    if creator:
        run(swarm, f"stack deploy -p {creator}")
        run(swarm, f"stack rm --detach=false {creator}")
    else:
        run(swarm, "volume create shop_data")
    run(swarm, "stack deploy --yes -p shop")
    check_asks(swarm, "stack deploy -d -p staging", FOREIGN)


def deploy_postgres(swarm, project, volume=f"data:{DATA}", **status):
    write_shop(project, db=postgres(16, volume))
    run(swarm, "stack deploy")
    report_content(swarm, "shop_db", DATA, POSTGRES_16, **status)


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (f"data:{DATA}", postgres(17)),
        (f"data:{DATA}", postgres(18)),
        (f"data:{DATA}", postgres(18, "data:/var/lib/postgresql")),
        (f"/srv/pg/data:{DATA}", postgres(17, f"/srv/pg/data:{DATA}")),
        (f"/srv/pg/data:{DATA}", postgres(18, "/srv/pg/data:/var/lib/postgresql")),
        (f"/srv/pg/data:{DATA}", postgres(18, "/srv/pg:/var/lib/postgresql")),
        (DATA, postgres(17, DATA)),
        (DATA, postgres(17)),
    ],
)
def test_a_new_major_version_asks_and_names_the_commands_that_work(swarm, project, before, after):
    deploy_postgres(swarm, project, before, written_volumes=(DATA,) if before == DATA else ())
    write_shop(project, db=after)
    assert "`pyswarm database upgrade shop_db`" in run(swarm, "stack deploy -d", DECLINED)
    check_asks(swarm, "stack deploy -d", UNREADABLE)


@pytest.mark.parametrize("volume", [f"data:{DATA}", DATA])
def test_the_version_of_the_files_outlasts_the_stack(swarm, project, volume):
    deploy_postgres(swarm, project, volume, written_volumes=(DATA,) if volume == DATA else ())
    run(swarm, "stack rm --detach=false shop")
    write_shop(project, db=postgres(17, volume))
    check_asks(swarm, "stack deploy -d", UNREADABLE)


@pytest.mark.parametrize(
    "db",
    [
        postgres(16) | {"image": image("postgres:16.9-alpine")},
        postgres(16) | {"image": image("pgautoupgrade/pgautoupgrade:17-alpine")},
        postgres(16) | {"image": image("team/database:17")},
        postgres(17, "data:/old"),
        postgres(17, command="sleep 9999"),
        postgres(17, f"new:{DATA}"),
    ],
)
def test_other_images_and_mounts_are_no_mismatch(swarm, project, db):
    deploy_postgres(swarm, project)
    write_shop(project, db=db)
    assert "would be down" not in run(swarm, "stack deploy -d --yes")


def test_the_mount_that_version_18_needs_leaves_no_data_behind(swarm, project):
    deploy_postgres(swarm, project)
    write_shop(project, db=postgres(18, "data:/var/lib/postgresql"))
    question = run(swarm, "stack deploy -d", DECLINED)
    assert UNREADABLE in question and "no longer has its data" not in question


def test_a_server_that_looks_elsewhere_asks(swarm, project):
    write_shop(project, db=postgres(18, environment=[f"PGDATA={DATA}"]))
    run(swarm, "stack deploy")
    report_content(swarm, "shop_db", DATA, replace(POSTGRES_16, version="18"))
    warning = f"looks for its files in /var/lib/postgresql/18/docker, but they are in {DATA}"
    check_asks(swarm, "service update -d --env-rm PGDATA shop_db", warning)


def test_the_variables_of_an_image_outrank_its_tag(swarm, project):
    deploy_postgres(swarm, project)
    swarm.played.answers["image.resolve"] = {
        "pinned": image("db:latest", 2),
        "created": 1.0,
        "env": ["PG_MAJOR=17"],
    }
    check_asks(swarm, "service update -d --image db shop_db", f"PostgreSQL 17 {UNREADABLE}")
    assert UNREADABLE not in run(swarm, "service update -d --env-add A=1 shop_db"), "it is no new risk"
    assert UNREADABLE not in run(swarm, "service rollback -d shop_db")


@pytest.mark.parametrize("command", ["stack rollback -d shop", "service rollback -d shop_db"])
def test_a_rollback_to_a_version_that_cannot_open_converted_files_asks(swarm, project, command):
    for version in ("8.0", "8.4"):
        write_shop(project, db=service(image=image(f"mysql:{version}"), volumes=["data:/db"]))
        run(swarm, "stack deploy")
        report_content(swarm, "shop_db", "/db", DatabaseFiles(engine="mysql", version=f"{version}.1"))
    check_asks(swarm, command, "MySQL 8.0 cannot open the files of MySQL 8.4.1")


@pytest.mark.parametrize("was_upgraded", [False, True])
def test_an_older_version_is_sent_to_its_own_files(swarm, project, was_upgraded):
    deploy_postgres(swarm, project)
    if was_upgraded:
        db = swarm.objects(lambda view: view.service_named("shop_db"))
        swarm.note(db, last_upgrade=DatabaseUpgrade(previous=db.spec))
    write_shop(project, db=postgres(15))
    question = run(swarm, "stack deploy -d", DECLINED)
    assert ("`pyswarm database upgrade --revert shop_db`" in question) is was_upgraded
    assert ("volume restore" in question) is not was_upgraded
    assert "dump" not in question


def test_mongodb_may_go_back_one_release(swarm, project):
    write_shop(project, db=service(image=image("mongo:8.0"), volumes=["data:/db"]))
    run(swarm, "stack deploy")
    report_content(swarm, "shop_db", "/db", DatabaseFiles(engine="mongodb", version="8.0.23"))
    command = f"service update -d --image {image('mongo:7.0')} shop_db"
    assert "featureCompatibilityVersion was never raised" in run(swarm, command, DECLINED)


def test_a_service_outside_a_stack_is_upgraded_by_its_image(swarm):
    run(swarm, f"service create --name db --mount source=data,target={DATA} {image('postgres:16')}")
    report_content(swarm, "db", DATA, POSTGRES_16)
    question = run(swarm, f"service update -d --image {image('postgres:17')} db", DECLINED)
    assert "`pyswarm database upgrade db --image postgres:17`" in question


def test_the_files_of_a_stopped_database_may_have_been_removed(swarm, project):
    deploy_postgres(swarm, project)
    write_shop(project, db=postgres(17))
    assert "If you have removed those files" not in run(swarm, "stack deploy -d", DECLINED)
    run(swarm, "service scale shop_db=0")
    assert "If you have removed those files" in run(swarm, "stack deploy -d", DECLINED)


def test_compose_up_asks(swarm, project):
    swarm.played.answers["image.pull"] = {"id": "1" * 64, "digest": "", "newer": False}
    write(project, {"db": postgres(16)}, name="shop", volumes={"data": {}})
    run(swarm, "compose up -d")
    report_content(swarm, "shop_db", DATA, POSTGRES_16)
    write(project, {"db": postgres(17)}, name="shop", volumes={"data": {}})
    check_asks(swarm, "compose up -d", UNREADABLE)


@pytest.mark.parametrize("is_new", [False, True])
def test_status_explains_a_database_that_is_down(swarm, project, is_new):
    deploy_postgres(swarm, project)
    if is_new:
        run(swarm, "stack rm --detach=false shop")
    write_shop(project, db=postgres(17, **stack_releases.CRASH))
    run(swarm, "stack deploy --yes", code=None)
    assert UNREADABLE in run(swarm, "status shop")
    for name in ("shop", "shop_db"):
        answer = run(swarm, f"why {name}", code=1)
        assert UNREADABLE in answer and "`pyswarm database upgrade shop_db`" in answer


def test_a_copy_is_advised_unless_it_is_unreadable(swarm, project):
    deploy_postgres(swarm, project)
    write_shop(project, db=postgres(16, f"new:{DATA}"))
    question = run(swarm, "stack deploy", DECLINED)
    assert (
        question.index("`name: shop_data`") < question.index("volume create") < question.index("volume copy")
    )
    write_shop(project, db=postgres(17, f"new:{DATA}"))
    question = run(swarm, "stack deploy", DECLINED)
    assert "database upgrade" in question and "volume copy" not in question
    write_shop(project, db=postgres(16, f"new:{DATA}"))
    run(swarm, "stack deploy --yes")
    report_content(swarm, "shop_db", DATA, POSTGRES_16)
    for command in ("status shop", "why shop_db"):
        answer = run(swarm, command)
        assert "has another database" in answer and "`pyswarm volume copy shop_data shop_new`" in answer


@pytest.mark.parametrize(
    ("between", "flags", "inherits"),
    [("", "", True), ("stack rm --detach=false shop", "", True), ("", "-V", False)],
)
def test_pre_deploy_gets_the_anonymous_volumes_of_the_new_version(swarm, project, between, flags, inherits):
    swarm.played.answers["volume.checkpoint"] = {}
    write_shop(project, web=hooked(1))
    run(swarm, "stack deploy")
    report_content(swarm, "shop_web", "/data", image_volumes=("/data",), written_volumes=("/data",))
    [volume] = swarm.objects(lambda view: [volume.spec.name for volume in view.volumes() if volume.owner])
    if between:
        run(swarm, between)
    write_shop(project, web=hooked(2))
    run(swarm, f"stack deploy --yes {flags}")
    command = [task for task in swarm.started if "pre-deploy" in task.service_name][-1]
    assert [(mount.source, mount.target) for mount in mounts_of(command)] == [(volume, "/data")] * inherits


def let_jobs_run(monkeypatch):
    next_status = stack_releases._next_status  # here a job runs until the test ends it
    monkeypatch.setattr(
        stack_releases, "_next_status", lambda task, now: next_status(replace(task, job_iteration=None), now)
    )


@pytest.mark.parametrize("keeps", [True, False])
def test_the_first_replica_inherits_what_the_first_pre_deploy_writes(swarm, project, monkeypatch, keeps):
    let_jobs_run(monkeypatch)
    web = hooked(1)
    web["x-pyswarm"]["keep_anonymous_volumes"] = keeps
    write_shop(project, web=web)
    run(swarm, "stack deploy -d")
    [command] = eventually(lambda: swarm.started)
    ending = {"state": TaskState.COMPLETE, "exit_code": 0}
    report_content(swarm, command.service_name, "/data", written_volumes=("/data",), **ending)
    [replica] = eventually(lambda: swarm.started[1:])
    assert replica.inherited_volumes == ({"/data": generated_name(command.id, "/data")} if keeps else {})


def test_the_command_of_a_failed_renewal_does_not_replace_the_data(swarm, project, monkeypatch):
    swarm.played.answers["volume.checkpoint"] = {}
    write_shop(project, web=hooked(1))
    run(swarm, "stack deploy")
    report_content(swarm, "shop_web", "/data", image_volumes=("/data",), written_volumes=("/data",))
    own = generated_name(swarm.started[-1].id, "/data")
    let_jobs_run(monkeypatch)
    write_shop(project, web=hooked(2))
    run(swarm, "stack deploy -d --yes -V")
    [command] = eventually(lambda: swarm.started[2:])
    ending = {"state": TaskState.FAILED, "exit_code": 1}
    report_content(swarm, command.service_name, "/data", written_volumes=("/data",), **ending)
    eventually(lambda: history(swarm)[-1].state == "failed")
    run(swarm, "stack restart shop")
    assert swarm.started[-1].inherited_volumes == {"/data": own}


def test_a_revision_records_no_kept_volume(swarm, project):
    deploy_postgres(swarm, project)
    volume = swarm.objects(lambda view: view.by_name(Volume, "shop_data"))
    swarm._call(
        lambda tx: tx.put(kept_volume(tx.view.new_id(), volume, "shop_data.kept", volume.node_id, "replaced"))
    )
    recorded = swarm.objects(lambda view: snapshot(view, "shop").volumes)
    assert "shop_data" in [spec.name for spec in recorded] and "kept" not in str(recorded)
    assert "`pyswarm volume backups shop_data`" in run(swarm, "database upgrade --revert shop_db", 6)


async def test_the_web_ui_asks(tmp_path):
    def upload(stack):
        files = {
            "services": {"web": service(volumes=["data:/db"])},
            "volumes": {"data": {"name": "shop_data"}},
        }
        return {"stack": stack, "files": {"compose.yml": json.dumps(files)}}

    async with web_client_over(tmp_path) as ui:
        await ui("POST", "/api/compose/deploy", upload("shop"))
        assert FOREIGN in (await ui("POST", "/api/compose/deploy", upload("staging"), status=409))["error"]


async def test_a_docker_client_is_refused(tmp_path):
    def body(stack):
        labels = {"com.docker.stack.namespace": stack}
        mount = {
            "Type": "volume",
            "Source": "shop_data",
            "Target": "/db",
            "VolumeOptions": {"Labels": labels},
        }
        container = {"Image": "db", "Mounts": [mount]}
        return {"Name": f"{stack}_db", "Labels": labels, "TaskTemplate": {"ContainerSpec": container}}

    async with rest_over(tmp_path) as rest:
        await rest("POST", "/volumes/create", {"Name": "shop_data", "Labels": body("shop")["Labels"]})
        assert (await rest("POST", "/services/create", body("shop")))["Warnings"] is None
        assert FOREIGN in (await rest("POST", "/services/create", body("staging"), status=409))["message"]


@pytest.mark.parametrize("is_from_before", [True, False])
def test_data_from_before_an_upgrade_asks_before_it_replaces_the_database(swarm, project, is_from_before):
    def keep(tx):
        volume = tx.view.by_name(Volume, "shop_data")
        tx.put(
            replace(
                kept_volume(tx.view.new_id(), volume, "shop_data.kept", volume.node_id, "replaced"),
                kept_at=tx.now,
            )
        )

    deploy_postgres(swarm, project)
    if is_from_before:
        swarm._call(keep)
    write_shop(project, db=postgres(17))
    run(swarm, "stack deploy --yes")
    report_content(swarm, "shop_db", DATA, replace(POSTGRES_16, version="17"))
    if not is_from_before:
        swarm._call(keep)
    output = run(swarm, "volume copy -d shop_data.kept shop_data", DECLINED if is_from_before else 0)
    assert (UNREADABLE in output) == is_from_before
