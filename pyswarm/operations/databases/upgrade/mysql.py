"""Upgrades MySQL and MariaDB in place, on a copy of their files.

Both vendors ask for a clean shutdown of the old server. From 8.0.16 on, MySQL then converts the files when it starts.
MariaDB and older versions of MySQL need their upgrade program too."""

from __future__ import annotations

from pyswarm.operations.databases.upgrade.containers import server_flags
from pyswarm.operations.databases.upgrade.jobs import Job
from pyswarm.operations.databases.upgrade.methods import Change, RowCounts, Side, in_place, refuse
from pyswarm.operations.volumes.events import OnEvent, Step, StepBegun
from pyswarm.rules.data.engines import MARIADB, MYSQL, version_numbers
from pyswarm.rules.data.versions import Server
from pyswarm.specs import ContainerSpec

_CONVERTS_ITSELF = (8, 0, 16)

# Without the grant tables no password is needed, which may be a random one, and no scheduled event runs. The later of
# two options wins, so these follow the service's own.
_SERVE = r"""directory=$1; shift
unset MYSQL_PWD MYSQL_HOST MYSQL_TCP_PORT
client() {
    "$(command -v mariadb || echo mysql)" --no-defaults --socket=$work/socket --user=root \
        --default-character-set=utf8mb4 --init-command="SET sql_mode = ''" --batch --skip-column-names "$@"
}
is_ready() { client --execute='DO 1'; }
serve() {
    start_server TERM "$(command -v mariadbd || echo mysqld)" "$@" --datadir="$directory" --socket=$work/socket \
        --pid-file=$work/pid --skip-log-error --skip-networking --skip-grant-tables \
        --loose-skip-mysqlx --loose-wsrep-on=OFF --loose-skip-slave-start --loose-innodb-buffer-pool-load-at-startup=0
}
"""

_START = _SERVE + 'serve "$@"'

# The program ends by reading the grant tables, so the server has to start again before it can be asked anything.
_RUN_UPGRADE_PROGRAM = (
    _SERVE
    + r"""
serve "$@"
"$(command -v mariadb-upgrade || echo mysql_upgrade)" --no-defaults --socket=$work/socket --user=root --force \
    > $work/report 2>&1 || { tail -n 3 $work/report >&2; exit 1; }
stop_server
"""
)

# The other engines keep no rows in these files.
_COUNT_ROWS = (
    _SERVE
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
    _SERVE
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
    flags = (flag.replace("_", "-") for flag in server_flags(container, MYSQL.programs))
    if not any(flag.startswith("--default-authentication-plugin") for flag in flags):
        return []
    return [
        f"{server} has no option `--default-authentication-plugin`: remove it from the command. On 8.4, accounts "
        "with mysql_native_password need `--mysql-native-password=ON` instead"
    ]


async def _convert(change: Change, old: Job, new: Job, on_event: OnEvent) -> tuple[RowCounts, RowCounts]:
    async def run(job: Job, side: Side, script: str, *options: str) -> str:
        flags = server_flags(side.container, (*MYSQL.programs, *MARIADB.programs))
        return await job.run(script, side.directory, *flags, *options, user=change.owner)

    await run(old, change.old, _START, "--innodb-fast-shutdown=0")
    before = _parse_counts(await run(old, change.old, _COUNT_ROWS))
    await run(old, change.old, "stop_server")

    on_event(StepBegun(Step.CONVERTING))
    server = change.new.server
    is_mysql = server.engine == MYSQL.name
    if not is_mysql or version_numbers(server.version) < _CONVERTS_ITSELF:
        await run(new, change.new, _RUN_UPGRADE_PROGRAM)
    await run(new, change.new, _START)
    if is_mysql and (accounts := (await run(new, change.new, _LIST_LOCKED_OUT)).splitlines()):
        problem = (
            f"{server} would lock out {', '.join(accounts)}, because it does not load mysql_native_password: run "
            "`ALTER USER ... IDENTIFIED WITH caching_sha2_password BY ...` first, or on 8.4 add "
            "`--mysql-native-password=ON` to the command"
        )
        refuse(change, [problem])

    on_event(StepBegun(Step.COUNTING))
    after = _parse_counts(await run(new, change.new, _COUNT_ROWS))
    await run(new, change.new, "stop_server")
    return before, after


def _parse_counts(output: str) -> RowCounts:
    """The client escapes the tabs and line breaks in a name."""
    rows = (line.rpartition("\t") for line in output.split("\n") if line)
    return {table: int(count) for table, _, count in rows}


METHOD = in_place(_convert, lambda change: find_removed_options(change.new.server, change.new.container))
