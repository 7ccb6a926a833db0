"""`database upgrade`, `dump` and `load` with real servers under the official images' own entrypoints."""

import pytest

from tests.e2e import official_images
from tests.e2e.database_upgrades import DATA, Project

pytestmark = [
    pytest.mark.root,
    pytest.mark.e2e,
    pytest.mark.extended,
    pytest.mark.needs("micromamba"),
    pytest.mark.timeout(1200),
    official_images.needs_entrypoints,
]
UPGRADE = ("database", "upgrade", "db")
HISTORY = """
CREATE TABLE prices (id int PRIMARY KEY, price int) WITH SYSTEM VERSIONING;
INSERT INTO prices VALUES (1, 10); UPDATE prices SET price = 20;
"""
PRICES = (
    "SELECT (SELECT group_concat(price) FROM prices), group_concat(price ORDER BY price) "
    "FROM prices FOR SYSTEM_TIME ALL"
)


@pytest.fixture
def deploy(shared, tmp_path_factory):
    made = []

    def run(name, image, *others, **db):
        official_images.load(shared, image, *others)
        if image.startswith("postgres"):
            defaults = {
                "environment": {"POSTGRES_PASSWORD": "secret"},
                "volumes": [f"data:{DATA}"],
                "healthcheck": {
                    "test": "pg_isready -U postgres -h 127.0.0.1",
                    "interval": "1s",
                    "retries": 99,
                },
            }
        else:
            variables = {"DATABASE": "shop", "USER": "shop", "PASSWORD": "secret", "ROOT_PASSWORD": "root"}
            defaults = {
                "environment": {f"MARIADB_{key}": value for key, value in variables.items()},
                "volumes": ["data:/var/lib/mysql"],
                "healthcheck": {"test": "mariadb-admin ping -h 127.0.0.1", "interval": "1s", "retries": 99},
            }
        made.append(Project(shared, tmp_path_factory.mktemp(name), name, {"image": image, **defaults, **db}))
        made[-1].succeed("deploy")
        return made[-1]

    yield run
    for project in made:
        project.remove()


def psql(project, statement):
    return project.shell('psql -qAt -h 127.0.0.1 -U postgres -c "$1"', statement)


def mariadb(project, statement):
    return project.shell('mariadb -N -h 127.0.0.1 -u shop -psecret shop -e "$1"', statement)


def test_postgres_is_upgraded_as_a_user_without_a_name(deploy):
    variables = {"POSTGRES_PASSWORD": "secret", "PGDATA": f"{DATA}/own"}
    shop = deploy("nameless", "postgres:15", "postgres:17", user="1000:1000", environment=variables)
    psql(shop, "CREATE TABLE t AS SELECT 7")

    shop.db |= {"image": "postgres:17", "command": "-c old_snapshot_threshold=60"}
    assert "has no setting old_snapshot_threshold" in shop.fail(*UPGRADE, "--dry-run")
    shop.db["command"] = "-c max_connections=55"
    shop.succeed(*UPGRADE)

    assert psql(shop, "SELECT *, current_setting('server_version_num')::int / 10000 FROM t") == "7|17"


def test_postgres_is_upgraded_with_a_library_that_its_entrypoint_preloads(deploy):
    shop = deploy("preloaded", "postgres:15-pgaudit", "postgres:17-pgaudit")
    psql(shop, "CREATE EXTENSION pgaudit; CREATE TABLE t AS SELECT 7")

    shop.db["image"] = "postgres:17-pgaudit"
    shop.succeed(*UPGRADE)

    assert psql(shop, "SELECT t.*, extname FROM t, pg_extension WHERE extversion ~ '^17'") == "7|pgaudit"


def test_postgres_is_upgraded_with_a_library_that_its_script_preloads(deploy):
    script = "exec docker-entrypoint.sh postgres -c shared_preload_libraries=pgaudit"
    shop = deploy("scripted", "postgres:15-pgaudit", "postgres:17-pgaudit", entrypoint=["sh", "-c", script])
    psql(shop, "CREATE EXTENSION pgaudit; CREATE TABLE t AS SELECT 7")

    shop.db["image"] = "postgres:17-pgaudit"
    shop.succeed(*UPGRADE)

    assert psql(shop, "SELECT t.*, extname FROM t, pg_extension WHERE extversion ~ '^17'") == "7|pgaudit"


def test_postgres_is_converted_to_another_c_library(deploy):
    shop = deploy("sorted", "postgres:15-alpine", "postgres:15")
    words = "SELECT chr(65 + n % 26 + n % 2 * 32) || n AS word FROM generate_series(1, 5000) n"
    psql(shop, f"CREATE TABLE t AS {words}; CREATE UNIQUE INDEX ON t (word)")
    assert psql(shop, "SELECT 'a' < 'B'") == "f"

    shop.db["image"] = "postgres:15"
    assert "`pyswarm database upgrade sorted_db`" in shop.fail("deploy", code=4)
    shop.succeed(*UPGRADE)

    assert psql(shop, "SELECT 'a' < 'B'") == "t"
    found = f"SELECT count((SELECT 1 FROM t WHERE t.word = words.word)) FROM ({words}) words"
    assert psql(shop, f"SET enable_seqscan = off; {found}") == "5000"
    shop.assert_deploy_changes_nothing()
    assert "already has PostgreSQL 15" in shop.succeed(*UPGRADE)


