"""A dump is adapted to a server's names, and its rows are left as they are."""

import subprocess
from dataclasses import replace

import pytest

from pyswarm.errors import Invalid
from pyswarm.rules.databases.dumps import mysql
from pyswarm.rules.databases.dumps.framing import DumpHeader
from pyswarm.rules.databases.dumps.loading import Load, check_fit
from pyswarm.rules.databases.dumps.postgresql import FailedStatements
from pyswarm.rules.databases.dumps.recognition import Dump
from pyswarm.rules.databases.dumps.scripts import describe_failure
from pyswarm.rules.databases.dumps.tools import TOOLS


def server(engine, name, **fields):
    defaults = {"version": "16.4", "user": name, "database": name, "superuser": name, "databases": f"{name}/"}
    return DumpHeader(engine=engine, **(defaults | fields))


def load_of(source, target, *, is_framed=True):
    return Load(Dump(header=source, format="cluster", start=int(is_framed)), target)


def edit(source, target, *lines, **options):
    apply = TOOLS[source.engine].make_edit(load_of(source, target, **options))
    return apply("".join(f"\n{line}" for line in lines).encode()).decode().splitlines()[1:]


@pytest.mark.parametrize(
    ("dumped", "present", "renamed"),
    [
        ("shop/", "staging/", "shop"),
        ("shop/staging/", "staging/", ""),
        ("shop/", "shop/", ""),
        ("other/", "", ""),
    ],
)
def test_the_apps_database_is_renamed_only_if_the_server_uses_another(dumped, present, renamed):
    source, target = server("mysql", "shop", databases=dumped), server("mysql", "staging", databases=present)
    assert load_of(source, target).renamed == renamed


@pytest.mark.parametrize(
    ("engine", "version", "cause"),
    [("mariadb", "10.11.6", "the same engine"), ("mysql", "8.0.40", "a later one")],
)
def test_another_engine_and_an_earlier_series_are_refused(engine, version, cause):
    dump = DumpHeader(engine="mysql", version="8.4.3")
    check_fit(dump, DumpHeader(engine="mysql", version="8.4.0"), "db")
    with pytest.raises(Invalid, match=cause):
        check_fit(dump, DumpHeader(engine=engine, version=version), "db")


@pytest.mark.parametrize(
    ("version", "end"), [("11.4.5", "2038-01-19 03:14:07"), ("11.8.2", "2106-02-07 06:28:15")]
)
def test_mariadbs_current_rows_stay_current(version, end):
    old = "'2038-01-19 03:14:07.999999'"
    switch = "\n/*M!101100 SET @@session.system_versioning_insert_history={} */;".format
    parts = [
        "\nCREATE TABLE `t` (\n  `a,` text,",
        "\n  `e` timestamp(6) GENERATED ALWAYS AS ROW END,\n  `due` datetime(6)\n);",
        f"{switch(1)}\nINSERT INTO `t` VALUES ('\\',(',END,{old}),\n('a very lo",
        f"ng line',END,{old});{switch('@old_value')}",
        "\nCREATE TABLE `u` (\n  `e` datetime(6)\n);",
        f"{switch(1)}\nINSERT INTO `u` (`e`, row_start, row_end) VALUES\n({old},'',END),(1,'',END);",
        f"{switch('@old_value')}\nINSERT INTO `plain` VALUES (1,{old},{old});",
    ]
    load = load_of(server("mariadb", "a", version="10.11.6"), server("mariadb", "a", version=version))
    apply = TOOLS["mariadb"].make_edit(load) or bytes

    def with_end(text, value):
        return text.replace(",END", f",{value}").encode()

    edited = b"".join(apply(with_end(part, old)) for part in parts)
    assert edited == with_end("".join(parts), f"'{end}.999999'")


def test_mongodb_takes_only_its_own_series():
    dump = DumpHeader(engine="mongodb", version="7.0.14")
    check_fit(dump, DumpHeader(engine="mongodb", version="7.0.2"), "db")
    with pytest.raises(Invalid, match="database upgrade"):
        check_fit(dump, DumpHeader(engine="mongodb", version="8.0.4"), "db")


@pytest.mark.parametrize("can_restrict", [False, True])
def test_restrict_is_left_out_unless_psql_has_it(can_restrict):
    load = load_of(server("postgresql", "a", version="16.10"), server("postgresql", "a", version="17.5"))
    apply = TOOLS["postgresql"].make_edit(replace(load, can_restrict=can_restrict))
    assert (b"restrict" in apply(b"\n\\restrict key\nSELECT 1;\n\\unrestrict key")) is can_restrict


