"""The scripts for MySQL and MariaDB."""

import re
from functools import partial

from pyswarm.errors import Invalid
from pyswarm.rules.databases.dumps.loading import Edit, Load
from pyswarm.rules.databases.dumps.mariadb_history import EndEdit, moves_end
from pyswarm.rules.databases.dumps.scripts import Tools

_LOGIN = r"""
connect() {
    program=$1
    shift
    "$program" --protocol=socket --host=localhost --user="$login" --default-character-set=utf8mb4 \
        --max-allowed-packet=1G "$@"
}
client() {
    connect "$client_program" --batch --raw --skip-column-names "$@"
}

database=$(image_setting DATABASE)
user=$(image_setting USER)
login=root
MYSQL_PWD=$(image_setting ROOT_PASSWORD)
export MYSQL_PWD
if ! client < /dev/null 2> /dev/null; then
    if (MYSQL_PWD= && client < /dev/null 2> /dev/null); then
        MYSQL_PWD=
    elif [ -n "$user" ] && { [ -z "$MYSQL_PWD" ] || [ -n "$(image_setting RANDOM_ROOT_PASSWORD)" ]; }; then
        # Root's password is random or given as a hash, so only the app's user can log in.
        login=$user
        MYSQL_PWD=$(image_setting PASSWORD)
    fi
fi

list_databases() {
    client <<'SQL'
SELECT schema_name FROM information_schema.schemata
WHERE schema_name NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema')
    AND schema_name NOT LIKE '#mysql50#%' ORDER BY 1;
SQL
}

# These print the statements that create the accounts which match the SQL condition $1, and their grants.
show_accounts() {
    statements=$(list_accounts create "$1")
    shown=$(printf '%s\n' "$statements" | client)
    printf '%s\n' "$shown" | sed -e '/^$/d' -e 's/^CREATE USER /&IF NOT EXISTS /' -e 's/$/;/'
}
show_grants() {
    statements=$(list_accounts grants "$1")
    shown=$(printf '%s\n' "$statements" | client)
    printf '%s\n' "$shown" | sed -e '/^$/d' -e 's/$/;/'
}
"""

_APP_LOGIN = r"""
[ -n "$user" ] || fail "its variables name no user for the app"
login=$user
MYSQL_PWD=$(image_setting PASSWORD)
"""

# Accounts that have a default role come last, because the role must exist.
_MYSQL = r"""
client_program=mysql dump_program=mysqldump dump_options=--set-gtid-purged=OFF
image_setting() {
    setting "MYSQL_$1"
}
list_accounts() {
    [ "$1" = create ] && show='CREATE USER' || show='GRANTS FOR'
    echo '/*!80017 SET print_identified_with_as_hex = ON */;'
    client <<SQL
SELECT CONCAT('SHOW $show ', QUOTE(user), '@', QUOTE(host), ';') FROM mysql.user u
WHERE user NOT IN ('mysql.sys', 'mysql.session', 'mysql.infoschema') AND $2
ORDER BY /*!80000 (u.user, u.host) IN (SELECT user, host FROM mysql.default_roles), */ user, host;
SQL
}
"""

# The password of `healthcheck` is in a file that the entrypoint writes for each new data directory.
_MARIADB = r"""
client_program=$(command -v mariadb || echo mysql)
dump_program=$(command -v mariadb-dump || echo mysqldump)
dump_options=
image_setting() {
    setting "MARIADB_$1" "MYSQL_$1"
}
list_accounts() {
    client <<SQL
SELECT CASE
    WHEN '$1' = 'grants' THEN CONCAT('SHOW GRANTS FOR ', QUOTE(user), IF(is_role = 'Y', '', CONCAT('@', QUOTE(host))))
    WHEN is_role = 'N' THEN CONCAT('SHOW CREATE USER ', QUOTE(user), '@', QUOTE(host))
    ELSE CONCAT('SELECT ', QUOTE(CONCAT('CREATE ROLE IF NOT EXISTS ', QUOTE(user))))
END, ';' FROM mysql.user
WHERE user NOT IN ('mariadb.sys', 'healthcheck') AND (user != 'PUBLIC' OR '$1' = 'grants') AND $2
ORDER BY is_role DESC, user, host;
SQL
}
"""

_DESCRIBE = r"""
is_local=$(echo 'SELECT @@skip_networking' | client)
[ "$is_local" = 0 ] || ! is_initializing || fail 'the server is still being initialized'
client <<'SQL'
SELECT CONCAT('version=', VERSION());
SQL
printf 'user=%s\ndatabase=%s\n' "$user" "$database"
[ "$login" != root ] || echo superuser=root
echo "databases=$(list_databases | tr '\n' /)"
"""

