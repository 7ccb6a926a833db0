"""Which server an image runs, and which files it can open."""

import pytest

from pyswarm.objects import DatabaseFiles
from pyswarm.rules.data.versions import Mismatch, Obstacle, Server, find_obstacle, find_server

DIGEST = "@sha256:" + "a" * 64


@pytest.mark.parametrize(
    ("image", "env", "server"),
    [
        ("postgres:17", [], "PostgreSQL 17"),
        (f"docker.io/library/postgres:16.4-alpine3.20{DIGEST}", [], "PostgreSQL 16.4"),
        ("postgres:18beta1", [], "PostgreSQL 18"),
        ("mirror.example:5000/postgis/postgis:16-3.4", [], "PostgreSQL 16"),
        ("pgvector/pgvector:0.8.0-pg17", [], "PostgreSQL 17"),
        ("timescale/timescaledb-ha:pg16.4-ts2.17", [], "PostgreSQL 16"),
        ("bitnami/postgresql:15.4.0-debian-11-r45", [], "PostgreSQL 15.4.0"),
        ("mysql:8.0-debian", [], "MySQL 8.0"),
        ("mongo:7-jammy", [], "MongoDB 7"),
        ("valkey/valkey:8-alpine", [], "Valkey 8"),
        ("postgres", ["PG_MAJOR=18"], "PostgreSQL 18"),
        ("shop-db", ["PATH=/bin", "PG_MAJOR=16"], "PostgreSQL 16"),
        ("team/postgres:2", ["PG_MAJOR=16"], "PostgreSQL 16"),
        ("mariadb:lts", ["MARIADB_VERSION=1:11.4.3+maria~ubu2404"], "MariaDB 11.4.3"),
        ("mysql", ["MYSQL_MAJOR=innovation", "MYSQL_VERSION=9.1.0-1.el9"], "MySQL 9.1.0"),
        ("postgres", [], None),
        ("postgres:alpine", [], None),
        (f"postgres{DIGEST}", [], None),
        ("team/postgres:20240101", [], None),
        ("registry.example/postgres:1.2", [], None),
        ("team/mysql:2", [], None),
        ("team/redis:0.3.1", [], None),
        ("ankane/pgvector:v0.5.1", [], None),
        ("pgautoupgrade/pgautoupgrade:17-alpine", ["PG_MAJOR=17"], None),
        ("postgrest/postgrest:12", [], None),
        ("Not An Image", [], None),
    ],
)
def test_an_image_states_its_server(image, env, server):
    found = find_server(image, env)
    assert (found and str(found)) == server


CONVERSION = Obstacle(Mismatch.NEEDS_CONVERSION)
DOWNGRADE = Obstacle(Mismatch.DOWNGRADE)
OTHER_ENGINE = Obstacle(Mismatch.OTHER_ENGINE)


def first(version):
    return Obstacle(Mismatch.SKIPS_SERIES, version)


@pytest.mark.parametrize(
    ("files", "server", "obstacle"),
    [
        ("postgresql 16", "postgresql 16.9", None),
        ("postgresql 16", "postgresql 17", CONVERSION),
        ("postgresql 9.5", "postgresql 9.6.24", CONVERSION),
        ("postgresql 9.6", "postgresql 9", None),
        ("postgresql 17", "postgresql 16", DOWNGRADE),
        ("postgresql ", "postgresql 17", None),
        ("postgresql 16", "redis 7", None),
        ("mysql 5.7.44", "mysql 8.0", None),
        ("mysql 5.7.44", "mysql 8", first("8.0")),
        ("mysql 8.0.36", "mysql 8.4", None),
        ("mysql 8.0.36", "mysql 9.1", first("8.4")),
        ("mysql 8.4.3", "mysql 26.7", first("9.7")),
        ("mysql 8.4.3", "mysql 8.4.0", None),
        ("mysql 8.4.3", "mysql 8.0", DOWNGRADE),
        ("mysql 5.7.44", "mariadb 10.11", None),
        ("mysql 8.0.36", "mariadb 11", OTHER_ENGINE),
        ("mariadb ", "mysql 8.4", OTHER_ENGINE),
        ("mariadb 10.5.1", "mariadb 11.8", None),
        ("mariadb 11.4.3", "mariadb 10.11", DOWNGRADE),
        ("mariadb 12.2.1", "mariadb 12", None),
        ("mongodb 6.0", "mongodb 7", None),
        ("mongodb 4.4", "mongodb 7", first("5.0")),
        ("mongodb 7.0", "mongodb 8.2", first("8.0")),
        ("mongodb 8.0", "mongodb 9.0", None),
        ("mongodb 8.0", "mongodb 7.0", DOWNGRADE),
        ("mongodb 8.0", "mongodb 8.3", None),
        ("mongodb 8.2", "mongodb 8.3", None),
        ("mongodb 8.2", "mongodb 9.0", first("8.3")),
        ("mongodb 8.3", "mongodb 9.0", None),
        ("mongodb 9.1", "mongodb 9.3", first("9.2")),
        ("redis 8.8.0", "redis 8.6", DOWNGRADE),
        ("redis 8.10.1", "redis 8.8", DOWNGRADE),
        ("redis 8.12.2", "redis 8.10", DOWNGRADE),
        ("redis 8.14.0", "redis 8.12", DOWNGRADE),
        ("redis 8.14.0", "redis 8", None),
        ("redis 6.2.14", "redis 5", None),
        ("redis 8.2.1", "redis 7", None),
        ("redis 7.2.4", "redis 7.0", DOWNGRADE),
        ("redis 7.2.4", "valkey 8", None),
        ("redis 7.4.0", "valkey 9", OTHER_ENGINE),
        ("valkey 9.0.0", "valkey 8.1", DOWNGRADE),
        ("valkey 8.1.0", "redis 7.2", None),
    ],
)
def test_a_server_opens_the_files_that_its_vendor_supports(files, server, obstacle):
    engine, version = files.split(" ")
    assert find_obstacle(DatabaseFiles(engine=engine, version=version), Server(*server.split())) == obstacle
