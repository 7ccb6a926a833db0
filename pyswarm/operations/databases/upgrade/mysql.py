"""Upgrades MySQL and MariaDB in place, on a copy of their files.

Both vendors ask for a clean shutdown of the old server. From 8.0.16 on, MySQL then converts the files when it starts.
MariaDB and older versions of MySQL need their upgrade program too."""

import re
from collections.abc import Sequence
from contextlib import suppress

from pyswarm.objects import Task
from pyswarm.objects.anonymous_volumes import is_within
from pyswarm.operations.databases import tools
from pyswarm.operations.databases.idle_jobs import Job
from pyswarm.operations.databases.servers import MYSQL_CLIENT, SOCKETS, prepare_mysql
from pyswarm.operations.databases.tools import ToolFailed
from pyswarm.operations.databases.upgrade.methods import Change, RowCounts, in_place, refuse
from pyswarm.operations.volumes.events import OnEvent, Step, StepBegun
from pyswarm.rules.data.engines import MYSQL, version_numbers
from pyswarm.rules.data.versions import Server
from pyswarm.rules.databases.dumps.mysql import MYSQL_TOOLS
from pyswarm.specs import ContainerSpec
lazy from pyswarm.client import Client

_CONVERTS_ITSELF = (8, 0, 16)

_RUN_UPGRADE_PROGRAM = (
    MYSQL_CLIENT
    + rf"""
"$(command -v mariadb-upgrade || echo mysql_upgrade)" --no-defaults --socket={SOCKETS}/socket --user=root --force \
    > $work/report 2>&1 || {{ tail -n 3 $work/report >&2; exit 1; }}
"""
)

# The other engines keep no rows in these files.
_COUNT_ROWS = (
    MYSQL_CLIENT
    + r"""
client --raw > $work/counts.sql <<'SQL'
SELECT CONCAT(
    'SELECT ', QUOTE(CONCAT(table_schema, '.', table_name)), ', COUNT(*) FROM `',
    REPLACE(table_schema, '`', '``'), '`.`', REPLACE(table_name, '`', '``'), '`;'
) FROM information_schema.tables
WHERE table_type IN ('BASE TABLE', 'SYSTEM VERSIONED') AND table_schema NOT IN ('mysql', 'sys')
    AND engine IN ('InnoDB', 'MyISAM', 'Aria', 'ARCHIVE', 'CSV', 'RocksDB');
SQL
client < $work/counts.sql
"""
)

# MySQL 8.4 has turned this plugin off, and 9.0 has removed it.
_NATIVE_ACCOUNTS = (
    "SELECT CONCAT(QUOTE(user), '@', QUOTE(host)) FROM mysql.user "
    "WHERE plugin = 'mysql_native_password' AND account_locked = 'N'"
)
_LOCKED_OUT = f"""{_NATIVE_ACCOUNTS} AND NOT EXISTS (
    SELECT 1 FROM information_schema.plugins WHERE plugin_name = 'mysql_native_password' AND plugin_status = 'ACTIVE'
)"""
_MAY_LOAD_PLUGIN = "mysql.native.password|defaults.*file"
_PROBE = f"""
! grep -RqsiE '^[^#]*({_MAY_LOAD_PLUGIN})' /etc/my.cnf /etc/my.cnf.d /etc/mysql || echo may_load_plugin=yes
"""


async def _find_problems(client: Client, change: Change, task: Task | None) -> list[str]:
    problems = find_removed_options(change.new.server, change.new.container)
    if task is not None and _surely_lacks_plugin(change):
        with suppress(ToolFailed):  # without root's password, only the conversion can ask
            accounts = await tools.query(client, task, MYSQL_TOOLS, _NATIVE_ACCOUNTS)
            problems += _describe_locked_out(change.new.server, accounts)
    return problems


def _surely_lacks_plugin(change: Change) -> bool:
    """Return whether the new server cannot have mysql_native_password. The probe does not see mounted settings."""
    server, container = change.new.server, change.new.container
    if server.engine != MYSQL.name or version_numbers(server.version) < (8, 4):
        return False
    words = " ".join((*(container.command or ()), *(container.args or ())))
    is_asked_for = re.search(_MAY_LOAD_PLUGIN, words) or change.facts.get("may_load_plugin")
    has_unseen_settings = any(is_within(mount.target, "/etc") for mount in container.mounts)
    return version_numbers(server.version) >= (9,) or not (is_asked_for or has_unseen_settings)


def _describe_locked_out(server: Server, accounts: Sequence[str]) -> list[str]:
    if not accounts:
        return []
    return [
        f"{server} would lock out {', '.join(sorted(accounts))}, because it does not load mysql_native_password: run "
        "`ALTER USER ... IDENTIFIED WITH caching_sha2_password BY ...` first, or on 8.4 add "
        "`--mysql-native-password=ON` to the command"
    ]


def find_removed_options(server: Server, container: ContainerSpec) -> list[str]:
    """Find the option that most files for MySQL 8.0 have, and with which 8.4 does not start."""
    if server.engine != MYSQL.name or version_numbers(server.version) < (8, 4):
        return []
    flags = (flag.replace("_", "-") for flag in (*(container.command or ()), *(container.args or ())))
    if not any(flag.startswith("--default-authentication-plugin") for flag in flags):
        return []
    return [
        f"{server} has no option `--default-authentication-plugin`: remove it from the command. On 8.4, accounts "
        "with mysql_native_password need `--mysql-native-password=ON` instead"
    ]


async def _convert(change: Change, old: Job, new: Job, on_event: OnEvent) -> tuple[RowCounts, RowCounts]:
    old_server = await prepare_mysql(old, change.old.container, change.old.directory)
    await old_server.start("--innodb-fast-shutdown=0")
    before = _parse_counts(await old.run(_COUNT_ROWS))
    await old_server.stop()

    on_event(StepBegun(Step.CONVERTING))
    server = change.new.server
    is_mysql = server.engine == MYSQL.name
    new_server = await prepare_mysql(new, change.new.container, change.new.directory)
    await new_server.start()
    if not is_mysql or version_numbers(server.version) < _CONVERTS_ITSELF:
        await new.run(_RUN_UPGRADE_PROGRAM, user=await new_server.find_owner())
        # The program ends by reading the grant tables, so the server has to start again before it can be asked.
        await new_server.stop()
        await new_server.start()
    if is_mysql:
        accounts = await new.run(MYSQL_CLIENT + "client", source=_LOCKED_OUT)
        refuse(change, _describe_locked_out(server, accounts.splitlines()))

    on_event(StepBegun(Step.COUNTING))
    after = _parse_counts(await new.run(_COUNT_ROWS))
    await new_server.stop()
    return before, after


def _parse_counts(output: str) -> RowCounts:
    """The client escapes the tabs and line breaks in a name."""
    rows = (line.rpartition("\t") for line in output.split("\n") if line)
    return {table: int(count) for table, _, count in rows}


METHOD = in_place(_convert, _find_problems, _PROBE)
