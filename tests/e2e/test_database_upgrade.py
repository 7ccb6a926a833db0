"""`pyswarm database upgrade` with real PostgreSQL servers."""

import json
import signal
import time

import pytest

from manager.data.volumes.left_mounts import FIRST_WRITES
from tests import git_server
from tests.databases import images
from tests.e2e.cluster import until
from tests.e2e.database_upgrades import DATA, Shop, cut_power

pytestmark = [
    pytest.mark.root,
    pytest.mark.e2e,
    pytest.mark.needs("micromamba"),
    pytest.mark.timeout(1200),
]
UPGRADE = ("database", "upgrade", "db")
DESPITE_VERSION = ("--accept", "database-version-mismatch")
EVERYTHING = r"""
CREATE EXTENSION hstore; CREATE EXTENSION vector;
CREATE TABLE "odd ""name" AS SELECT g AS n, 'a=>1'::hstore AS h, '[1,2]'::vector AS v FROM generate_series(1, 500) g;
CREATE UNLOGGED TABLE cache AS SELECT 1 AS n;
SELECT lo_from_bytea(0, 'large');
SET password_encryption = md5;
CREATE ROLE legacy LOGIN PASSWORD 'old one';
GRANT SELECT ON orders TO legacy;
ALTER SYSTEM SET work_mem = '7MB';
ALTER SYSTEM SET old_snapshot_threshold = -1;
CREATE DATABASE "host=it's" ENCODING LATIN1 LOCALE 'C' TEMPLATE template0;
\connect -reuse-previous=on "dbname='host=it\'s'"
CREATE TABLE words AS SELECT chr(233) AS word;
ALTER DATABASE "host=it's" SET default_transaction_read_only = on;
\connect postgres
CREATE TABLE in_postgres AS SELECT 1 AS n;
"""


@pytest.fixture(scope="module")
def cluster(shared):
    images.load(shared, "postgres:16", "postgres:17")
    return shared


@pytest.fixture(scope="module")
def version_18(cluster):
    images.load(cluster, "postgres:18")


@pytest.fixture
def make_shop(cluster, tmp_path):
    made = []

    def make(name, **options):
        made.append(Shop(cluster, tmp_path, name, **options))
        return made[-1]

    yield make
    for shop in made:
        shop.remove()


def test_the_command_that_a_deploy_names_upgrades_the_database(make_shop):
    shop = make_shop("advised")
    del shop.file["name"]  # so the stack is not named after the project
    deploy = ("stack", "deploy", "-c", "compose.yml", "advised")
    shop.succeed(*deploy)
    shop.assert_serves(16)

    shop.db["image"] = "postgres:17"
    assert "`pyswarm database upgrade advised_db`" in shop.run("stack", "plan", "advised").stderr
    output = shop.succeed("database", "upgrade", "advised_db")

    shop.assert_serves(17)
    assert "is up to date" in shop.succeed(*deploy)

    assert "`pyswarm stack restore advised --undo`" in output
    shop.succeed("stack", "restore", "advised", "--undo", "--accept", "writes-lost")
    assert shop.sql("SHOW server_version").startswith("16.")


