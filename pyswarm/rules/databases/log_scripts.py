"""The scripts that receive PostgreSQL's log in its container. Each follows the login of `dumps.postgresql.TOOLS`, and
gets the data directory as `$1`.

`pg_receivewal` does not use the slot. So it reports no flush position, and no server takes it for a synchronous
standby, even with `synchronous_standby_names = '*'`. The slot advances only over log that is at the destination."""

SLOT = "pyswarm_log"
SPOOL = "pgsql_tmp.pyswarm"
"""The receiver's directory. PostgreSQL's own tools skip names with this prefix."""
OLDEST_VERSION = 13
"""The first with `max_slot_wal_keep_size`."""

# `pyswarm.slot_limit` tells this limit from one that the user has set, which stays.
_LIMIT = r"""
SELECT setting = '-1' AS is_unlimited, source = 'command line' AS is_fixed, setting AS current_limit,
    coalesce(setting = current_setting('pyswarm.slot_limit', true), false) AS is_ours
FROM pg_settings WHERE name = 'max_slot_wal_keep_size' \gset
"""
_RESET_LIMIT = """
ALTER SYSTEM RESET max_slot_wal_keep_size;
ALTER SYSTEM RESET pyswarm.slot_limit;
SELECT pg_reload_conf();
"""

# $2 is the position up to which the destination has the log. The last line of the output is a `Survey`, `standby`, or
# a refusal. The limit is a power of two, so that it rarely changes. `all` in pg_hba.conf does not match replication.
# Before 13.9 and 14.6, a replay fails if the base copy ends within a record (PostgreSQL's commit 6672d79139).
PREPARE = rf"""
listens=$(echo 'SHOW listen_addresses' | client)
[ -n "$listens" ] || ! is_initializing || fail 'the server is still being initialized'
free=$(df -Pk "$1/pg_wal/" | {{ read -r _; read -r _ _ _ kilobytes _; echo $((kilobytes / 1024)); }})
limit=16384
while [ $limit -gt 64 ] && [ $limit -gt $((free / 4)) ]; do limit=$((limit / 2)); done
hba_line=
if client --dbname=replication=true < /dev/null 2>&1 | grep -q pg_hba.conf; then
    case ${{PGHOST:-/}} in
        /*) hba_line="local replication $PGUSER" ;;
        *) hba_line="host replication $PGUSER 127.0.0.1/32" ;;
    esac
fi
client --set=limit=$limit --set=saved="$2" --set=hba_line="$hba_line" <<'SQL'
SET log_statement = none;
SELECT pg_is_in_recovery() AS is_standby \gset
\if :is_standby
    \echo standby
    \quit
\endif
{_LIMIT}
-- ALTER SYSTEM outranks the other files, so our limit has to go when the user writes one there.
SELECT :'is_ours' AND coalesce((
    SELECT setting != '-1' FROM pg_file_settings
    WHERE lower(name) = 'max_slot_wal_keep_size' AND sourcefile NOT LIKE '%/postgresql.auto.conf'
    ORDER BY seqno DESC LIMIT 1
), false) AS is_overruled \gset
SELECT :'is_unlimited' OR (:'is_ours' AND NOT :'is_overruled') AS is_left_to_us \gset
SELECT coalesce(CASE
    WHEN current_setting('server_version_num')::int <@ ANY (ARRAY[int4range(0, 130009), int4range(140000, 140006)])
        THEN 'this version may fail to replay its log: update the image to PostgreSQL 13.9, 14.6 or later'
    WHEN :'hba_line' != ''
        THEN format('its pg_hba.conf admits no replication: add the line `%s METHOD`, with the method of that user''s '
            'other logins, or set `point_in_time: false` in the volume''s `backup`', :'hba_line')
    WHEN current_setting('wal_level') = 'minimal' OR current_setting('max_wal_senders') = '0'
        THEN 'it needs wal_level = replica, and max_wal_senders above 0'
    WHEN :'is_unlimited' AND :'is_fixed'
        THEN 'its command sets max_slot_wal_keep_size to -1, so unsent log could fill the disk: set a size'
    WHEN :'is_left_to_us' AND EXISTS (SELECT FROM pg_replication_slots WHERE slot_name != '{SLOT}' AND NOT temporary)
        THEN 'it has other replication slots, so choose their common limit yourself: set max_slot_wal_keep_size'
END, '') AS refusal \gset
SELECT :'refusal' != '' AS is_refused,
    :'is_ours' AND (:'is_overruled' OR :'refusal' != '') AS gives_up_limit,
    :'is_left_to_us' AND :'current_limit' != :'limit' AS needs_limit \gset
\if :gives_up_limit
    {_RESET_LIMIT}
\endif
\if :is_refused
    SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = '{SLOT}';
    \echo refused :refusal
    \quit
\elif :needs_limit
    -- Before version 17, ALTER SYSTEM accepts only the names that its session knows.
    SET pyswarm.slot_limit = :'limit';
    ALTER SYSTEM SET pyswarm.slot_limit = :'limit';
    ALTER SYSTEM SET max_slot_wal_keep_size = :'limit';
    SELECT pg_reload_conf();
\endif
SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots
WHERE slot_name = '{SLOT}' AND wal_status = 'lost';
SELECT pg_create_physical_replication_slot('{SLOT}', true)
WHERE NOT EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = '{SLOT}');
SELECT pg_replication_slot_advance(slot_name, :'saved') FROM pg_replication_slots
WHERE slot_name = '{SLOT}' AND restart_lsn < :'saved';
SELECT concat_ws(
    ' ', system_identifier, left(pg_walfile_name(flushed), 8), pg_size_bytes(current_setting('wal_segment_size')),
    flushed - '0/0', (SELECT min(right(name, 16) COLLATE "C") FROM pg_ls_waldir() WHERE name ~ '^[0-9A-F]{{24}}$')
) FROM pg_control_system(), pg_current_wal_flush_lsn() flushed;
SQL
"""

# Prints $5 bytes of the log, from byte $4 of the segment $2 on. $3 is the position of the last one.
# pg_receivewal starts with the segment that its directory has in part. A read-only container has only its volume.
RECEIVE = rf"""
for parent in /var/tmp "$1"; do
    spool=$parent/{SPOOL}
    if rm -rf "$spool" && mkdir -m 700 "$spool"; then break; fi 2> /dev/null
done
trap 'rm -rf "$spool"' EXIT
: > "$spool/$2.partial"
pg_receivewal --no-password --no-loop --no-sync --directory="$spool" --endpos="$3" --dbname=application_name=pyswarm
rm -f "$spool"/*.history
cat "$spool"/* | tail -c "+$(($4 + 1))" | head -c "$5"
"""

RELEASE = rf"""
client <<'SQL'
SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = '{SLOT}';
{_LIMIT}
\if :is_ours
    {_RESET_LIMIT}
\endif
SQL
"""

FETCHED_LOG = "pyswarm_log"
"""Where `FetchLog` puts the segments, within the data directory."""