def test_a_role_with_an_md5_password_logs_in_after_a_load(deploy, tmp_path):
    old, new = deploy("old", "postgres:13"), deploy("new", "postgres:17")
    psql(old, "CREATE ROLE app LOGIN PASSWORD 'one'")
    old.succeed("database", "dump", "old_db", "-o", str(tmp_path / "dump"))

    new.succeed("database", "load", "new_db", "-i", str(tmp_path / "dump"))

    login = 'PGPASSWORD=$2 psql -wqAt -h "$(hostname)" -U "$1" postgres -c "SELECT current_user" 2>&1 || true'
    assert new.shell(login, "app", "one") == "app"
    assert new.shell(login, "postgres", "secret") == "postgres"
    assert "authentication failed" in new.shell(login, "app", "wrong")
    assert psql(new, "SELECT current_setting('timescaledb.restoring', true)") == ""


def test_a_hypertable_is_loaded(deploy, tmp_path):
    shop = deploy("series", "postgres:17-timescaledb")
    days = "SELECT date '2026-01-01' + n FROM generate_series(1, 30) n"
    psql(shop, "CREATE EXTENSION timescaledb; CREATE TABLE t (at timestamptz PRIMARY KEY)")
    psql(shop, f"SELECT create_hypertable('t', 'at'); INSERT INTO t {days}")
    shop.succeed("database", "dump", "series_db", "-o", str(tmp_path / "dump"))

    shop.succeed("database", "load", "series_db", "-i", str(tmp_path / "dump"))

    psql(shop, "INSERT INTO t VALUES ('2027-01-01')")
    rows = "SELECT count(*), (SELECT count(*) FROM ONLY t), current_setting('timescaledb.restoring') FROM t"
    assert psql(shop, rows) == "31|0|off"


def test_mariadb_without_roots_password_is_dumped_only_for_the_app(deploy, tmp_path):
    variables = {"DATABASE": "shop", "USER": "shop", "PASSWORD": "secret", "RANDOM_ROOT_PASSWORD": "1"}
    shop = deploy("random", "mariadb:11.8", environment={f"MARIADB_{k}": v for k, v in variables.items()})
    mariadb(shop, HISTORY)
    dump = ("database", "dump", "random_db", "-o", str(tmp_path / "dump"))

    assert "`--app-only`" in shop.fail(*dump)
    assert not (tmp_path / "dump").exists()
    shop.succeed(*dump, "--app-only")

    mariadb(shop, "DROP TABLE prices")
    shop.succeed("database", "load", "random_db", "-i", str(tmp_path / "dump"))
    assert mariadb(shop, PRICES) == "20\t10,20"


def test_mariadb_keeps_its_history_and_is_not_upgraded_to_a_failing_health_check(deploy, tmp_path):
    check = {"test": "mysqladmin ping -h 127.0.0.1 || exit 1", "interval": "1s", "retries": 99}
    shop = deploy("maria", "mariadb:10.11", "mariadb:11.8", healthcheck=check)
    mariadb(shop, HISTORY)
    shop.succeed("database", "dump", "maria_db", "-o", str(tmp_path / "dump"))
    (task,) = shop.cluster.running("maria_db")

    shop.db["image"] = "mariadb:11.8"
    assert "has no mysqladmin, which its health check runs" in shop.fail(*UPGRADE)
    assert [each.id for each in shop.cluster.running("maria_db")] == [task.id]
    check["test"] = "mariadb-admin ping -h 127.0.0.1"
    shop.succeed(*UPGRADE)
    assert mariadb(shop, PRICES) == "20\t10,20"

    mariadb(shop, "DROP TABLE prices")
    shop.succeed("database", "load", "maria_db", "-i", str(tmp_path / "dump"))
    assert mariadb(shop, PRICES) == "20\t10,20"
    assert mariadb(shop, f"UPDATE prices SET price = 30; {PRICES}") == "30\t10,20,30"
    assert mariadb(shop, "INSERT IGNORE INTO prices VALUES (1, 40); SELECT count(*) FROM prices") == "1"

    columns = "b bigint unsigned AS ROW START, e bigint unsigned AS ROW END, PERIOD FOR SYSTEM_TIME (b, e)"
    mariadb(shop, f"CREATE TABLE precise (n int, {columns}) WITH SYSTEM VERSIONING")
    assert "history" in shop.fail("database", "dump", "maria_db", "-o", str(tmp_path / "incomplete"))
    assert not (tmp_path / "incomplete").exists()
