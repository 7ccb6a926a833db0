"""`database dump`, `database load` and the setting `dump`, with real servers."""

import gzip
import json
import os
import pty
import re
import shlex
import signal
import subprocess
import sys
from dataclasses import dataclass

import pytest

from tests.databases import images
from tests.e2e.cluster import Cluster, until
from tests.e2e.contexts import context_of

pytestmark = [pytest.mark.root, pytest.mark.e2e, pytest.mark.needs("micromamba"), pytest.mark.timeout(900)]
PYSWARM = f"{shlex.quote(sys.executable)} -m cli.main"
DATA = {"postgres": "/var/lib/postgresql/data", "mongo": "/data/db"}
ROWS = "CREATE TABLE t (n int, name text); INSERT INTO t VALUES (1, 'Zoë'), (2, 'USE `shop`;');"
LOADED = ["Zoë", "USE `shop`;"]
NAMES = "SELECT name FROM t ORDER BY n"


@dataclass
class Server:
    """The service `db` of a stack. The stack's name is also that of the app's user and database."""

    cluster: Cluster
    stack: str
    engine: str

    @property
    def name(self):
        return f"{self.stack}_db"

    @property
    def password(self):
        return password_of(self.stack)

    def try_query(self, text, user=None, password=None, database=None):
        """Log in from the network, as an app does."""
        client = {
            "postgres": 'PGPASSWORD=$2 psql -wqAt -v ON_ERROR_STOP=1 -h "$(hostname)" -U "$1" -d "$3" -c "$4"',
            "mongo": 'mongosh --quiet --host "$(hostname)" -u "$1" -p "$2" --authenticationDatabase admin "$3" '
            '--eval "$4"',
        }.get(
            self.engine,
            f'MYSQL_PWD=$2 {self.engine} -N --default-character-set=utf8mb4 -h "$(hostname)" -u "$1" "$3" -e "$4"',
        )
        login = (user or self.stack, password or self.password, database or self.stack)
        return self.cluster.run_cli("exec", self.name, "sh", "-c", client, "sh", *login, text)

    def query(self, text, **login):
        result = self.try_query(text, **login)
        assert result.returncode == 0, result.stderr
        return result.stdout.splitlines()

    def wait(self):
        until(
            lambda: self.try_query("1" if self.engine == "mongo" else "SELECT 1").returncode == 0,
            "login",
            240,
        )
        return self

    def load(self, file):
        return self.cluster.run_cli("database", "load", self.name, "--input", str(file), seconds=600)


def password_of(stack):
    return f"{stack} s'ecret\"$x"


def variables_of(engine, stack):
    user, password, database = {
        "postgres": ("POSTGRES_USER", "POSTGRES_PASSWORD", "POSTGRES_DB"),
        "mongo": ("MONGO_INITDB_ROOT_USERNAME", "MONGO_INITDB_ROOT_PASSWORD", "MONGO_INITDB_DATABASE"),
    }.get(engine, [f"{engine.upper()}_{name}" for name in ("USER", "PASSWORD", "DATABASE")])
    return {user: stack, f"{password}_FILE": "/run/secrets/password", database: stack}


@pytest.fixture
def deploy(shared, tmp_path):
    """Starts a stack with a database and an app, and removes it with its volumes afterwards."""
    stacks, loaded = set(), set()

    def run(
        stack, image, environment=None, source="data", volume=None, script="", by_compose=False, **service
    ):
        if image not in loaded:
            images.load(shared, image)
            loaded.add(image)
        engine = image.partition(":")[0]
        path = "/var/lib/postgresql" if image == "postgres:18" else DATA.get(engine, "/var/lib/mysql")
        (tmp_path / f"{stack}.password").write_text(password_of(stack) + "\n")
        database = {
            "image": image,
            "environment": {**variables_of(engine, stack), **(environment or {})},
            "secrets": ["password"],
            "volumes": [f"{source}:{path}"],
            **service,
        }
        app = {"image": "busybox", "command": "sleep 100000", "stop_signal": "SIGKILL", "depends_on": ["db"]}
        project = {
            "services": {"db": database, "app": app},
            "secrets": {"password": {"file": f"{stack}.password"}},
            "volumes": {"data": volume or {}},
        }
        if script:
            project["configs"] = {"script": {"content": script}}
            database["configs"] = [{"source": "script", "target": "/docker-entrypoint-initdb.d/init.sql"}]
        (tmp_path / f"{stack}.yml").write_text(json.dumps(project))
        stacks.add(stack)
        if by_compose:
            shared.cli("compose", "-p", stack, "-f", str(tmp_path / f"{stack}.yml"), "up", "--detach")
        else:
            shared.cli("stack", "deploy", "--detach", "-p", stack, str(tmp_path / f"{stack}.yml"))
        return Server(shared, stack, engine)

    yield run
    for stack in stacks:
        shared.cli("stack", "rm", stack)
    until(lambda: not shared.tasks(), "the tasks are gone")
    if volumes := shared.cli("volume", "ls", "--quiet").split():
        shared.cli("volume", "rm", "--force", *volumes)


