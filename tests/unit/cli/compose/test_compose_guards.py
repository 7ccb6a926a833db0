"""The guards that `pyswarm compose` shares with stacks, and the changes that it allows as Docker Compose does."""

from dataclasses import replace
from pathlib import Path

import pytest

from pyswarm.rules.data.contents import declared_place
from pyswarm.rules.tasks.states import running
from tests.git_server import POINTER
from tests.unit.cli.compose.shop_project import tasks
from tests.unit.service_data import POSTGRES_16
from tests.unit.timing import DEADLINE

pytestmark = pytest.mark.timeout(DEADLINE)

DATA = "/var/lib/postgresql/data"


def up(shop, *flags, code=0, **services):
    lines = (f"  {name}: {{image: own, {settings}}}" for name, settings in services.items())
    Path("compose.yml").write_text("\n".join(("name: own", "volumes: {one: , two: }", "services:", *lines)))
    return shop("compose", "up", "-d", *flags, code=code).stderr


def report_files(shop, service="own_db", database=POSTGRES_16):
    (task,) = filter(running, tasks(shop, service).values())
    place = declared_place(task.spec.container.mounts, DATA)
    shop.report(task, replace(task.status, contents=(replace(place, has_content=True, database=database),)))


def mounting(*mounts):
    return f"volumes: [{', '.join(mounts)}]"


@pytest.mark.parametrize(
    ("old", "refused", "allowed"),
    [
        (f"one:{DATA}", [f"two:{DATA}", "one:/old"], ["one:/var/lib/postgresql"]),
        (f"./pg/data:{DATA}", [f"./pg:{DATA}"], ["./pg:/var/lib/postgresql"]),
        (DATA, [f"one:{DATA}"], [DATA]),
    ],
)
def test_a_database_keeps_its_data(shop, old, refused, allowed):
    up(shop, db=mounting(old))
    report_files(shop)
    before = tasks(shop, "own_db").keys()
    assert f"database-left-behind: service own_db no longer has its data at {DATA}" in up(
        shop, db=mounting(*refused), code=1
    )
    assert tasks(shop, "own_db").keys() == before
    assert "no longer has" not in up(shop, "--renew-anon-volumes", db=mounting(*allowed))


def test_other_files_and_a_sidecars_mount_may_be_left(shop):
    db = mounting(f"one:{DATA}")
    up(shop, db=db, backup=f"entrypoint: backup, {db}", web=mounting(f"two:{DATA}"))
    report_files(shop)
    report_files(shop, "own_web", database=None)
    assert "no longer has" not in up(shop, db=db, backup="entrypoint: backup", web=mounting(f"./b:{DATA}"))


def test_the_images_variables_tell_the_version(shop):
    def pull(major):
        config = {"Env": [f"PG_MAJOR={major}", f"PGDATA={DATA}"]}
        shop.played.answers["image.inspect"] = {"Id": f"sha256:{major}", "Config": config}

    db = mounting(f"one:{DATA}")
    pull(16)
    up(shop, db=db)
    report_files(shop)
    assert "Recreate" not in up(shop, db=db)
    pull(17)
    assert "PostgreSQL 17 cannot open the files of PostgreSQL 16" in up(shop, db=db, code=1)


@pytest.mark.parametrize("command", ["up -d", "build"])
def test_a_build_gets_no_lfs_pointer(shop, command):
    Path("compose.yml").write_text("name: own\nservices: {web: {build: ., pull_policy: build}}")
    Path("Dockerfile").write_text("FROM scratch\nCOPY logo.png /\n")
    Path(".gitattributes").write_text("*.png filter=lfs\n")
    Path("logo.png").write_text(POINTER)
    shop.played.answers["image.build"] = {"id": "b", "digests": {}}
    assert "pointer in place of logo.png" in shop("compose", *command.split(), code=1).stderr
    assert "image.build" not in dict(shop.played.asked)


def test_a_renamed_database_is_told_to_remove_its_orphan(shop):
    db = mounting(f"one:{DATA}")
    up(shop, db=db)
    report_files(shop)
    assert "renamed" not in up(shop, "--scale", "db=2", db=db, code=1)
    assert "renamed, add `--remove-orphans`" in up(shop, pg=db, code=1)
    up(shop, "--remove-orphans", pg=db)


def test_a_single_command_is_no_second_writer_unless_it_is_the_server(shop):
    up(shop, db=mounting(f"one:{DATA}"))
    report_files(shop)
    assert "second-database-server" in shop("compose", "run", "-d", "db", code=1).stderr
    assert "corrupts" not in shop("compose", "run", "-d", "db", "exit", "0").stderr
