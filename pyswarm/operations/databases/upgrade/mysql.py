"""Upgrades MySQL and MariaDB in place, on a copy of their files.

Both vendors ask for a clean shutdown of the old server. From 8.0.16 on, MySQL then converts the files when it starts.
MariaDB and older versions of MySQL need their upgrade program too."""

from __future__ import annotations

from pyswarm.operations.databases.idle_jobs import Job
from pyswarm.operations.databases.servers import MYSQL_CLIENT, SOCKETS, prepare_mysql
from pyswarm.operations.databases.upgrade.methods import Change, RowCounts, in_place, refuse
from pyswarm.operations.volumes.events import OnEvent, Step, StepBegun
from pyswarm.rules.data.engines import MYSQL, version_numbers
from pyswarm.rules.data.versions import Server
from pyswarm.specs import ContainerSpec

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
_LIST_LOCKED_OUT = (
    MYSQL_CLIENT
    + r"""
client <<'SQL'
SELECT CONCAT(QUOTE(user), '@', QUOTE(host)) FROM mysql.user
WHERE plugin = 'mysql_native_password' AND account_locked = 'N' AND NOT EXISTS (
    SELECT 1 FROM information_schema.plugins WHERE plugin_name = 'mysql_native_password' AND plugin_status = 'ACTIVE'
) ORDER BY 1;
SQL
"""
)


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
    if is_mysql and (accounts := (await new.run(_LIST_LOCKED_OUT)).splitlines()):
        problem = (
            f"{server} would lock out {', '.join(accounts)}, because it does not load mysql_native_password: run "
            "`ALTER USER ... IDENTIFIED WITH caching_sha2_password BY ...` first, or on 8.4 add "
            "`--mysql-native-password=ON` to the command"
        )
        refuse(change, [problem])

    on_event(StepBegun(Step.COUNTING))
    after = _parse_counts(await new.run(_COUNT_ROWS))
    await new_server.stop()
    return before, after


def _parse_counts(output: str) -> RowCounts:
    """The client escapes the tabs and line breaks in a name."""
    rows = (line.rpartition("\t") for line in output.split("\n") if line)
    return {table: int(count) for table, _, count in rows}


METHOD = in_place(_convert, lambda change: find_removed_options(change.new.server, change.new.container))
