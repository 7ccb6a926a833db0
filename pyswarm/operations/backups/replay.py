"""Replays PostgreSQL's log onto a base copy in a scratch volume, with a temporary server that has no network.

That server reads none of the service's configuration files, and nobody logs in to it, because the service's secrets
and configs may be gone. All its settings are on its command line, so none stays behind."""

import posixpath
from collections.abc import Mapping
from dataclasses import replace
from datetime import UTC, datetime

from pyswarm.api.node_commands import FetchedLog
from pyswarm.errors import Invalid
from pyswarm.operations.databases.idle_jobs import plain_mount, start_job
from pyswarm.operations.databases.jobs import on_node
from pyswarm.rules.backups.log_windows import format_position
from pyswarm.rules.databases.log_scripts import FETCHED_LOG
from pyswarm.specs import Mount, ServiceSpec, with_container
lazy from pyswarm.client import Client

_VOLUME = "/pyswarm/replay"
_PAGE_SIZE, _PAGE_HEADER = 8192, 24

# Prints `ended` or `reached`, the position after the last replayed record, and the length of the next one, if any. A
# second line has the time of the last commit, if there was one.
REPLAY = rf"""
data=$1 target=$2 last=$3 segment_size=$4
export LC_ALL=C LANGUAGE=
unset PGOPTIONS PGPORT
cd "$data"
control() {{ pg_controldata . | sed -n "s/^$1: *//p"; }}

locate() {{
    low=$((0x${{1#*/}}))
    segment=$(printf %.8s%08X%08X "$last" "0x${{1%/*}}" $((low / segment_size)))
}}
resize() {{ dd if=/dev/null of={FETCHED_LOG}/$1 bs=1 seek="$2" 2> /dev/null; }}
list_records() {{ TZ=UTC pg_waldump --path={FETCHED_LOG} "$@" 2> /dev/null; }}

# The base copy may have more of the last segment than the log has, and those changes may already be in its tables.
end_log() {{
    resize "$1" "$2"
    [ ! -f pg_wal/$1 ] || tail -c "+$(($2 + 1))" pg_wal/$1 >> {FETCHED_LOG}/$1
    resize "$1" "$segment_size"
}}
end_log "$last" $(($(wc -c < {FETCHED_LOG}/$last)))

# PostgreSQL would replay all that precedes the first commit after the target, even the deletions of a DROP DATABASE.
# So the log ends with the last commit before it. The first record stands in if there is none.
outcome=${{target:+reached}}
first=$(ls {FETCHED_LOG} | head -n 1)
if [ -n "$target" ] && commit=$(list_records --rmgr=Transaction "$first" "$last" | awk -v target="$target" '
    match($0, /desc: COMMIT[A-Z_]* ([0-9]+: )?/) {{
        if (substr($0, RSTART + RLENGTH, 26) > target) {{ is_later = 1; exit }}
        commit = $0
    }}
    END {{ print commit; exit !is_later }}'); then
    read_position() {{ tail -n 1 | cut -d , -f 3 | sed 's/.* //'; }}
    if [ -n "$commit" ]; then
        commit=$(echo "$commit" | read_position)
        locate "$commit"
        locate "$(list_records --start="$commit" --limit=2 "$segment" "$last" | read_position)"
    else
        locate "$(list_records --limit=1 "$first" "$last" | read_position)"
    fi
    for name in $(ls -r {FETCHED_LOG}); do
        [ "$name" != "$segment" ] || break
        rm {FETCHED_LOG}/$name
    done
    end_log "$segment" $((low % segment_size))
    target=
fi

[ ! -f postmaster.opts ] || cp postmaster.opts $work
rm -f postmaster.pid standby.signal
: > recovery.signal
: > $work/empty.conf
echo 'local all all reject' > $work/hba.conf
is_ready() {{ sed -n 8p postmaster.pid | grep -q ready; }}

# Without hot_standby, only prepared transactions and slots need the room that the real server had. The empty targets
# overrule postgresql.auto.conf, and must come first. The log's sizes must be at least two segments.
recover() {{
    start_server INT postgres -D "$data" --config_file=$work/empty.conf --ident_file=$work/empty.conf \
        --hba_file=$work/hba.conf --listen_addresses= --unix_socket_directories=$work --ssl=off \
        --logging_collector=off --log_destination=stderr --log_min_messages=warning --lc_messages=C \
        --timezone=UTC --log_timezone=UTC --hot_standby=off --archive_mode=off --autovacuum=off \
        --shared_preload_libraries= --max_logical_replication_workers=0 --max_replication_slots=1000 \
        --max_prepared_transactions=$(($(control 'max_prepared_xacts setting') + 1000)) \
        --wal_level="$(control 'wal_level setting')" --wal_log_hints="$(control 'wal_log_hints setting')" \
        --track_commit_timestamp="$(control 'track_commit_timestamp setting')" \
        --min_wal_size=$((2 * segment_size >> 20)) --max_wal_size=$((1024 + (2 * segment_size >> 20))) \
        --restore_command='cp {FETCHED_LOG}/%f %p' --archive_cleanup_command= --recovery_end_command= \
        --recovery_min_apply_delay=0 --recovery_target_timeline=current --recovery_target_action=promote \
        --recovery_target_inclusive=on --recovery_target= --recovery_target_name= --recovery_target_xid= \
        --recovery_target_lsn= --recovery_target_time="$1"
}}

if ! recover "$target" 2> $work/errors; then
    # PostgreSQL knows that it has reached a time only from a later commit. Without one, the whole log is wanted.
    grep -q 'FATAL.*before configured recovery target' $work/log || {{ cat $work/errors >&2; exit 1; }}
    mv $work/log $work/log.first
    outcome=
    recover ''
fi
stop_server
if [ "$(control 'Database cluster state')" != 'shut down' ]; then
    tail -n 3 $work/log >&2
    exit 1
fi
history=pg_wal/$(printf %08X "$(control "Latest checkpoint's TimeLineID")").history
position=$(grep . "$history" | tail -n 1 | cut -f 2)

# The next record begins with its length, after the header of its page or segment.
locate "$position"
offset=$((low % segment_size == 0 ? 40 : low % segment_size + (low % {_PAGE_SIZE} == 0 ? {_PAGE_HEADER} : 0)))
echo "${{outcome:-ended}} $position $(od -A n -t u4 -j $offset -N 4 {FETCHED_LOG}/$segment 2> /dev/null)"

rm -rf {FETCHED_LOG} postmaster.opts
[ ! -f $work/postmaster.opts ] || cp $work/postmaster.opts .
cat $work/log.first $work/log 2> /dev/null | sed -n 's/.*last completed transaction was at log time //p' | tail -n 1
"""