@pytest.mark.extended
def test_an_upgrade_keeps_everything_and_can_be_reverted(make_shop):
    shop = make_shop("whole", script=EVERYTHING)
    shop.succeed("deploy")
    shop.shell(f"echo 'max_connections = 77' >> {DATA}/postgresql.conf; echo key > {DATA}/server.key")
    shop.shell(f"sed -i '1i host all legacy all md5' {DATA}/pg_hba.conf")
    shop.assert_serves(16)

    shop.db["image"] = "postgres:17"
    output = shop.succeed(*UPGRADE)

    assert "Stops whole_db, whole_app" in output
    assert "has no setting old_snapshot_threshold" in output
    assert "in 6 tables, as before" in output
    assert "secret" not in output
    shop.assert_serves(17)
    assert shop.sql('SELECT count(*), min(h -> \'a\'), min(v::text) FROM "odd ""name"') == "500|1|[1,2]"
    assert shop.sql("SELECT count(*) > 0 FROM pg_stats WHERE attname = 'n'") == "t"
    assert shop.sql("SELECT encode(lo_get(oid), 'escape') FROM pg_largeobject_metadata") == "large"
    assert shop.sql("SELECT current_setting('work_mem'), current_setting('max_connections')") == "7MB|77"
    assert shop.sql("SELECT current_setting('fsync'), current_setting('lc_time')") == "on|en_US.utf8"
    assert shop.sql("SELECT ascii(word), getdatabaseencoding() FROM words", "host=it's") == "233|LATIN1"
    assert shop.sql("SHOW default_transaction_read_only", "host=it's") == "on"
    assert shop.sql("TABLE in_postgres", "postgres") == "1"
    assert shop.shell(f"cat {DATA}/server.key") == "key"
    as_legacy = "PGPASSWORD='old one' psql -qAt -h db -U legacy shop -c 'SELECT min(id) FROM orders'"
    assert shop.shell(as_legacy, service="app") == "1"
    shop.assert_deploy_changes_nothing()
    assert "already has PostgreSQL 17" in shop.succeed(*UPGRADE)
    shop.wait_until_tidy()

    shop.sql("CREATE TABLE later ()")
    output = shop.succeed(*UPGRADE, "--revert")

    assert "loses every write since its upgrade" in output
    assert "write `image: postgres:16`" in output
    assert (
        shop.sql("SELECT current_setting('server_version_num')::int / 10000, to_regclass('later')") == "16|"
    )
    assert shop.count_restore_points() == 2
    shop.db["image"] = "postgres:16"
    shop.assert_deploy_changes_nothing()
    assert "no upgrade to revert" in shop.fail(*UPGRADE, "--revert", code=6)


@pytest.mark.extended
def test_version_18_needs_the_other_mount_point_and_rescues_a_database_that_is_down(make_shop, version_18):
    shop = make_shop("layout", major=17)
    shop.succeed("deploy")
    shop.assert_serves(17)
    tasks = shop.cluster.running("layout_db")

    shop.db["image"] = "postgres:18"
    assert f"change `data:{DATA}` to `data:/var/lib/postgresql`" in shop.fail(*UPGRADE)
    assert [task.id for task in shop.cluster.running("layout_db")] == [task.id for task in tasks]

    shop.db["volumes"][0] = "data:/var/lib/postgresql"
    assert "`pyswarm database upgrade layout_db`" in shop.fail("deploy", code=4)
    assert "`pyswarm database upgrade layout_db`" in shop.fail("deploy", *DESPITE_VERSION, "--timeout", "10s")
    assert "`pyswarm database upgrade layout_db`" in " ".join(shop.run("status").stdout.split())
    shop.succeed("database", "upgrade", "layout_db")

    shop.assert_serves(18)
    assert shop.sql("SHOW data_directory") == "/var/lib/postgresql/18/docker"
    shop.assert_deploy_changes_nothing()
    assert "volume copy" not in shop.succeed("status")

    assert f"`image: postgres:17` and `data:{DATA}`" in shop.succeed(*UPGRADE, "--revert")
    assert shop.sql("SHOW data_directory") == DATA
    assert "`data:/var/lib/postgresql`" in shop.succeed(*UPGRADE, "--image", "postgres:18")
    assert shop.sql("SHOW data_directory") == "/var/lib/postgresql/18/docker"
    shop.assert_deploy_changes_nothing()


@pytest.mark.extended
def test_a_custom_directory_user_and_options_go_from_16_to_18(make_shop, version_18):
    shop = make_shop("custom")
    shop.db["environment"]["PGDATA"] = f"{DATA}/pgdata"
    shop.db |= {"user": "999:999", "command": "postgres -c max_connections=55 -c wal_level=logical"}
    shop.succeed("deploy")
    shop.assert_serves(16)
    shop.shell(f"echo kept > {DATA}/notes")

    shop.db["image"] = "postgres:18"
    shop.succeed(*UPGRADE)

    shop.assert_serves(18)
    assert shop.sql("SELECT current_setting('max_connections'), current_setting('wal_level')") == "55|logical"
    assert shop.shell(f"cat {DATA}/notes") == "kept"
    shop.assert_deploy_changes_nothing()
    shop.db["image"] = "postgres:17"
    assert "which is newer than PostgreSQL 17" in shop.fail(*UPGRADE)