def shell(cluster, command):
    return subprocess.run(
        ["bash", "-o", "pipefail", "-c", command],
        env=cluster.environment,
        capture_output=True,
        text=True,
        timeout=600,
        check=False,
        start_new_session=True,
    )


def copy(source, target, options=""):
    """Run `dump | load`, and return what both have printed."""
    result = shell(
        source.cluster,
        f"{PYSWARM} database dump {options} {source.name} | {PYSWARM} database load {target.name}",
    )
    output = result.stdout + result.stderr
    assert result.returncode == 0, output
    logs = source.cluster.run_cli("service", "logs", target.name)
    assert "ecret" not in output + logs.stdout + logs.stderr
    return output


def run_printed_command(cluster, output):
    for command in re.search(r"To return to it, run `(.*)`", output)[1].split(" && "):
        cluster.cli(*command.split()[1:], *(("--accept", "writes-lost") if "--undo" in command else ()))


def at_terminal(cluster, command, answer):
    """Run a shell command at a terminal, and answer its question. Returns the exit code and the screen."""
    main, terminal = pty.openpty()
    streams = dict.fromkeys(("stdin", "stdout", "stderr"), terminal)
    with subprocess.Popen(
        ["setsid", "-cw", "sh", "-c", command], env=cluster.environment, **streams
    ) as process:
        os.close(terminal)
        screen = b""
        with open(main, "r+b", buffering=0) as file:
            while b"[y/N]" not in screen:
                screen += file.read(4096)
            file.write(answer)
            try:
                while True:
                    screen += file.read(4096)
            except OSError:  # the command has closed the terminal
                return process.wait(), screen.decode()


def test_postgres_is_copied_to_a_stack_with_other_names_and_passwords(shared, deploy):
    shop, staging = deploy("shop", "postgres:16"), deploy("staging", "postgres:16")
    shop.wait().query(
        f"{ROWS} CREATE ROLE reader LOGIN PASSWORD 'one'; CREATE ROLE worker LOGIN PASSWORD 'two';"
        "GRANT SELECT ON t TO reader, worker; GRANT reader TO worker"
    )
    staging.wait().query("CREATE TABLE old AS SELECT 7 AS n; CREATE ROLE worker LOGIN PASSWORD 'own'")

    output = copy(shop, staging)

    assert shared.running("staging_app")
    assert staging.query(NAMES) == LOADED
    assert staging.query("SELECT tableowner FROM pg_tables WHERE schemaname = 'public'") == ["staging"]
    assert staging.query(NAMES, user="reader", password="one") == LOADED
    assert staging.query(NAMES, user="worker", password="own") == LOADED
    assert staging.try_query(NAMES, user="shop", password=shop.password).returncode
    assert shared.service("shop_db").dumped_at

    run_printed_command(shared, output)
    assert staging.wait().query("SELECT n FROM old") == ["7"]


