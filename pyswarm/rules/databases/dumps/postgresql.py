"""The scripts for PostgreSQL."""

import re

from pyswarm.errors import Invalid
from pyswarm.rules.databases.dumps.loading import Edit, Load
from pyswarm.rules.databases.dumps.scripts import ERROR_LIMIT, Tools

_LOGIN = r"""
unset PGHOST PGHOSTADDR PGSERVICE PGSSLMODE PGOPTIONS
PGUSER=$(setting POSTGRES_USER)
PGPASSWORD=$(setting POSTGRES_PASSWORD PGPASSWORD)
export PGUSER="${PGUSER:-postgres}" PGPASSWORD PGDATABASE=postgres
database=$(setting POSTGRES_DB)
database=${database:-$PGUSER}

# The server's command line or configuration may have moved its port or socket.
if [ -r "${PGDATA-}/postmaster.pid" ]; then
    { read -r _; read -r _; read -r _; read -r PGPORT; read -r PGHOST; } < "$PGDATA/postmaster.pid" || true
    export PGPORT PGHOST="${PGHOST:-127.0.0.1}"
fi

client() {
    psql --no-psqlrc --no-password --quiet --no-align --tuples-only --set=ON_ERROR_STOP=1 "$@"
}

# Peer authentication admits only the server's own user to the socket.
if grep -qs '^local.*peer' "${PGDATA-}/pg_hba.conf" && ! client < /dev/null 2> /dev/null; then
    export PGHOST=127.0.0.1
fi
"""

_DESCRIBE = r"""
listens=$(echo 'SHOW listen_addresses' | client)
[ -n "$listens" ] || ! is_initializing || fail 'the server is still being initialized'
client <<'SQL'
SELECT 'version=' || current_setting('server_version');
SELECT 'superuser=' || rolname FROM pg_roles WHERE oid = 10;
SELECT 'databases=' || coalesce(string_agg(datname || '/', '' ORDER BY datname), '') FROM pg_database
WHERE NOT datistemplate AND (datname != 'postgres' OR EXISTS (SELECT FROM pg_stat_user_tables));
SQL
printf 'user=%s\ndatabase=%s\n' "$PGUSER" "$database"
"""

# Prints a script that sets each account's password, and brings back each role that the dump has not created. The
# settings are copied as rows, because a list such as `search_path` has no safe form as a statement.
_ACCOUNTS = r"""
client <<'SQL'
SELECT $$SELECT array_agg(rolname) AS loaded FROM pg_roles WHERE rolname != current_user \gset$$;
SELECT format(
    $$SELECT %L WHERE NOT EXISTS (SELECT FROM pg_roles WHERE rolname = %L) \gexec$$,
    concat_ws(
        ' ', format('CREATE ROLE %I CONNECTION LIMIT %s', rolname, rolconnlimit),
        CASE WHEN rolcanlogin THEN 'LOGIN' END, CASE WHEN rolsuper THEN 'SUPERUSER' END,
        CASE WHEN rolcreatedb THEN 'CREATEDB' END, CASE WHEN rolcreaterole THEN 'CREATEROLE' END,
        CASE WHEN rolreplication THEN 'REPLICATION' END, CASE WHEN rolbypassrls THEN 'BYPASSRLS' END,
        CASE WHEN NOT rolinherit THEN 'NOINHERIT' END, 'VALID UNTIL ' || quote_literal(rolvaliduntil)
    ),
    rolname
) FROM pg_authid WHERE rolname !~ '^pg_';
SELECT format(
    'ALTER ROLE %I %s %s;',
    rolname, CASE WHEN rolname = current_user THEN 'LOGIN SUPERUSER' END, 'PASSWORD ' || quote_literal(rolpassword)
) FROM pg_authid WHERE rolcanlogin;
SELECT format(
    $$SELECT %L WHERE NOT %L <@ :'loaded'::name[] \gexec$$,
    concat(
        format('GRANT %s TO %s', roleid::regrole, member::regrole),
        CASE
            WHEN options ? 'set_option' THEN format(
                ' WITH ADMIN %s, INHERIT %s, SET %s',
                options -> 'admin_option', options -> 'inherit_option', options -> 'set_option'
            )
            WHEN admin_option THEN ' WITH ADMIN OPTION'
        END
    ),
    ARRAY[pg_get_userbyid(roleid), pg_get_userbyid(member)]
) FROM pg_auth_members membership, to_jsonb(membership) options ORDER BY options ->> 'inherit_option';
SELECT format(
    $$INSERT INTO pg_db_role_setting SELECT base.oid, account.oid, %L
    FROM pg_roles account, (SELECT oid, datname FROM pg_database UNION SELECT 0, '') base
    WHERE rolname = %L AND datname = %L AND rolname != ALL (:'loaded')
        AND (base.oid, account.oid) NOT IN (SELECT setdatabase, setrole FROM pg_db_role_setting);$$,
    setconfig, pg_get_userbyid(setrole), coalesce(datname, '')
) FROM pg_db_role_setting LEFT JOIN pg_database ON pg_database.oid = setdatabase WHERE setrole != 0;
SELECT format(
    $$INSERT INTO pg_db_role_setting SELECT oid, 0, %L FROM pg_database
    WHERE datname = %L AND oid NOT IN (SELECT setdatabase FROM pg_db_role_setting WHERE setrole = 0);$$,
    setconfig, datname
) FROM pg_db_role_setting JOIN pg_database ON pg_database.oid = setdatabase WHERE setrole = 0;
SELECT $$SELECT 'not in dump=' || rolname FROM pg_roles
WHERE rolcanlogin AND NOT rolsuper AND rolname != ALL (:'loaded') ORDER BY 1;$$;
SQL
"""