@pytest.mark.extended
@pytest.mark.parametrize(
    ("name", "mounts", "edit"),
    [
        ("unnamed", [], "to its `volumes`"),
        ("parent", ["data:/var/lib/postgresql"], "in place of its mount at /var/lib/postgresql,"),
    ],
)
def test_an_anonymous_volume_is_upgraded(make_shop, version_18, name, mounts, edit):
    shop = make_shop(name)
    shop.db["volumes"][:1] = mounts
    shop.succeed("deploy")
    shop.assert_serves(16)

    shop.db["image"] = "postgres:17"
    shop.succeed(*UPGRADE)
    shop.assert_serves(17)

    shop.db["image"] = "postgres:18"
    assert f"add `NAME:{DATA}` {edit}" in shop.fail(*UPGRADE)
    shop.file["volumes"]["named"] = {}
    shop.db |= {"image": "postgres:17", "volumes": [f"named:{DATA}"]}
    if mounts:  # the dropped volume counts as empty only once the task has had time to write to it
        (task,) = shop.cluster.running(f"{name}_db")
        until(lambda: time.time() - task.status.started_at > FIRST_WRITES, "the task has settled")
    shop.succeed("deploy")
    shop.assert_serves(17)
    shop.db |= {"image": "postgres:18", "volumes": ["named:/var/lib/postgresql"]}
    shop.succeed(*UPGRADE)
    shop.assert_serves(18)


@pytest.mark.extended
@pytest.mark.parametrize(
    ("name", "deploy", "major"),
    [("bound", "deploy", 17), ("moved", "deploy", 18), ("local", "compose up -d", 18)],
)
def test_a_bind_mount_is_upgraded_and_reverted(make_shop, version_18, tmp_path_factory, name, deploy, major):
    shop, disk = make_shop(name), tmp_path_factory.mktemp("disk")
    shop.db["volumes"][0] = f"{disk}:{DATA}"
    shop.succeed(*deploy.split())
    shop.assert_serves(16)

    shop.db["image"] = f"postgres:{major}"
    if major == 18:
        assert f"to `{disk}:/var/lib/postgresql`" in shop.fail(*UPGRADE)
        shop.db["volumes"][0] = f"{disk}:/var/lib/postgresql"
    shop.succeed(*UPGRADE)
    shop.assert_serves(major)
    assert [path.read_text() for path in disk.glob("PG_VERSION" if major < 18 else "*/*/PG_VERSION")] == [
        f"{major}\n"
    ]
    shop.wait_until_tidy()
    assert not [volume for volume in shop.volumes() if ".files-" in volume]
    shop.succeed(*deploy.split())

    shop.succeed(*UPGRADE, "--revert")
    assert shop.sql("SHOW server_version").startswith("16.")
    assert (disk / "PG_VERSION").read_text() == "16\n" and not (disk / "18").exists()


@pytest.mark.extended
def test_a_compose_project_without_restart_policies_is_upgraded(make_shop, version_18):
    shop = make_shop("project")
    del shop.db["restart"]
    shop.succeed("compose", "up", "-d")
    shop.assert_serves(16)

    shop.db |= {"image": "postgres:17", "command": "-c work_mem=plenty"}
    assert "is unchanged, and its services run again" in shop.fail(*UPGRADE)
    shop.assert_serves(16)
    del shop.db["command"]
    assert "Stops project_db, project_app" in shop.succeed(*UPGRADE)
    shop.assert_serves(17)
    shop.succeed("compose", "up", "-d")
    shop.assert_serves(17)

    shop.succeed("compose", "down")  # only the volume still knows the old image
    shop.db["image"] = "postgres:18"
    shop.db["volumes"][0] = "data:/var/lib/postgresql"
    assert "start the project with its old tag" in shop.fail(*UPGRADE, code=6)
    shop.run("compose", "up", "-d", *DESPITE_VERSION, "db")
    shop.succeed(*UPGRADE)
    shop.succeed("compose", "up", "-d")
    shop.assert_serves(18)

    shop.succeed(*UPGRADE, "--revert")
    assert shop.sql("SHOW data_directory") == DATA


