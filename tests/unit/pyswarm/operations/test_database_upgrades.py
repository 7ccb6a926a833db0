"""What a database's upgrade decides from specs and versions. tests/e2e/test_database_upgrade*.py run the servers."""

from dataclasses import replace

import pytest

from pyswarm.errors import Conflict, Invalid
from pyswarm.identity.stack_names import stack_labels
from pyswarm.objects import DatabaseFiles, MountContent, Service
from pyswarm.operations.databases.upgrade import postgresql
from pyswarm.operations.databases.upgrade.containers import (
    Place,
    list_changed_settings,
    place_of,
    with_server_of,
)
from pyswarm.operations.databases.upgrade.mysql import find_removed_options
from pyswarm.operations.databases.upgrade.planning import (
    find_old_library,
    find_usable_space,
    require_one_step,
)
from pyswarm.operations.databases.upgrade.running import require_equal_counts
from pyswarm.operations.databases.upgrade.writers import uses_database
from pyswarm.rules.data.versions import Server
from pyswarm.specs import ContainerSpec, Mount, ServiceSpec, TaskSpec


def spec(name="shop_db", **container):
    return ServiceSpec(
        name=name, labels=stack_labels("shop"), task=TaskSpec(container=ContainerSpec(**container))
    )


@pytest.mark.parametrize(
    ("engine", "old", "new", "refusal"),
    [
        ("postgresql", "13", "18", None),
        ("postgresql", "17", "16", "newer than PostgreSQL 16"),
        ("mysql", "5.7.44", "8.0.40", None),
        ("mysql", "5.7.44", "8.4.2", "upgrade to 8.0 first"),
        ("mysql", "8.0.40", "9.1.0", "upgrade to 8.4 first"),
        ("mariadb", "10.6.1", "11.8.2", None),
        ("mongodb", "6.0.1", "8.0.4", "upgrade to 7.0 first"),
    ],
)
def test_no_required_version_is_skipped(engine, old, new, refusal):
    step = (Service(id="s", spec=spec()), DatabaseFiles(engine=engine, version=old), Server(engine, new))
    if refusal is None:
        assert require_one_step(*step) is None
    else:
        with pytest.raises(Invalid, match=refusal):
            require_one_step(*step)


def test_another_c_library_in_the_same_version_needs_a_conversion():
    service = Service(id="s", spec=spec(image="postgres:17-alpine"))
    files = DatabaseFiles(engine="postgresql", version="17")
    content = MountContent(target="/var/lib/postgresql/data", database=files)
    debian = replace(spec(image="db").task, image_env=("PG_MAJOR=17", "PG_VERSION=17.5-1.pgdg120+1"))
    assert find_old_library(service, content, debian) == "musl"
    assert not find_old_library(service, content, spec(image="postgres:18").task)
    assert not find_old_library(service, content, spec(image="postgres:17.6-alpine").task)


@pytest.mark.parametrize(
    ("after", "difference"),
    [({"shop.orders": 2}, "had 3 rows and has 2"), ({}, "had 3 rows and has none")],
)
def test_a_table_that_has_lost_rows_stops_the_upgrade(after, difference):
    with pytest.raises(Conflict, match=f"shop.orders {difference}"):
        require_equal_counts({"shop.orders": 3}, after)


@pytest.mark.parametrize(
    ("variable", "is_writer"),
    [
        ("DB_HOST=db", True),
        ("URL=postgres://app:secret@db:5432/shop", True),
        ("DSN=host=shop_db user=app", True),
        ("URL=db://elsewhere/db", False),
        ("HOST=dbproxy", False),
    ],
)
def test_a_service_that_names_the_host_is_paused(variable, is_writer):
    assert uses_database(spec("shop_web", env=(variable,)), spec()) is is_writer


def test_a_service_that_shares_a_written_volume_is_paused():
    socket, scripts = (
        Mount(source="socket", target="/run"),
        Mount(source="scripts", target="/init", read_only=True),
    )
    database = spec(mounts=(socket, scripts))
    assert uses_database(spec("shop_web", mounts=(socket,)), database)
    assert not uses_database(spec("shop_web", mounts=(scripts,)), database)


def test_a_path_is_stored_in_its_innermost_mount():
    mounts = [
        Mount(source="data", target="/db", volume_subpath="part"),
        Mount(type="tmpfs", target="/db/tmp"),
    ]
    assert place_of(mounts, "/db/18/docker") == Place("data", "/part/18/docker")
    assert place_of(mounts, "/db/tmp/a") is None


def test_only_the_servers_settings_are_taken_from_the_file():
    old = spec(image="postgres:17", hostname="old", mounts=(Mount(source="data", target="/db/data"),))
    mounts = (Mount(source="data", target="/db"), Mount(source="new", target="/new"))
    edited = spec(image="postgres:18", hostname="new", env=("A=1",), mounts=mounts)
    assert with_server_of(old, edited) == spec(
        image="postgres:18", hostname="old", env=("A=1",), mounts=mounts[:1]
    )


def test_the_plan_names_the_changed_settings_without_their_values():
    old = ContainerSpec(args=("-N", "5"), env=("KEPT=1", "PASSWORD=old", "GONE=1"))
    new = ContainerSpec(env=("PASSWORD=new", "KEPT=1"))
    assert list_changed_settings(old, new) == ["the command", "variable GONE", "variable PASSWORD"]


def test_the_plan_leaves_the_reserve_of_the_node_alone():
    assert find_usable_space({"free": ["600000"], "total": ["8000000"]}) == 200000 * 1024


@pytest.mark.parametrize(("version", "is_refused"), [("8.0.40", False), ("8.4.2", True)])
def test_the_option_that_mysql_has_removed_is_refused_before_anything_stops(version, is_refused):
    container = ContainerSpec(args=("--default_authentication_plugin=mysql_native_password",))
    assert bool(find_removed_options(Server("mysql", version), container)) is is_refused


@pytest.mark.parametrize(("slots", "count"), [(["pyswarm_log"], 0), (["pyswarm_log", "standby"], 1)])
def test_only_a_users_replication_slot_is_a_warning(slots, count):
    survey = postgresql.Survey(server={"replication_slots": slots, "subscriptions": []}, extensions={})
    warnings = list(postgresql._list_warnings(survey))
    assert len(warnings) == count and "pyswarm_log" not in str(warnings)