# The first superuser cannot be dropped. So it takes the name of the dump's own, and afterwards its old name again.
_LOADING = r"""
format=$1 user=$PGUSER owner=${2:-$PGUSER} renamed=$3
export PGOPTIONS='-c log_statement=none -c log_min_duration_statement=-1 -c log_min_error_statement=panic
    -c client_min_messages=error -c synchronous_commit=off -c timescaledb.restoring=on'

# A session cannot rename its own user, and a new name clears an MD5 password.
rename_superuser() {
    PGUSER=$1 client --set=old="$1" --set=new="$2" <<'SQL'
SELECT NOT EXISTS (SELECT FROM pg_roles WHERE rolname = :'new') AS is_free \gset
\if :is_free
    \set password `printf %s "$PGPASSWORD"`
    CREATE ROLE pyswarm_load SUPERUSER;
    SET SESSION AUTHORIZATION pyswarm_load;
    ALTER ROLE :"old" RENAME TO :"new";
    ALTER ROLE :"new" PASSWORD :'password';
    SET SESSION AUTHORIZATION :"new";
    DROP ROLE pyswarm_load;
    \echo :new
\else
    \echo :old
\endif
SQL
}

# TimescaleDB's hooks and its scheduler must rest during a load.
alter_timescaledb() {
    client --set=change="$1" --set=next="${2-}" > /dev/null <<'SQL'
SELECT 'ALTER SYSTEM ' || :'change', nullif(:'next', '')
WHERE current_setting('shared_preload_libraries') ~ 'timescaledb' \gexec
SQL
}
"""

_PREPARE = r"""
alter_timescaledb 'SET timescaledb.restoring = on' 'SELECT pg_reload_conf()'
if [ "$format" = cluster ]; then
    [ "$database" = postgres ] || echo 'DROP DATABASE :"name"' | client --set=name="$database"
    rename_superuser "$user" "$owner"
else
    client
fi
"""

_LOAD = r"""
[ "$4" = strict ] && set -- || set -- --set=ON_ERROR_STOP=0 --echo-errors
export PGUSER="$owner"
[ "$format" = cluster ] || PGDATABASE=$database
if [ "$format" = archive ]; then
    { pg_restore --file=- && cat > /dev/null || kill $$; } | client "$@" > /dev/null
else
    client "$@" > /dev/null
fi
"""

_REVOKE = r"""
cat > /dev/null
PGUSER=$owner client <<'SQL'
SELECT format('ALTER ROLE %I PASSWORD NULL', rolname) FROM pg_authid
WHERE rolpassword IS NOT NULL AND rolname != current_user \gexec
SQL
"""

_FINISH = r"""
PGUSER=$(rename_superuser "$owner" "$user")
PGDATABASE=template1 client --set=name="$database" --set=renamed="$renamed" <<'SQL'
SELECT format('DROP DATABASE IF EXISTS %I', :'name'), format('ALTER DATABASE %I RENAME TO %I', :'renamed', :'name')
WHERE :'renamed' != '' \gexec
SELECT DISTINCT format('CREATE DATABASE %I TEMPLATE template0', name) FROM unnest(ARRAY[:'name', 'postgres']) name
WHERE name NOT IN (SELECT datname FROM pg_database) \gexec
SQL
client

# This function fails if the dump has the catalog of another version of the extension.
echo 'SELECT datname FROM pg_database WHERE datallowconn' | client | while IFS= read -r name; do
    PGDATABASE=$name client > /dev/null <<'SQL'
SELECT format('SELECT %s.timescaledb_post_restore()', extnamespace::regnamespace)
FROM pg_extension WHERE extname = 'timescaledb' \gexec
SQL
done
vacuumdb --all --analyze-only --quiet --no-password
alter_timescaledb 'RESET timescaledb.restoring'
echo CHECKPOINT | client

# The method scram-sha-256 rejects an MD5 hash. The method md5 takes both, and still uses SCRAM wherever it can.
hashed=$(echo "SELECT 'locked out=' || rolname FROM pg_authid WHERE rolcanlogin AND rolpassword ~ '^md5'" | client)
rules=$(echo 'SHOW hba_file' | client) directory=$(echo 'SHOW data_directory' | client)
if [ -n "$hashed" ] && grep -q '^[^#]*scram-sha-256' "$rules"; then
    edited=$(sed 's/^\([^#]*[[:space:]]\)scram-sha-256/\1md5/' "$rules")
    [ "$rules" -ef "$directory/pg_hba.conf" ] && printf '%s\n' "$edited" > "$rules" ||
        grep -q '^[^#]*[[:space:]]md5' "$rules" || printf '%s\n' "$hashed"
fi
"""

