"""Runs the manual's commands for database dumps against real servers, which must be on the PATH."""

import os
import re
import shutil
import socket
import struct
import subprocess
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

import pytest

from compose.convert import convert_stack
from compose.load import load_project
from tests.no_route_out import only_loopback

pytestmark = pytest.mark.extended

GUIDE = Path(__file__).parents[2] / "docs/guides/database-dumps.md"
PASSWORD = "pa$s word"
ROWS = "create table t (n int, name text); insert into t values (1, 'ann'), (2, 'bob')"
MARIADB = 'MYSQL_PWD="$MARIADB_ROOT_PASSWORD" mariadb -u root shop -e'
MONGO = '-u root -p "$MONGO_INITDB_ROOT_PASSWORD" --authenticationDatabase admin -d shop -c t'


@dataclass(frozen=True)
class Database:
    programs: str
    serve: str
    ready: str
    fill: str
    damage: str
    read: str


DATABASES = {
    "Postgres": Database(
        programs="initdb postgres pg_dump",
        serve='initdb -N -U shop data; exec postgres -D data -k "$HOME"',
        ready="pg_isready",
        fill=f'createdb -U shop shop; psql -U shop -c "{ROWS}"',
        damage="psql -U shop -c 'update t set n = 9'",
        read="psql -U shop -c 'select * from t order by n'",
    ),
    "MariaDB": Database(
        programs="mariadb-install-db mariadbd mariadb-dump",
        serve='base=$(dirname "$(dirname "$(command -v mariadbd)")"); '
        'mariadb-install-db --no-defaults --basedir="$base" --datadir="$HOME/data" --skip-test-db '
        "--auth-root-authentication-method=normal; "
        'exec mariadbd --no-defaults --basedir="$base" --datadir="$HOME/data" --socket="$HOME/socket"',
        ready="mariadb -u root -e 'select 1'",
        fill=f'mariadb -u root -e "create database shop; use shop; {ROWS}; '
        "set password = password('$MARIADB_ROOT_PASSWORD')\"",
        damage=f"{MARIADB} 'update t set n = 9'",
        read=f"{MARIADB} 'select * from t order by n'",
    ),
    "MongoDB": Database(
        programs="mongod mongodump mongorestore",
        serve="mkdir data; exec mongod --auth --nounixsocket --dbpath data",
        ready="ss -ltn | grep :27017",
        fill=f"printf 'ann\\nbob\\n' | mongoimport {MONGO} --type csv -f name",
        damage=f"echo eve | mongoimport {MONGO} --type csv -f name --drop",
        read=f"mongoexport {MONGO} --sort '{{name: 1}}'",
    ),
}


def bson(document):
    """Encode a document of strings and lists."""
    body = b""
    for key, value in document.items():
        if isinstance(value, list):
            body += f"\4{key}\0".encode() + bson(dict(enumerate(value)))
        else:
            body += f"\2{key}\0".encode() + struct.pack("<i", len(value) + 1) + f"{value}\0".encode()
    return struct.pack("<i", len(body) + 5) + body + b"\0"


def create_mongo_root():
    """Send the command as an OP_MSG, because neither the server's nor the tools' package has a shell."""
    command = bson({"createUser": "root", "pwd": PASSWORD, "roles": ["root"], "$db": "admin"})
    with socket.create_connection(("127.0.0.1", 27017), timeout=60) as connection:
        connection.sendall(struct.pack("<5ib", 21 + len(command), 1, 0, 2013, 0, 0) + command)
        assert b"errmsg" not in connection.recv(4096)


def recipe(name, home):
    """Return the `before` command as a deploy would store it, and the script that loads its dump."""
    section = GUIDE.read_text().partition(f"## {name}\n")[2].replace("/dumps/", f"{home}/dumps/")
    volumes, load = re.findall(r"```\w+\n(.*?)```", section, re.DOTALL)[:2]
    file = home / "compose.yml"
    file.write_text("services: {db: {image: db, volumes: ['dumps:/dumps']}}\n" + volumes)
    return convert_stack(load_project([file], environ={}, project_name="shop"), "shop").volumes[
        0
    ].before, load


@pytest.fixture
def home():
    """A directory for the user nobody, because the servers refuse to run as root."""
    with tempfile.TemporaryDirectory() as directory, only_loopback():
        shutil.chown(directory, "nobody")
        Path(directory, ".my.cnf").write_text(f"[client]\nsocket={directory}/socket\n")
        yield Path(directory)


@pytest.mark.parametrize("name", DATABASES)
def test_a_dump_survives_a_failed_one_and_brings_the_rows_back(name, home):
    database, (before, load) = DATABASES[name], recipe(name, home)
    path = ":".join([*map(str, Path("/usr/lib/postgresql").glob("*/bin")), os.environ["PATH"]])
    if missing := [program for program in database.programs.split() if not shutil.which(program, path=path)]:
        pytest.skip(f"needs {', '.join(missing)}")
    logins = {
        "POSTGRES_USER": "shop",
        "MARIADB_ROOT_PASSWORD": PASSWORD,
        "MONGO_INITDB_ROOT_PASSWORD": PASSWORD,
    }
    env = {
        "PATH": path,
        "LD_LIBRARY_PATH": os.environ.get("LD_LIBRARY_PATH", ""),
        "HOME": str(home),
        "PGHOST": str(home),
    }
    env |= {"POSTGRES_DB": "shop", "MARIADB_DATABASE": "shop", "MONGO_INITDB_ROOT_USERNAME": "root", **logins}
    process = {"user": "nobody", "cwd": home, "stdin": subprocess.DEVNULL}

    def exit_code(command, **changed):
        return subprocess.call(command, env=env | changed, timeout=60, **process)

    def shell(script):
        return subprocess.check_output(["sh", "-ec", script], env=env, timeout=60, **process)

    with subprocess.Popen(["sh", "-ec", f"mkdir dumps; {database.serve}"], env=env, **process) as server:
        try:
            deadline = time.monotonic() + 120
            while exit_code(["sh", "-c", database.ready]):
                assert server.poll() is None and time.monotonic() < deadline
                time.sleep(0.3)
            if name == "MongoDB":
                create_mongo_root()
            shell(database.fill)
            rows = shell(database.read)
            assert b"ann" in rows and b"bob" in rows
            assert exit_code(before) == 0
            shell(database.damage)
            assert shell(database.read) != rows
            assert exit_code(before, **dict.fromkeys(logins, "wrong")) != 0
            assert [file.stem for file in (home / "dumps").iterdir()] == ["db"]
            shell(load)
            assert shell(database.read) == rows
        finally:
            server.terminate()
