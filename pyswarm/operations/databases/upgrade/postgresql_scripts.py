"""The shell scripts and SQL statements of a PostgreSQL upgrade. The first line of a script names its arguments."""

from pyswarm.operations.databases.servers import NAME_USER

PROBE = r"""old=$1
id -un > /dev/null 2>&1 || ls /usr/lib/libnss_wrapper.so /usr/lib/*/libnss_wrapper.so 2> /dev/null | grep -q . ||
    echo nameless=yes
echo "PGDATA=${PGDATA-}"
for control in "$(pg_config --sharedir 2> /dev/null)"/extension/*.control; do
    name=${control##*/}
    [ ! -e "$control" ] || echo "extension=${name%.control}"
    [ "$name" != timescaledb.control ] || sed -n "s/^default_version *= *'\(.*\)'.*/timescaledb=\1/p" "$control"
done
[ ! -e "$old/standby.signal" ] && [ ! -e "$old/recovery.conf" ] || echo standby=yes
[ ! -L "$old/pg_wal" ] || echo "log_link=$(readlink "$old/pg_wal")"
for link in "$old"/pg_tblspc/*; do
    [ ! -L "$link" ] || echo "tablespace_link=$(readlink "$link")"
done
echo "version=$(cat "$old/PG_VERSION")"
total=$(du -sk "$old" 2> /dev/null | cut -f1)
log=$(du -sk "$old/pg_wal" 2> /dev/null | cut -f1)
echo "data_size=$((total - ${log:-0}))"
"""

# The server reads its options, and a configuration file that they name, before it looks for its data.
PROBE_OPTIONS = r"""
LC_ALL=C postgres -C port "$@" 2>&1 |
    sed -n 's/.*unrecognized configuration parameter "\([^"]*\)".*/unknown_setting=\1/p'
"""

MAKE_DIRECTORIES = r"""
umask 022
for path; do
    mkdir -p "$path"
    [ "$(id -u)" != 0 ] || chown postgres:postgres "$path"
done
"""

INITIALIZE = (
    "directory=$1; shift" + NAME_USER + 'initdb --pgdata="$directory" --no-sync --auth=trust "$@" > /dev/null'
)

COPY_SETTINGS = r"""old=$1 directory=$2
owner=$(stat -c %u:%g "$directory")
for path in "$old"/* "$old"/.[!.]*; do
    name=${path##*/}
    case $name in
        pg_*.conf) ;;
        base | global | pg_* | PG_VERSION | postmaster.* | current_logfiles | .s.PGSQL.* | lost+found) continue ;;
        [0-9][0-9]) continue ;;  # an image from 18 on has made it when it failed to start
    esac
    [ -e "$path" ] || [ -L "$path" ] || continue
    rm -f "$directory/$name"
    cp -a "$path" "$directory/$name"
    [ "$(id -u)" != 0 ] || chown -hR "$owner" "$directory/$name"
done
"""

CHECK_STOPPED = r"""directory=$1
LC_ALL=C pg_controldata "$directory" | grep -q 'cluster state: *shut down$' || { tail -n 3 $work/log >&2; exit 1; }
"""

_CONNECT = r"""export PGUSER="$1"; socket=$2; shift 2
unset PGHOST PGHOSTADDR PGPORT PGSERVICE PGDATABASE PGCLIENTENCODING PGTARGETSESSIONATTRS
export PGOPTIONS='-c default_transaction_read_only=off -c statement_timeout=0 -c client_min_messages=error'
client() { psql --no-psqlrc --no-password --quiet --no-align --tuples-only --set=ON_ERROR_STOP=1 "$@"; }

# A pipeline has the exit code of its last command, and a dump that is cut off between two statements would load.
dump() { "$@" --host="$socket" --no-password || : > $work/failed; }
load() {
    PGOPTIONS="$PGOPTIONS -c timescaledb.restoring=on" client --host=$work/run --dbname="$1" --output=/dev/null
}
"""

QUERY = _CONNECT + 'client --host="$socket" --dbname="$1"'

COPY_ROLES = (
    _CONNECT
    + r"""
dump pg_dumpall --globals-only --database=template1 | grep -vxF "CREATE ROLE $1;" | load template1
[ ! -e $work/failed ]
"""
)

COPY_DATABASE = (
    _CONNECT
    + r"""database=$1 other=$2; shift 2
dump pg_dump --create --dbname="$database" "$@" | load "$other"
[ ! -e $work/failed ]
"""
)

SURVEY = """
SET client_encoding = UTF8;
SELECT json_build_object(
    'superuser', (SELECT quote_ident(rolname) FROM pg_roles WHERE oid = 10),
    'databases', ARRAY(SELECT datname FROM pg_database WHERE datallowconn AND datname <> 'template0'),
    'closed_databases', ARRAY(SELECT datname FROM pg_database WHERE NOT datallowconn AND datname <> 'template0'),
    'template', (SELECT row_to_json(d) FROM pg_database d WHERE datname = 'template0'),
    'encoding', (SELECT pg_encoding_to_char(encoding) FROM pg_database WHERE datname = 'template0'),
    'has_checksums', current_setting('data_checksums')::boolean,
    'log_segment', current_setting('wal_segment_size'),
    'prepared_transactions', (SELECT count(*) FROM pg_prepared_xacts),
    'replication_slots', ARRAY(SELECT slot_name FROM pg_replication_slots),
    'subscriptions', ARRAY(SELECT subname FROM pg_subscription)
);
"""

EXTENSIONS = "SELECT json_build_array(extname, extversion) FROM pg_extension ORDER BY extname;"

# An extension fills its own tables, and a materialized view is computed anew, so their rows may differ.
COUNT_ROWS = r"""
SELECT format('SELECT json_build_array(%L, count(*)) FROM ONLY %I.%I', nspname || '.' || relname, nspname, relname)
FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
WHERE relkind = 'r' AND relpersistence <> 't' AND nspname NOT IN ('pg_catalog', 'information_schema')
    AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = c.oid AND deptype = 'e')
\gexec
SELECT json_build_array('pg_catalog.pg_largeobject', count(*)) FROM pg_largeobject_metadata HAVING count(*) > 0;
"""