def test_postgres_superuser_is_left_out_of_the_roles_but_not_of_the_rows():
    superuser = ["CREATE ROLE shop;", "ALTER ROLE shop WITH SUPERUSER PASSWORD 'hash';"]
    rest = ["CREATE ROLE shopper;", "\\connect shop", "COPY t FROM stdin;", *superuser]
    assert edit(server("postgresql", "shop"), server("postgresql", "staging"), *superuser, *rest) == rest


def test_mysqls_statements_get_the_new_name_but_not_its_rows():
    row = "INSERT INTO `t` VALUES ('USE `my_shop`;');"
    lines = [
        "USE `my_shop`;",
        row,
        "GRANT ALL ON `my\\_shop`.* TO `a`;",
        "GRANT SELECT ON `my_shop`.`t` TO `a`;",
    ]
    assert edit(server("mysql", "my_shop"), server("mysql", "a_b"), *lines) == [
        "USE `a_b`;",
        row,
        "GRANT ALL ON `a\\_b`.* TO `a`;",
        "GRANT SELECT ON `a_b`.`t` TO `a`;",
    ]


@pytest.mark.parametrize(("superuser", "definer"), [("root", "shop"), ("", "staging")])
def test_a_definer_that_the_dump_does_not_create_becomes_the_apps_user(superuser, definer):
    view, row = (
        "/*!50013 DEFINER=`{}`@`%` SQL SECURITY DEFINER */",
        "INSERT INTO `t` VALUES ('DEFINER=`shop`@');",
    )
    source = server("mysql", "shop", superuser=superuser)
    assert edit(source, server("mysql", "staging"), view.format("shop"), row) == [view.format(definer), row]


def test_the_definers_of_a_foreign_file_become_the_apps_user():
    trigger = "/*!50003 CREATE*/ /*!50017 DEFINER={}*/ /*!50003 TRIGGER t BEFORE INSERT ON `t`"
    lines = [trigger.format(definer) for definer in ("`admin`@`10.%`", "`root`@`localhost`")]
    edited = edit(DumpHeader(engine="mysql"), server("mysql", "staging"), *lines, is_framed=False)
    assert edited == [trigger.format("`staging`@`%`"), lines[1]]


def test_mysqls_system_schema_is_left_out():
    system = ["-- Current Database: `mysql`", "DROP TABLE `user`;"]
    own = ["-- Current Database: `shop`", "USE `shop`;"]
    assert edit(DumpHeader(engine="mysql"), server("mysql", "shop"), *system, *own, is_framed=False) == own


def test_only_statements_that_lose_nothing_may_fail():
    failures = FailedStatements()
    failures.read(
        b"ERROR:  no table\nSTATEMENT:  DROP TABLE t;\nERROR:  no role\nSTATEMENT:  ALTER TABLE t OW"
    )
    failures.read(b"NER TO ann;\n")
    assert failures.skipped_grants == 1
    with pytest.raises(Invalid, match="no type"):
        failures.read(b"ERROR:  no type\nSTATEMENT:  CREATE TABLE t (\n")


def test_a_temporary_server_admits_root_only_if_its_password_is_unknown():
    assert mysql.with_root_login(("MYSQL_ROOT_PASSWORD=x",)) == ("MYSQL_ROOT_PASSWORD=x",)
    assert mysql.with_root_login(("MARIADB_ROOT_PASSWORD_HASH=*A",)) == (
        "PYSWARM_ROOT_HASH=*A",
        "MYSQL_ALLOW_EMPTY_PASSWORD=1",
    )


def test_a_password_is_read_from_its_file_as_text(tmp_path):
    password = "a 'b' \"$(c)\" \\n *"
    (tmp_path / "password").write_text(password + "\n")
    command = TOOLS["postgresql"].command('printf %s "$PGUSER/$database/$PGPASSWORD"')
    variables = {"PATH": "/usr/bin:/bin", "POSTGRES_PASSWORD_FILE": str(tmp_path / "password")}
    assert subprocess.check_output(command, env=variables, text=True) == f"postgres/postgres/{password}"


def test_a_failure_is_described_from_its_error_line():
    errors = b"NOTICE: hi\nERROR:  no table u\nLINE 1: from u\n     ^\nQUERY: from u\nCONTEXT: function f\n"
    assert describe_failure(3, errors).startswith("ERROR:  no table u")
