"""The images of `tests/databases` behave like the official ones, on which the other tests of databases rely."""

import json
import re

import pytest

from tests.databases import images
from tests.e2e.cluster import until

pytestmark = [
    pytest.mark.root,
    pytest.mark.e2e,
    pytest.mark.extended,
    pytest.mark.needs("micromamba"),
    pytest.mark.timeout(900),
]
PASSWORD = "pa s'word"


@pytest.fixture
def deploy(shared, tmp_path):
    """Deploys the service `images_db`, with the secret `password` and one init script."""

    def run(image, script="", **service):
        images.load(shared, image)
        (tmp_path / "password").write_text(PASSWORD + "\n")
        target = "/docker-entrypoint-initdb.d/fill." + ("js" if image.startswith("mongo") else "sql")
        mounted = {"secrets": ["password"], "configs": [{"source": "script", "target": target}]}
        project = {
            "services": {"db": {"image": image, **mounted, **service}},
            "secrets": {"password": {"file": "password"}},
            "configs": {"script": {"content": script + "\n"}},
        }
        (tmp_path / "compose.yml").write_text(json.dumps(project))
        shared.cli("stack", "deploy", "--detach", "-c", str(tmp_path / "compose.yml"), "images")

    yield run
    shared.cli("stack", "rm", "images")


def output_of(cluster, command):
    """Return the output of a shell command in the database's container, once it succeeds."""
    return until(lambda: cluster.cli("exec", "images_db", "sh", "-c", command, ok=False).strip(), command)


@pytest.mark.parametrize("major", [15, 16, 17, 18])
def test_postgres_initializes_from_its_variables(shared, deploy, major):
    environment = {"POSTGRES_USER": "shop", "POSTGRES_PASSWORD_FILE": "/run/secrets/password"}
    script = (
        "CREATE EXTENSION hstore; CREATE EXTENSION pgcrypto; CREATE TABLE t AS SELECT 'a=>1'::hstore AS h;"
    )
    deploy(f"postgres:{major}", script, environment=environment)

    query = "SELECT h -> 'a', current_setting('data_directory'), datcollate FROM t, pg_database LIMIT 1"
    over_tcp = f'psql -wAt -h "$(hostname)" -U shop -c "{query}"'
    data = "/var/lib/postgresql/" + ("18/docker" if major == 18 else "data")
    assert (
        output_of(shared, f'PGPASSWORD="$(cat /run/secrets/password)" {over_tcp}') == f"1|{data}|en_US.utf8"
    )
    assert "no password supplied" in output_of(shared, f"{over_tcp} 2>&1")
    for socket in ("", "-h /var/run/postgresql"):
        assert output_of(shared, f"psql -wAt {socket} -U shop -c 'SELECT current_user'") == "shop"


def test_postgres_18_refuses_a_mount_at_the_old_place(shared, deploy):
    deploy("postgres:18", environment={"POSTGRES_PASSWORD": "x"}, volumes=["/var/lib/postgresql/data"])

    def log():
        result = shared.run_cli("service", "logs", "images_db")
        return result.stdout + result.stderr

    until(lambda: "does not use the mount" in log(), "the entrypoint refuses")


@pytest.mark.parametrize("image", ["mysql:8.0", "mysql:8.4", "mariadb:10.11", "mariadb:11.8"])
def test_mysql_and_mariadb_initialize_from_their_variables(shared, deploy, image):
    client = image.partition(":")[0]
    variables = {
        "RANDOM_ROOT_PASSWORD": "1",
        "DATABASE": "shop",
        "USER": "ann",
        "PASSWORD_FILE": "/run/secrets/password",
    }
    environment = {f"{client.upper()}_{name}": value for name, value in variables.items()}
    deploy(image, "CREATE TABLE t AS SELECT 7 AS n;", environment=environment)

    query = f'{client} -N -h "$(hostname)" -u ann shop -e "SELECT n FROM t"'
    assert output_of(shared, f'MYSQL_PWD="$(cat /run/secrets/password)" {query}') == "7"
    assert "Access denied" in output_of(shared, f"{client} -u root -e 'DO 1' 2>&1")
    generated = re.search(r"GENERATED ROOT PASSWORD: (\S+)", shared.cli("service", "logs", "images_db"))[1]
    assert (
        output_of(shared, f"MYSQL_PWD={generated} {client} -N -e 'SELECT current_user()'") == "root@localhost"
    )


@pytest.mark.needs("npm")
@pytest.mark.parametrize("image", ["mongo:7.0", "mongo:8.0"])
def test_mongo_initializes_from_its_variables(shared, deploy, image):
    variables = {"ROOT_USERNAME": "ann", "ROOT_PASSWORD_FILE": "/run/secrets/password", "DATABASE": "shop"}
    environment = {f"MONGO_INITDB_{name}": value for name, value in variables.items()}
    deploy(image, "db.t.insertOne({_id: 7})", environment=environment)

    export = 'mongoexport -h "$(hostname)" -d shop -c t'
    login = '-u ann -p "$(cat /run/secrets/password)" --authenticationDatabase admin'
    assert output_of(shared, f"{export} {login}") == '{"_id":7}'
    assert "requires authentication" in output_of(shared, f"{export} 2>&1")