async def replay_log(
    client: Client,
    service: ServiceSpec,
    volume: str,
    scratch: Mapping[str, str],
    fetched: FetchedLog,
    *,
    node_id: str,
    until: float | None,
) -> float | None:
    """Bring a base copy to its state at the Unix time `until`, or else at the log's end. Returns the time of the last
    commit that was replayed, if any.

    `scratch` has the scratch volume of each volume that was filled from the base copy's moment, which covers
    tablespaces and a separate `pg_wal`. `FetchLog` has put the log into that of `volume`. `service` is the database's
    spec at that time."""
    own = (
        mount for mount in service.task.container.mounts if mount.type == "volume" and mount.source in scratch
    )
    mounts = [plain_mount(mount, source=scratch[mount.source]) for mount in own]
    mounts.append(plain_mount(Mount(source=scratch[volume], target=_VOLUME)))
    bare = on_node(with_container(service, secrets=(), configs=()), node_id)
    async with start_job(client, replace(bare, volumes_per_slot=False), mounts, role="replay") as job:
        directory = posixpath.join(_VOLUME, fetched["directory"].lstrip("/"))
        output = await job.run(REPLAY, *replay_arguments(directory, fetched, until), user=fetched["owner"])
    return read_outcome(output, fetched)


def replay_arguments(directory: str, fetched: FetchedLog, until: float | None) -> tuple[str, ...]:
    target = "" if until is None else f"{datetime.fromtimestamp(until, UTC):%Y-%m-%d %H:%M:%S.%f}+00"
    return directory, target, fetched["last_segment"], str(fetched["segment_size"])


def read_outcome(output: str, fetched: FetchedLog) -> float | None:
    """Return the time of the last commit. Raises Invalid if the server took a damaged record for the log's end."""
    first, _, last_commit = output.strip().partition("\n")
    outcome, position, *next_length = first.split()
    high, _, low = position.partition("/")
    replayed, end = (int(high, 16) << 32) + int(low, 16), fetched["end"]
    # The log may end within a record, but only with a page. Each page adds a header to the record, of 40 bytes at most.
    length = int(next_length[0]) if next_length else 0
    is_torn = end % _PAGE_SIZE == 0 and replayed + length + 40 * ((end - replayed) // _PAGE_SIZE) > end
    if outcome == "ended" and replayed < end and not is_torn:
        raise Invalid(
            f"PostgreSQL could replay its log only to {position} of {format_position(end)}: choose an earlier time"
        )
    return datetime.fromisoformat(last_commit).timestamp() if last_commit else None