# Root is left out: the service's variables set its password, and its privileges differ between versions. Accounts
# come first because views and routines name them, and grants last because they name tables.
_DUMP = r"""
names=$(list_databases)
set --
while IFS= read -r name; do
    [ -z "$name" ] || set -- "$@" "$name"
done <<END
$names
END
# Only MariaDB has such tables. Its tool fails on those whose history is by transaction, and not by time.
versioned=$(echo "SELECT CONCAT(table_schema, '.', table_name) FROM information_schema.tables
    WHERE table_type = 'SYSTEM VERSIONED' AND table_schema != 'mysql' LIMIT 1" | client)
if [ -n "$versioned" ]; then
    "$dump_program" --help | grep -q dump-history ||
        fail "the history of table $versioned would be missing: run pyswarm database upgrade to 10.11 or later"
    dump_options=--dump-history
fi
echo 'SET NAMES utf8mb4;'
[ "$login" != root ] || show_accounts "user != 'root'"
[ $# = 0 ] || connect "$dump_program" $dump_options --single-transaction --routines --events --hex-blob \
    --no-tablespaces --databases -- "$@"
[ "$login" != root ] || show_grants "user != 'root'"
"""

_ACCOUNTS = r"""
show_accounts TRUE
show_grants TRUE
"""

_UNLOGGED = r"""
unlogged() {
    client --init-command='SET sql_log_bin = 0' "$@"
}
"""

# The dump of all databases creates the app's itself, with its own character set.
_PREPARE = r"""
sed -n '/^CREATE /p' | unlogged
if [ "$1" = cluster ] && [ -n "$database" ]; then
    printf 'DROP DATABASE IF EXISTS `%s`;' "$database" | unlogged
fi
"""

_LOAD = r"""
[ "$1" != cluster ] || database=
unlogged --binary-mode --comments ${database:+"--database=$database"} > /dev/null
"""

# An account without a password would admit anyone, so each gets one that nobody knows.
_REVOKE = r"""
cat > /dev/null
statements=$(list_accounts create "user != 'root'")
unknown=Aa1-$(head -c 18 /dev/urandom | base64)
printf '%s\n' "$statements" | while IFS= read -r line; do
    account=${line#SHOW CREATE USER }
    [ "$account" = "$line" ] || printf "ALTER USER %s IDENTIFIED BY '%s';\n" "${account%;}" "$unknown"
done | unlogged
"""

# A grant may name a table that the loaded data lacks. MariaDB's grants have passwords, so those come last.
_FINISH = r"""
accounts=$(cat)
[ -z "$database" ] || printf 'CREATE DATABASE IF NOT EXISTS `%s`;' "$database" | unlogged
printf '%s\n' "$accounts" | sed '/^CREATE /d' | unlogged --force 2> /dev/null || true
# MySQL expires a password if its plugin is named without it, so an empty one has to be spelled out.
printf '%s\n' "$accounts" | sed -n -e "s/\( IDENTIFIED WITH '[a-z0-9_]*_password'\) REQUIRE /\1 BY '' REQUIRE /" \
    -e 's/^CREATE USER IF NOT EXISTS /ALTER USER /p' | unlogged

hash=$(setting PYSWARM_ROOT_HASH)
if [ -n "$hash" ]; then
    clause="IDENTIFIED BY PASSWORD '$hash'"
elif [ -n "${PYSWARM_RANDOM_ROOT-}" ]; then
    clause="IDENTIFIED BY '$(head -c 24 /dev/urandom | base64)'"
else
    exit 0
fi
statements=$(client <<SQL
SELECT CONCAT('ALTER USER root@', QUOTE(host), " $clause;") FROM mysql.user WHERE user = 'root';
SQL
)
printf '%s\n' "$statements" | unlogged
"""

_RANDOM = ("MYSQL_RANDOM_ROOT_PASSWORD", "MARIADB_RANDOM_ROOT_PASSWORD")
_HASH = "MARIADB_ROOT_PASSWORD_HASH"


def has_random_root(env: tuple[str, ...]) -> bool:
    return any(name in _RANDOM and value for name, _, value in (entry.partition("=") for entry in env))