@pytest.mark.extended
def test_a_stack_from_git_gets_nothing_of_a_clones_override_file(make_shop, tmp_path_factory):
    shop = make_shop("cloned")
    with git_server.serving(tmp_path_factory.mktemp("git") / "cloned") as repository:
        script = (shop.directory / "init/1.sql").read_text()
        repository.push("First", {"compose.yml": json.dumps(shop.file), "init/1.sql": script})
        shop.succeed("stack", "deploy", "--git", repository.url, "--follow", "-p", "cloned")
        shop.assert_serves(16)
        shop.db["image"] = "postgres:17"
        repository.push("Upgrade", {"compose.yml": json.dumps(shop.file)})
        until(lambda: "database upgrade" in " ".join(shop.run("status").stdout.split()), "the refusal", 180)
        override = {"services": {"db": {"environment": {"DEVELOPER": "yes"}}}}
        (shop.directory / "compose.override.yml").write_text(json.dumps(override))

        assert "`pyswarm stack git deploy cloned`" in shop.succeed("database", "upgrade", "cloned_db")

        assert shop.shell('echo "${DEVELOPER-no}"') == "no"
        shop.succeed("stack", "git", "deploy", "cloned")
    shop.assert_serves(17)


@pytest.mark.extended
def test_a_service_outside_a_stack_is_upgraded(cluster):
    options = (
        f"--name alone --restart-condition none -e POSTGRES_PASSWORD=x --mount source=alone,target={DATA}"
    )
    cluster.cli("service", "create", *options.split(), "postgres:16")
    query = ("exec", "alone", "psql", "-qAt", "-h", "127.0.0.1", "-U", "postgres", "-c")
    until(lambda: cluster.run_cli(*query, "CREATE TABLE t AS SELECT 7").returncode == 0, "a write", 120)

    result = cluster.run_cli("database", "upgrade", "alone", "--image", "postgres:17", seconds=600)

    assert result.returncode == 0 and "Compose file" not in result.stderr, result.stderr
    assert until(lambda: cluster.run_cli(*query, "TABLE t").stdout, "an answer", 120).strip() == "7"
    assert cluster.cli(*query, "SHOW server_version").startswith("17.")
    cluster.cli("service", "rm", "alone")


@pytest.mark.extended
def test_after_a_fault_at_any_step_a_whole_database_serves(make_shop):
    shop = make_shop("faults", script="CREATE TABLE large AS SELECT generate_series(1, 500000) AS n;")
    shop.succeed("deploy")
    shop.assert_serves(16)
    shop.db["image"] = "postgres:17"

    shop.db["command"] = "-c work_mem=plenty"
    error = shop.fail(*UPGRADE)
    assert "work_mem" in error and "is unchanged, and its services run again" in error
    shop.assert_serves(16)
    del shop.db["command"]

    for step in ("stopping the services", "preparing the new data", "copying database", "counting the rows"):
        client = shop.upgrade_until(step)
        client.send_signal(signal.SIGINT)
        error = client.communicate()[1]
        assert "is unchanged" in error and "removal" not in error, step
        shop.assert_serves(16)

    client = shop.upgrade_until("copying database")
    client.kill()
    client.communicate()
    shop.assert_serves(16)

    cut_power(shop.cluster, shop.upgrade_until("copying database"))
    shop.assert_serves(16)
    shop.wait_until_tidy()
    assert shop.count_restore_points() == 0

    client = shop.upgrade_until("switching")
    until(lambda: shop.cluster.service("faults_db").last_upgrade, "the switch has begun")
    cut_power(shop.cluster, client)
    assert "already has PostgreSQL 17" in shop.succeed(*UPGRADE)
    shop.assert_serves(17)
    assert shop.sql("SELECT count(*) FROM large") == "500000"
    shop.succeed(*UPGRADE, "--revert")
    assert (
        shop.sql("SELECT current_setting('server_version_num')::int / 10000, count(*) FROM large")
        == "16|500000"
    )