@pytest.mark.extended
def test_the_roles_that_a_dump_lacks_come_back_whole(shared, deploy, tmp_path):
    shop = deploy("shop", "postgres:16").wait()
    shop.query(f"CREATE SCHEMA app; SET search_path = app; {ROWS}")
    shared.cli("database", "dump", "shop_db", "--output", str(tmp_path / "earlier"))
    shop.query(
        """CREATE ROLE "it's :read"; CREATE ROLE app LOGIN CREATEROLE BYPASSRLS PASSWORD 'one' IN ROLE "it's :read";"""
        """GRANT USAGE ON SCHEMA app TO "it's :read"; GRANT SELECT ON app.t TO "it's :read";"""
        "ALTER ROLE app SET search_path = app, '$user'; ALTER ROLE app IN DATABASE shop SET work_mem = '7MB';"
        "ALTER DATABASE shop SET timezone = 'Asia/Tokyo'"
    )
    (tmp_path / "plain").write_text(shared.cli("exec", "shop_db", "pg_dump", "-U", "shop"))
    app = {"user": "app", "password": "one"}
    settings = (
        "SELECT rolcreaterole, rolbypassrls, current_setting('search_path'), current_setting('work_mem'), "
        "current_setting('timezone'), pg_has_role('it''s :read', 'USAGE') FROM pg_roles WHERE rolname = 'app'"
    )
    before = shop.query(settings, **app)

    result = shop.load(tmp_path / "plain")

    assert result.returncode == 0 and "left out" not in result.stderr, result.stderr
    assert "grants nothing" not in result.stderr
    assert (shop.wait().query(NAMES, **app), shop.query(settings, **app)) == (LOADED, before)

    assert "the dump grants nothing to app," in shop.load(tmp_path / "earlier").stderr
    assert shop.wait().query(settings, **app) == before


@pytest.mark.extended
def test_a_bad_file_or_a_no_changes_nothing(shared, deploy, tmp_path):
    shop = deploy("shop", "postgres:16").wait()
    shop.query(f"{ROWS} CREATE TABLE many AS SELECT md5(n::text) FROM generate_series(1, 50000) n")
    file = tmp_path / "dump"
    shared.cli("database", "dump", "shop_db", "--output", str(file))
    assert file.stat().st_mode & 0o777 == 0o600
    whole = file.read_bytes()
    shop.query("DELETE FROM t WHERE n = 2")
    volumes, (task,) = shared.cli("volume", "ls", "--quiet"), shared.running("shop_db")

    for content, cause in [
        (b"", "is empty"),
        (b"name,price\n", "not a dump"),
        (whole[:-200], "cut off"),
        (whole.replace(b"Zo", b"Jo"), "damaged"),
        (b"-- MySQL dump 10.13\n-- Server version\t8.4.1\n-- Dump completed\n", "the same engine"),
    ]:
        (tmp_path / "bad").write_bytes(content)
        result = shop.load(tmp_path / "bad")
        assert (result.returncode, cause in result.stderr) == (1, True), result.stderr
    code, screen = at_terminal(shared, f"cat {file} | {PYSWARM} database load shop_db", b"n\n")
    assert (code, "replaces all its databases (shop)" in screen) == (130, True), screen
    assert [each.id for each in shared.running("shop_db")] == [task.id]

    cut = shell(shared, f"head -c -200 {file} | {PYSWARM} database load shop_db")
    assert (cut.returncode, "cut off" in cut.stderr, "unchanged" in cut.stderr) == (1, True, True), cut.stderr
    assert shop.wait().query(NAMES) == ["Zoë"]
    until(lambda: shared.cli("volume", "ls", "--quiet") == volumes, "the new volume is removed")

    code, screen = at_terminal(shared, f"gzip < {file} | {PYSWARM} database load shop_db", b"y\n")
    assert code == 0, screen
    assert shop.query(NAMES) == LOADED


@pytest.mark.extended
def test_files_from_postgres_own_tools_load_into_a_later_version(shared, deploy, tmp_path):
    shop, staging = deploy("shop", "postgres:16"), deploy("staging", "postgres:18")
    shop.wait().query(ROWS)
    staging.wait()
    file = tmp_path / "dump"
    for tool in ("pg_dump --clean", "pg_dump --format=custom", "pg_dump --create", "pg_dumpall --clean"):
        assert shell(shared, f"{PYSWARM} exec shop_db {tool} -U shop > {file}").returncode == 0

        result = staging.load(file)

        assert result.returncode == 0, result.stderr
        keeps_name = "dumpall" in tool
        assert ("database staging is empty" in result.stderr) == keeps_name
        assert staging.query(NAMES, database="shop" if keeps_name else None) == LOADED, tool

    file.write_bytes(file.read_bytes().replace(b"n integer", b"n no_such_type"))
    assert 'type "no_such_type" does not exist' in staging.load(file).stderr
    assert staging.query(NAMES, database="shop") == LOADED
    back = shell(shared, f"{PYSWARM} database dump staging_db | {PYSWARM} database load shop_db")
    assert "same version or a later one" in back.stderr