def with_root_login(env: tuple[str, ...]) -> tuple[str, ...]:
    """Return the variables for a new server at which root can log in. `finish` then sets the password as asked."""
    hashes = [entry for entry in env if entry.startswith(_HASH) and not entry.endswith("=")]
    if not hashes and not has_random_root(env):
        return env
    kept = (entry for entry in env if "_ROOT_PASSWORD" not in entry.partition("=")[0])
    wish = [entry.replace(_HASH, "PYSWARM_ROOT_HASH", 1) for entry in hashes] or ["PYSWARM_RANDOM_ROOT=1"]
    return (*kept, *wish, "MYSQL_ALLOW_EMPTY_PASSWORD=1")


def _quoted(name: str) -> bytes:
    return b"`" + name.encode().replace(b"`", b"``") + b"`"


class _Edit:
    """Gives the app's database and definer the server's names. Leaves out the schema `mysql`, with its accounts.

    Rows have no line breaks, so that a line's start tells what it is."""

    _SECTION = re.compile(rb"(?=\n-- Current Database: )")
    _NAMING = re.compile(
        rb"\n(?:USE|CREATE DATABASE|ALTER DATABASE|/\*!40000 DROP DATABASE|GRANT|REVOKE) [^\n]*"
    )
    _DEFINITION = re.compile(rb"\n(?:/\*!|CREATE )[^\n]*?DEFINER=[^ ]*@[^ *]*")

    def __init__(self, load: Load) -> None:
        self._old, self._new = load.renamed, load.server.database
        self._may_have_system_schema = not load.dump.is_framed
        self._is_skipping = False
        self._definers = _changed_definer(load)

    def __call__(self, lines: bytes) -> bytes:
        if self._may_have_system_schema:
            lines = b"".join(filter(self._is_wanted, self._SECTION.split(lines)))
        if self._definers:
            lines = self._DEFINITION.sub(self._redefine, lines)
        return self._NAMING.sub(self._rename, lines) if self._old else lines

    def _is_wanted(self, part: bytes) -> bool:
        if self._SECTION.match(part):
            self._is_skipping = part.startswith(b"\n-- Current Database: `mysql`")
        return not self._is_skipping

    def _redefine(self, match: re.Match[bytes]) -> bytes:
        assert self._definers is not None, "only then is this called"
        old, new = self._definers
        return old.sub(lambda _: new, match[0])

    def _rename(self, match: re.Match[bytes]) -> bytes:
        line, old, new = match[0], _quoted(self._old), _quoted(self._new)
        if line.startswith(b"\nUSE " + new):
            raise Invalid(
                f"the dump has both {self._old} and {self._new}, so it is unclear which the app uses"
            )
        if not line.startswith((b"\nGRANT", b"\nREVOKE")):
            return line.replace(old, new, 1)
        # In the grant for a whole database, an underscore is a wildcard unless it is escaped.
        pattern = b" " + old.replace(b"_", b"\\_") + b".*"
        if pattern in line:
            return line.replace(pattern, b" " + new.replace(b"_", b"\\_") + b".*", 1)
        return line.replace(b" " + old + b".", b" " + new + b".", 1)


def _changed_definer(load: Load) -> tuple[re.Pattern[bytes], bytes] | None:
    """Return the clauses that name a user which the dump does not create, and their replacement.

    A view, trigger or routine fails while its definer has no account."""
    source, user = load.dump.header, load.server.user
    if user and not load.dump.is_framed:  # it has no accounts, and every server has root
        return re.compile(rb"DEFINER=(?!`root`@`localhost`)[^ ]*@[^ *]*"), b"DEFINER=%s@`%%`" % _quoted(user)
    if source.superuser or not source.user or user in ("", source.user):
        return None
    return re.compile(b"DEFINER=%s@" % re.escape(_quoted(source.user))), b"DEFINER=%s@" % _quoted(user)


def _make_edit(load: Load) -> Edit | None:
    names = _Edit(load) if load.renamed or _changed_definer(load) or not load.dump.is_framed else None
    if not moves_end(load):
        return names
    ends = EndEdit()
    return (lambda lines: ends(names(lines))) if names else ends


_tools = partial(
    Tools,
    describe=_DESCRIBE,
    dump=_DUMP,
    accounts=_ACCOUNTS,
    prepare=_UNLOGGED + _PREPARE,
    load=_UNLOGGED + _LOAD,
    revoke=_UNLOGGED + _REVOKE,
    finish=_UNLOGGED + _FINISH,
    make_edit=_make_edit,
    app_login=_APP_LOGIN,
    settings="mysqld-auto.cnf *.pem",
)
MYSQL_TOOLS = _tools(login=_MYSQL + _LOGIN)
MARIADB_TOOLS = _tools(login=_MARIADB + _LOGIN)
