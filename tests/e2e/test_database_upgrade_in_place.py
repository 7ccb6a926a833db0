"""`pyswarm database upgrade` with real servers of MySQL, MariaDB and MongoDB."""

import pytest

from tests.databases import images
from tests.e2e.database_upgrades import Project

pytestmark = [
    pytest.mark.root,
    pytest.mark.e2e,
    pytest.mark.extended,
    pytest.mark.needs("micromamba"),
    pytest.mark.timeout(1200),
]
UPGRADE = ("database", "upgrade", "db")
TABLES = """
CREATE TABLE orders (id INT PRIMARY KEY); INSERT INTO orders VALUES (1), (2), (3);
CREATE TABLE `it's ``odd` (id INT) ENGINE = MyISAM; INSERT INTO `it's ``odd` VALUES (1);
CREATE VIEW newest AS SELECT MAX(id) AS id FROM orders;
"""
LEGACY = "CREATE USER legacy IDENTIFIED WITH mysql_native_password BY 'old';"


@pytest.fixture
def deploy(shared, tmp_path):
    made = []

    def deploy(old, new, script, **db):
        images.load(shared, old, new)
        name, content = script
        (tmp_path / "init").mkdir()
        (tmp_path / "init" / name).write_text(content)
        db["volumes"].append("./init:/docker-entrypoint-initdb.d:ro")
        db["healthcheck"] = {"test": db.pop("check"), "interval": "2s", "timeout": "30s", "retries": 200}
        project = Project(shared, tmp_path, old.partition(":")[0], {"image": old, "restart": "always", **db})
        made.append(project)
        project.succeed("deploy")
        project.db["image"] = new
        return project

    yield deploy
    for project in made:
        project.remove()


def deploy_sql(deploy, old, new, client, script, root="RANDOM_ROOT_PASSWORD"):
    environment = {root: "1", "DATABASE": "shop", "USER": "app", "PASSWORD": "secret"}
    login = f"MYSQL_PWD=secret {client} -h 127.0.0.1 -u app -N shop"
    project = deploy(
        old,
        new,
        ("1.sql", script),
        environment={f"MYSQL_{name}": value for name, value in environment.items()},
        volumes=["data:/var/lib/mysql"],
        command="--max-connections=55",
        check=f"{login} -e 'DO 1'",
    )
    return project, lambda statement: project.shell(f'{login} -e "$1"', statement).split()


def test_mysql_is_upgraded_once_every_account_can_log_in(deploy):
    project, sql = deploy_sql(deploy, "mysql:8.0", "mysql:8.4", "mysql", TABLES + LEGACY)

    error = project.fail(*UPGRADE)
    assert "would lock out 'legacy'@'%'" in error and "its services run again" in error
    assert sql("SELECT LEFT(VERSION(), 3), id FROM newest") == ["8.0", "3"]

    project.db["command"] += " --mysql-native-password=ON"
    assert "4 rows in 2 tables, as before" in project.succeed(*UPGRADE)
    assert sql("SELECT LEFT(VERSION(), 3), id FROM newest") == ["8.4", "3"]
    project.assert_deploy_changes_nothing()

    assert "is newer than MySQL 8.0" in project.fail(*UPGRADE, "--image", "mysql:8.0")
    project.succeed(*UPGRADE, "--revert")
    assert sql("SELECT LEFT(VERSION(), 3), id FROM newest") == ["8.0", "3"]


def test_with_roots_password_the_plan_finds_the_accounts_that_would_be_locked_out(deploy):
    project, _ = deploy_sql(deploy, "mysql:8.0", "mysql:8.4", "mysql", LEGACY, root="ROOT_PASSWORD")

    assert "would lock out 'legacy'@'%'" in project.fail(*UPGRADE, "--dry-run")
    project.db["command"] += " --mysql-native-password=ON"
    project.succeed(*UPGRADE, "--dry-run")


def test_mariadb_gets_its_upgrade_program(deploy):
    project, sql = deploy_sql(deploy, "mariadb:10.11", "mariadb:11.8", "mariadb", TABLES)

    assert "4 rows in 2 tables, as before" in project.succeed(*UPGRADE)

    assert sql("SELECT LEFT(VERSION(), 4), id, @@max_connections FROM newest") == ["11.8", "3", "55"]
    assert project.shell("cat /var/lib/mysql/mariadb_upgrade_info").startswith("11.8.")
    project.assert_deploy_changes_nothing()


def test_mongodb_gets_both_compatibility_versions_in_turn(deploy):
    script = """
    db.orders.insertMany([{}, {}, {}]);
    db.createView("all", "orders", []);
    db.adminCommand({setFeatureCompatibilityVersion: "6.0", confirm: true});
    """
    project = deploy(
        "mongo:7.0",
        "mongo:8.0",
        ("1.js", script),
        environment={"MONGO_INITDB_ROOT_USERNAME": "root", "MONGO_INITDB_ROOT_PASSWORD": "secret"},
        volumes=["data:/data/db"],
        check="grep -q bind_ip_all /proc/1/cmdline && grep -q ':6989 00000000:0000 0A' /proc/net/tcp",  # port 27017
    )

    assert "3 rows in 1 table, as before" in project.succeed(*UPGRADE)

    version = "db.adminCommand({getParameter: 1, featureCompatibilityVersion: 1}).featureCompatibilityVersion.version"
    question = f"print({version}, db.all.countDocuments())"
    login = "mongosh --quiet -u root -p secret --authenticationDatabase admin"
    assert project.shell(f'{login} --eval "$1"', question) == "8.0 3"
    project.assert_deploy_changes_nothing()
