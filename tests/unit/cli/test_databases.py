"""Which services can be dumped and loaded, and which dumps a backup gets."""

import pytest

from manager.data.backups.dumps import plan_dumps
from pyswarm.objects import DatabaseFiles
from tests.unit import stack_releases
from tests.unit.service_data import DATA, POSTGRES_16, postgres, report_content

DUMPED = {"x-pyswarm": {"dump": True}}


def deploy(swarm, directory, service, files=POSTGRES_16):
    stack_releases.write(directory, {"db": service}, name="shop", volumes={"data": {}})
    (directory / "dump").write_text("-- PostgreSQL database dump\n-- PostgreSQL database dump complete\n")
    swarm("stack", "deploy")
    report_content(swarm, "shop_db", DATA, files)


def plan(swarm, now=float("inf")):
    return swarm.objects(lambda view: plan_dumps(view, list(view.volumes()), now))


@pytest.mark.parametrize("title", ["Redis", "Valkey"])
def test_other_engines_are_refused_with_what_to_do(swarm, project, title):
    deploy(swarm, project, postgres(16), DatabaseFiles(engine=title.lower()))
    before = stack_releases.specs(swarm)
    for command in ("dump shop_db -o new", "load shop_db -i dump"):
        error = " ".join(swarm("database", *command.split(), code=1).stderr.split())
        assert f"has {title}" in error
        assert "pyswarm volume backup" in error
    assert stack_releases.specs(swarm) == before
    assert not (project / "new").exists()


def test_sqlite_gets_a_dump_in_backups_and_a_load_says_what_to_do(swarm, project):
    deploy(swarm, project, postgres(16, **DUMPED), DatabaseFiles(engine="sqlite"))
    assert [dump.request.engine for dump in plan(swarm).dumps] == ["sqlite"]
    error = swarm("database", "load", "shop_db", "-i", "dump", code=1).stderr
    assert "replace the database's file" in " ".join(error.split())


def test_a_load_is_refused_if_a_part_of_the_data_is_in_another_mount(swarm, project):
    deploy(swarm, project, postgres(16, environment={"POSTGRES_INITDB_WALDIR": "/wal"}))
    assert (
        "/wal is mounted or stored apart" in swarm("database", "load", "shop_db", "-i", "dump", code=1).stderr
    )


@pytest.mark.parametrize(("source", "volume"), [("data", "shop_data"), ("/srv/db", "shop_db.dumps")])
def test_a_backup_of_one_volume_gets_the_dump(swarm, project, source, volume):
    deploy(swarm, project, postgres(16, f"{source}:{DATA}", **DUMPED))
    assert [(dump.service, dump.volume) for dump in plan(swarm).dumps] == [("shop_db", volume)]


def test_a_service_without_the_setting_gets_no_dump(swarm, project):
    deploy(swarm, project, postgres(16))
    assert (plan(swarm).dumps, plan(swarm).obstacles) == ([], [])


def test_a_missing_database_is_awaited_after_a_start_and_then_reported(swarm, project):
    deploy(swarm, project, postgres(16, **DUMPED), None)
    assert plan(swarm, now=0.0).is_early
    assert not plan(swarm).is_early
    assert "no mount holds a database" in plan(swarm).obstacles[0]


@pytest.mark.parametrize("source", ["data", "/srv/db"])
def test_only_an_explicit_value_ends_the_dumps(swarm, project, source):
    def write(**setting):
        db = postgres(16, f"{source}:{DATA}", **({"x-pyswarm": setting} if setting else {}))
        stack_releases.write(project, {"db": db}, name="shop", volumes={"data": {}})

    write()
    swarm("stack", "deploy")
    write(dump="app-only")
    swarm("stack", "deploy")
    before = stack_releases.specs(swarm)

    assert "`dump: false`" in swarm("stack", "rollback", "shop").stderr
    write()
    assert "nothing to do" in swarm("stack", "plan").stdout
    assert "`dump: false`" in swarm("stack", "deploy").stderr
    assert stack_releases.specs(swarm) == before
    report_content(swarm, "shop_db", DATA, POSTGRES_16)
    assert [dump.request.app_only for dump in plan(swarm).dumps] == [True]

    write(dump=False)
    swarm("stack", "deploy")
    assert not stack_releases.specs(swarm)["shop_db"].dump
    assert "nothing to do" in swarm("stack", "plan").stdout


def test_a_load_into_an_image_that_initializes_differently_stops_nothing(swarm, project):
    db = postgres(16, "data:/bitnami/postgresql")
    stack_releases.write(project, {"db": db}, name="shop", volumes={"data": {}})
    (project / "dump").write_text("-- PostgreSQL database dump\n-- PostgreSQL database dump complete\n")
    swarm("stack", "deploy")
    report_content(swarm, "shop_db", "/bitnami/postgresql", POSTGRES_16)
    assert "Bitnami's" in swarm("database", "load", "shop_db", "-i", "dump", code=1).stderr
