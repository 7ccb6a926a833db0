"""A node tells what a mount holds from a few names and headers."""

import os
import sqlite3
from contextlib import closing

import pytest

from node_agent.interfaces import Finding
from node_agent.task_storage.inspection import inspect
from pyswarm.objects import DatabaseFiles

REDO_LOG = bytes(16)
BUILD_INFO = b"\3buildInfo\0....\2version\0\7\0\0\0"
SQLITE = b"SQLite format 3\0".ljust(96) + (3040001).to_bytes(4)
HISTORY = b'{"file_format":"1","upgrade_history":[{"version":"8.4.2"},{"version":"8.4.10"}]}'


def fill(root, files):
    for name, content in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_bytes(content)


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        ({"PG_VERSION": b"16\n", "base/1/PG_VERSION": b"16\n"}, ("postgresql", "16", "")),
        ({"PG_VERSION": b"9.6\n"}, ("postgresql", "9.6", "")),
        ({"PG_VERSION": b""}, ("postgresql", "", "")),
        ({"data/PG_VERSION": b"17\n", "18/docker/PG_VERSION": b"18\n"}, ("postgresql", "18", "18/docker")),
        ({"ibdata1": b"", "mysql_upgrade_history": HISTORY}, ("mysql", "8.4.10", "")),
        ({"ibdata1": b"", "#innodb_redo/#ib_redo9": REDO_LOG + b"MySQL 8.0.36\0"}, ("mysql", "8.0.36", "")),
        ({"ibdata1": b"", "aria_log_control": b""}, ("mariadb", "", "")),
        (
            {
                "ibdata1": b"",
                "aria_log_control": b"",
                "ib_logfile0": REDO_LOG + b"MariaDB 10.11.6\0",
                "mariadb_upgrade_info": b"11.4.2-MariaDB",
            },
            ("mariadb", "11.4.2", ""),
        ),
        (
            {
                "WiredTiger": b"",
                "diagnostic.data/metrics.2025-01": BUILD_INFO + b"8.0.11\0",
                "diagnostic.data/metrics.2026-01": BUILD_INFO + b"7.0.14\0",
            },
            ("mongodb", "7.0.14", ""),
        ),
        ({"dump.rdb": b"REDIS0010\xfa\tredis-ver\x067.0.15"}, ("redis", "7.0.15", "")),
        ({"appendonlydir/a.1.base.rdb": b"REDIS0011\xfa\nvalkey-ver\x058.1.0"}, ("valkey", "8.1.0", "")),
        ({"backups/dump.rdb": b"REDIS0010"}, None),
        ({"photos/Thumbs.db": b"pictures", "notes.txt": b"text"}, None),
        ({"data/mosquitto.db": b"\0mosquitto db"}, ("embedded", "", "data")),
        ({"queues/common/000002.ldb": b"rows"}, ("embedded", "", "queues/common")),
        ({"database": SQLITE, "other.duckdb": b"rows"}, ("sqlite", "3.40.1", "")),
        ({"data/master.mdf": b""}, ("sqlserver", "", "data")),
        ({"_dbs.couch": b""}, ("couchdb", "", "")),
        ({"databases/neo4j/neostore": b""}, ("neo4j", "", "databases/neo4j")),
    ],
)
def test_a_database_is_recognized(tmp_path, files, expected):
    fill(tmp_path, files)
    database = expected and DatabaseFiles(**dict(zip(("engine", "version", "path"), expected, strict=True)))
    assert inspect(tmp_path) == Finding(True, database)


def test_sqlite_counts_in_a_directory_and_as_the_mounted_file(tmp_path):
    (tmp_path / "app").mkdir()
    with closing(sqlite3.connect(tmp_path / "app/app.sqlite3")) as connection:
        connection.execute("create table t (n)")
    found = {"engine": "sqlite", "version": sqlite3.sqlite_version}
    assert inspect(tmp_path).database == DatabaseFiles(**found, path="app")
    assert inspect(tmp_path / "app/app.sqlite3").database == DatabaseFiles(**found)


@pytest.mark.parametrize(
    "path",
    [
        "Library/Application Support/Plex Media Server/Plug-in Support/Databases",
        "www/freshrss/data/users/ann",
    ],
)
def test_deep_sqlite_is_found_among_many_uploads(tmp_path, path):
    fill(tmp_path, {f"Albums/{number}/cover.jpg": b"picture" for number in range(200)})
    fill(tmp_path, {f"{path}/{number}.jpg": b"picture" for number in range(50)} | {f"{path}/store": SQLITE})
    assert inspect(tmp_path).database == DatabaseFiles(engine="sqlite", version="3.40.1", path=path)


def test_only_the_mounted_part_counts(tmp_path):
    fill(tmp_path, {"db/ibdata1": b"", "uploads/logo": b""})
    assert inspect(tmp_path, "db").database.engine == "mysql"
    assert inspect(tmp_path, "uploads") == Finding(True)


def test_a_new_file_system_or_a_placeholder_is_no_content(tmp_path):
    (tmp_path / "lost+found").mkdir()
    (tmp_path / ".gitkeep").touch()
    assert inspect(tmp_path) == inspect(tmp_path / ".gitkeep") == Finding()


def test_empty_directories_are_no_content(tmp_path):
    (tmp_path / "client_temp/0").mkdir(parents=True)
    assert not inspect(tmp_path).has_content
    (tmp_path / "client_temp/0/upload").touch()
    assert inspect(tmp_path).has_content


def test_links_and_pipes_are_not_opened(tmp_path):
    fill(tmp_path, {"outside/PG_VERSION": b"16\n", "data/a/other": b""})
    (tmp_path / "data/a/PG_VERSION").symlink_to(tmp_path / "outside/PG_VERSION")
    (tmp_path / "data/link").symlink_to(tmp_path / "outside")
    os.mkfifo(tmp_path / "data/app.db")
    assert inspect(tmp_path / "data").database == DatabaseFiles(engine="postgresql", path="a")