@pytest.mark.extended
def test_an_operator_fills_a_new_stack_whose_init_script_is_still_running(shared, deploy, tmp_path):
    defaults = {"POSTGRES_USER": "", "POSTGRES_DB": ""}
    shop = deploy("shop", "postgres:16", defaults)
    login = {"user": "postgres", "database": "postgres"}
    until(lambda: shop.try_query("SELECT 1", **login).returncode == 0, "login")
    shop.query(f"{ROWS} CREATE ROLE app LOGIN PASSWORD 'one'; ALTER TABLE t OWNER TO app", **login)
    shared.cli("database", "dump", "shop_db", "--output", str(tmp_path / "dump"))
    shared.cli("user", "create", "dana", "--role", "operator=staging")
    home = context_of(shared, "dana", tmp_path)
    as_operator = f"PYSWARM_CONFIG={home} PYSWARM_STATE_DIR={home}/none PYSWARM_RUN_DIR={home}/none {PYSWARM}"
    script = "SELECT pg_sleep(15); CREATE ROLE app LOGIN PASSWORD 'own';"
    staging = deploy("staging", "postgres:16", defaults, script=script)
    shared.wait_running("staging_db", 1)

    result = shell(shared, f"{as_operator} database load staging_db -i {tmp_path}/dump")

    assert result.returncode == 0, result.stderr
    assert shell(shared, f"{as_operator} database dump staging_db").returncode == 0
    assert shell(shared, f"{as_operator} database dump shop_db").returncode == 5
    shared.cli("user", "rm", "dana")
    assert staging.query(NAMES, user="app", password="own", database="postgres") == LOADED