ASK_FOR_RESTRICT = r"""! printf '%s\n' '\restrict key' | client 2> /dev/null || echo yes"""
"""Prints something if psql has this command. It came to each major version in a minor release of 2025."""
_RESTRICT = re.compile(rb"\n\\(?:un)?restrict [0-9A-Za-z]+\r?(?=\n|\Z)")
_GRANTOR = re.compile(rb"(\nGRANT [^\n]*) GRANTED BY [^\n]*;")


class _ClusterEdit:
    """Adapts the part of a `pg_dumpall` script that comes before its first database, and so has no rows."""

    def __init__(self, load: Load) -> None:
        source = load.dump.header
        name = (source.user or load.server.user).encode()
        quoted = b'"' + name.replace(b'"', b'""') + b'"'
        role = b"(?:%s|%s)" % (re.escape(name), re.escape(quoted))
        self._superuser = re.compile(rb"\n(?:CREATE ROLE %s;|ALTER ROLE %s WITH [^\n]*)" % (role, role))
        # Only the first superuser may be named as a grantor without having the role itself.
        self._keeps_grantors = bool(source.user) and source.user == source.superuser
        self._keeps_restrict = load.can_restrict
        self._has_ended = False

    def __call__(self, lines: bytes) -> bytes:
        if not self._keeps_restrict:
            lines = _RESTRICT.sub(b"", lines)
        if self._has_ended:
            return lines
        roles, connect, databases = lines.partition(b"\n\\connect ")
        self._has_ended = bool(connect)
        roles = self._superuser.sub(b"", roles)
        return (roles if self._keeps_grantors else _GRANTOR.sub(rb"\1;", roles)) + connect + databases


def list_accounts_not_in_dump(output: bytes) -> list[str]:
    """Return the accounts that the script `finish` has brought back without their privileges."""
    return re.findall(r"^not in dump=(.*)", output.decode(errors="replace"), re.MULTILINE)


def list_locked_out(output: bytes) -> list[str]:
    """Return the accounts with an MD5 hash that a pg_hba.conf outside the data rejects, from the output of `finish`."""
    return re.findall(r"^locked out=(.*)", output.decode(errors="replace"), re.MULTILINE)


def _make_edit(load: Load) -> Edit | None:
    return _ClusterEdit(load) if load.dump.format == "cluster" else None


class FailedStatements:
    """Judges the errors of `psql --echo-errors` on a file that was made without pyswarm.

    Such a file may drop what a new server does not have, or name roles that it does not create."""

    _HARMLESS = re.compile(
        r"DROP |CREATE ROLE |SET transaction_timeout|ALTER TABLE .* DROP (CONSTRAINT|DEFAULT)"
        r"|CREATE DATABASE |CREATE SCHEMA public;|UPDATE pg_catalog.pg_database "
    )
    _NAMES_ROLE = re.compile(
        r"ALTER .* OWNER TO |GRANT |REVOKE |ALTER DEFAULT PRIVILEGES |SET SESSION AUTHORIZATION "
    )

    def __init__(self) -> None:
        self.skipped_grants = 0
        """The number of owners and privileges that could not be set."""
        self._rest = b""
        self._error = ""

    def read(self, output: bytes) -> None:
        """Take the next part of the error output. Raises Invalid if a statement that matters has failed."""
        *lines, self._rest = (self._rest + output).split(b"\n")
        for line in (line.decode(errors="replace") for line in lines):
            if line.startswith("ERROR:"):
                self._error = line
            elif line.startswith("STATEMENT:"):
                self._judge(line.removeprefix("STATEMENT:").strip())

    def _judge(self, statement: str) -> None:
        if self._NAMES_ROLE.match(statement):
            self.skipped_grants += 1
        elif not self._HARMLESS.match(statement):
            raise Invalid(" ".join(self._error.split())[:ERROR_LIMIT] or "a statement has failed")


TOOLS = Tools(
    login=_LOGIN,
    describe=_DESCRIBE,
    dump="exec pg_dumpall --no-password",
    accounts=_ACCOUNTS,
    prepare=_LOADING + _PREPARE,
    load=_LOADING + _LOAD,
    revoke=_LOADING + _REVOKE,
    finish=_LOADING + _FINISH,
    make_edit=_make_edit,
    settings="*.conf conf.d *.crt *.key *.pem",
)