@pytest.mark.extended
def test_interrupted_commands_leave_nothing_behind(shared, deploy, tmp_path):
    shop = deploy("shop", "postgres:16").wait()
    shop.query(f"{ROWS} CREATE TABLE many AS SELECT repeat('x', 1000) FROM generate_series(1, 100000)")
    volumes = shared.cli("volume", "ls", "--quiet")

    shell(shared, f"{PYSWARM} database dump shop_db | head -c 2000000 > {tmp_path}/start")
    tools = "SELECT count(*) FROM pg_stat_activity WHERE application_name LIKE 'pg_dump%'"
    until(lambda: shop.query(tools) == ["0"], "the tool has exited")
    logs = shared.run_cli("service", "logs", "shop_db")
    assert "terminating any other active server processes" not in logs.stdout + logs.stderr

    command = [*shlex.split(PYSWARM), "database", "load", "--yes", "shop_db"]
    pipes = {"stdin": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen(command, env=shared.environment, **pipes) as load:
        load.stdin.write((tmp_path / "start").read_bytes())
        load.stdin.flush()
        load.send_signal(signal.SIGINT)
        assert load.wait(60) == 130

    until(lambda: shared.running("shop_app"), "the app runs again")
    assert shop.wait().query("SELECT count(*) FROM many") == ["100000"]
    until(lambda: shared.cli("volume", "ls", "--quiet") == volumes, "the new volume is removed")
    assert sorted(shared.cli("service", "ls", "--format", "{{.Name}}").split()) == ["shop_app", "shop_db"]


@pytest.mark.extended
@pytest.mark.parametrize("place", ["bind", "compose"])
def test_a_bind_mount_and_a_compose_project_are_loaded_and_returned_to(shared, deploy, tmp_path, place):
    (tmp_path / "data").mkdir()
    options = {"source": str(tmp_path / "data")} if place == "bind" else {"by_compose": True}
    shop = deploy("shop", "postgres:16", **options).wait()
    shop.query(ROWS)
    shared.cli("database", "dump", "shop_db", "--output", str(tmp_path / "dump"))
    shop.query("DELETE FROM t WHERE n = 2")
    (tmp_path / "dump.gz").write_bytes(gzip.compress((tmp_path / "dump").read_bytes()))

    result = shop.load(tmp_path / "dump.gz")

    assert result.returncode == 0, result.stderr
    assert shop.query(NAMES) == LOADED
    assert shared.running("shop_app")
    run_printed_command(shared, result.stderr)
    assert shop.wait().query(NAMES) == ["Zoë"]


@pytest.mark.extended
@pytest.mark.parametrize(
    ("image", "later"),
    [("mysql:8.0", "mysql:8.4"), ("mariadb:10.11", "mariadb:11.8")],
    ids=["mysql", "mariadb"],
)
def test_mysql_and_mariadb_are_copied_with_their_accounts(shared, deploy, tmp_path, image, later):
    shop = deploy("shop", image, {"MYSQL_ROOT_PASSWORD": "root one"})
    staging = deploy("staging", later, {"MYSQL_ROOT_PASSWORD": "root two"})
    shop.wait().query(f"{ROWS} CREATE VIEW v AS SELECT n, name FROM t")
    shop.query(
        "CREATE ROLE reading; GRANT SELECT ON shop.t TO reading; CREATE USER reader IDENTIFIED BY 'one';"
        "GRANT SELECT ON shop.t TO reader; GRANT reading TO reader;"
        "CREATE TRIGGER g BEFORE INSERT ON t FOR EACH ROW SET NEW.n = NEW.n + 10",
        user="root",
        password="root one",
    )
    staging.wait()

    copy(shop, staging)

    assert staging.query(NAMES) == LOADED
    assert staging.query("SELECT name FROM v ORDER BY n") == LOADED
    assert staging.query(NAMES, user="reader", password="one") == LOADED
    assert staging.query(NAMES, user="root", password="root two") == LOADED
    assert staging.query("INSERT INTO t VALUES (3, ''); SELECT max(n) FROM t") == ["13"]

    tool = f"MYSQL_PWD='root one' {'mysqldump' if shop.engine == 'mysql' else 'mariadb-dump'} -u root"
    own = f'{PYSWARM} exec shop_db sh -c "{tool} --all-databases" > {tmp_path}/all.sql'
    assert shell(shared, own).returncode == 0
    result = shop.load(tmp_path / "all.sql")
    assert result.returncode == 0, result.stderr
    assert shop.query(NAMES) == LOADED


@pytest.mark.extended
@pytest.mark.parametrize("image", ["mysql:8.4", "mariadb:11.8"])
def test_a_random_root_password_does_not_hinder_a_copy(deploy, image):
    variables = {f"{image.partition(':')[0].upper()}_RANDOM_ROOT_PASSWORD": "1"}
    shop, staging = deploy("shop", image, variables), deploy("staging", image, variables)
    shop.wait().query(f"{ROWS} CREATE VIEW v AS SELECT n, name FROM t")
    staging.wait()

    refused = shop.cluster.run_cli("database", "dump", shop.name)
    assert (refused.returncode, refused.stdout, "--app-only" in refused.stderr) == (1, "", True)
    assert "has no accounts" in copy(shop, staging, "--app-only")

    assert staging.query("SELECT name FROM v ORDER BY n") == LOADED
    without_password = staging.cluster.run_cli(
        "exec", staging.name, staging.engine, "-u", "root", "-e", "DO 1"
    )
    assert "Access denied" in without_password.stderr


@pytest.mark.extended
def test_mongodb_is_copied_with_its_users(deploy):
    shop, staging = deploy("shop", "mongo:8.0"), deploy("staging", "mongo:8.0")
    shop.wait().query(
        "db.t.insertOne({name: 'Zoë'}); db.t.createIndex({name: 1});"
        "db.getSiblingDB('admin').createUser({user: 'reader', pwd: 'one', roles: ['readAnyDatabase']})"
    )
    staging.wait().query(
        "db.old.insertOne({}); db.getSiblingDB('admin').createUser({user: 'shop', pwd: 'own', roles: ['root']})"
    )

    copy(shop, staging)

    read = "print(db.t.findOne().name, db.t.getIndexes().length, db.old.countDocuments())"
    assert staging.query(read) == ["Zoë 2 0"]
    assert staging.query(read, user="reader", password="one") == ["Zoë 2 0"]
    assert staging.query(read, user="shop", password="own") == ["Zoë 2 0"]


@pytest.mark.extended
@pytest.mark.parametrize("image", ["mysql:8.4", "mariadb:11.8", "mongo:8.0"])
def test_a_refresh_leaves_only_stagings_passwords(shared, deploy, image):
    shop, staging = (
        deploy(name, image, {"MYSQL_ROOT_PASSWORD": name}).wait() for name in ("shop", "staging")
    )
    is_mongo = shop.engine == "mongo"
    for server, user in ((shop, "reader"), (shop, "worker"), (staging, "worker")):
        name = server.stack
        if is_mongo:
            server.query(
                f"db.getSiblingDB('admin').createUser({{user: '{user}', pwd: '{name}', roles: ['root']}})"
            )
        else:
            grant = f"CREATE USER {user} IDENTIFIED BY '{name}'; GRANT SELECT ON *.* TO {user}"
            server.query(grant, user="root", password=name)
    shop.query("db.t.insertOne({name: 'Zoë'})" if is_mongo else ROWS)

    shared.cli("stack", "restore", "staging", "--from", "shop", "--accept", "data-replaced")

    read = "print(db.t.findOne().name)" if is_mongo else NAMES
    assert staging.wait().query(read)[0] == staging.query(read, user="worker", password="staging")[0] == "Zoë"
    for user, password in (("shop", shop.password), ("reader", "shop"), ("worker", "shop"), ("root", "shop")):
        assert staging.try_query(read, user=user, password=password).returncode


@pytest.mark.extended
def test_mongodb_without_any_variable_is_loaded(shared, deploy, tmp_path):
    shop = deploy("shop", "mongo:7.0", dict.fromkeys(variables_of("mongo", "shop"), ""))
    tool = ("exec", "--interactive", "shop_db")
    until(
        lambda: shared.run_cli(*tool, "mongoimport", "-d", "a", "-c", "t", input='{"n":1}').returncode == 0,
        "import",
    )
    shared.cli("database", "dump", "shop_db", "--output", str(tmp_path / "dump"))
    assert shell(shared, f"{PYSWARM} exec shop_db mongodump --archive > {tmp_path}/own").returncode == 0
    (tmp_path / "cut").write_bytes((tmp_path / "own").read_bytes()[:-20])
    shared.cli(*tool, "mongoimport", "-d", "a", "-c", "t", input='{"n":2}')

    assert "is unchanged" in shop.load(tmp_path / "cut").stderr
    for name in ("dump", "own"):
        result = shop.load(tmp_path / name)
        assert result.returncode == 0, result.stderr
        assert json.loads(shared.cli(*tool, "mongoexport", "-d", "a", "-c", "t"))["n"] == 1


@pytest.mark.extended
@pytest.mark.needs("restic")
def test_each_backup_gets_a_dump_that_loads(shared, deploy, tmp_path):
    shared.cli("secret", "create", "restic", "-", input="RESTIC_PASSWORD=12345")
    settings = {
        "backup": {"to": str(tmp_path / "restic"), "secret": "restic", "every": "0s"},
        "before": "touch /tmp/before",
    }
    try:
        shop = deploy("shop", "postgres:16", volume={"x-pyswarm": settings}, **{"x-pyswarm": {"dump": True}})
        shop.wait().query(ROWS)
        shared.cli("volume", "backup", "shop_data")
        shared.cli("exec", "shop_db", "test", "-e", "/tmp/before")
        shop.query("DELETE FROM t")

        result = shell(
            shared, f"{PYSWARM} database dump --snapshot latest shop_db | {PYSWARM} database load shop_db"
        )

        assert result.returncode == 0, result.stderr
        assert shop.query(NAMES) == LOADED
        shop.query("DELETE FROM t")
        shared.cli("volume", "restore", "shop_data")
        assert shop.wait().query(NAMES) == LOADED

        shared.cli("exec", "shop_db", "sh", "-c", 'rm "$(command -v pg_dumpall)"')
        failed = shared.run_cli("volume", "backup", "shop_data")
        assert (failed.returncode, "only the files were saved" in failed.stderr) == (1, True), failed.stderr
        missing = shared.run_cli("database", "dump", "--snapshot", "latest", "shop_db")
        assert (missing.stdout, "does not contain a dump" in missing.stderr) == ("", True), missing.stderr
        [older] = re.findall(r"--snapshot\s+(\w+)", missing.stderr)
        shared.cli("database", "dump", "--snapshot", older, "shop_db", "--output", str(tmp_path / "dump"))
    finally:
        shared.cli("stack", "rm", "shop")
        shared.cli("secret", "rm", "restic", ok=False)
