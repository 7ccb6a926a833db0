"""Upgrades a standalone MongoDB server in place, on a copy of its files.

A server opens only files whose featureCompatibilityVersion is its own or the one before. So the old server raises that
to its own version, which an earlier change of the image may have left out, and then the new server does the same."""

from __future__ import annotations

import json

from pyswarm.operations.databases.idle_jobs import Job
from pyswarm.operations.databases.upgrade.methods import Change, RowCounts, in_place, refuse
from pyswarm.operations.volumes.events import OnEvent, Step, StepBegun

# The server gets none of the service's options, so it asks for no password. `storage.bson` has those that the files
# depend on. Documents that expire must stay until both servers have counted them.
_START = r"""directory=$1; shift
has_setting() { tr '\000\001' 01 < "$directory/storage.bson" | grep -q "${1}01"; }
! has_setting directoryPerDB || set -- "$@" --directoryperdb
! has_setting directoryForIndexes || set -- "$@" --wiredTigerDirectoryForIndexes
is_ready() { grep -qi 'waiting for connections' $work/log; }
start_server TERM mongod "$@" --dbpath="$directory" --bind_ip=127.0.0.1 --nounixsocket \
    --setParameter=ttlMonitorEnabled=false
"""

# Images before 6.0 have the older shell, which prints its errors to its output.
_EVALUATE = r"""
HOME=$work "$(command -v mongosh || echo mongo)" --quiet --norc --eval "$1" > $work/answer ||
    { tail -n 3 $work/answer >&2; exit 1; }
tail -n 1 $work/answer
"""

_RAISE_AND_COUNT = """
var answer = {is_replicated: db.getSiblingDB("local").getCollection("system.replset").findOne() !== null, rows: {}};
if (!answer.is_replicated) {
    var numbers = db.version().split(".");
    var command = {setFeatureCompatibilityVersion: numbers[0] + "." + numbers[1]};
    if (Number(numbers[0]) >= 7) command.confirm = true;
    var result = db.adminCommand(command);
    if (!result.ok) throw new Error(result.errmsg);

    for (var database of db.adminCommand({listDatabases: 1}).databases) {
        if (database.name === "local" || database.name === "config") continue;
        var sibling = db.getSiblingDB(database.name);
        for (var collection of sibling.getCollectionInfos()) {
            if (collection.type === "view" || collection.name.indexOf("system.") === 0) continue;
            var counted = sibling.getCollection(collection.name).aggregate([{$count: "rows"}]).toArray();
            answer.rows[database.name + "." + collection.name] = counted.length ? Number(counted[0].rows) : 0;
        }
    }
}
print(JSON.stringify(answer));
"""


async def _convert(change: Change, old: Job, new: Job, on_event: OnEvent) -> tuple[RowCounts, RowCounts]:
    await old.run(_START, change.old.directory, user=change.owner)
    before = await _raise_and_count(change, old)
    on_event(StepBegun(Step.CONVERTING))
    await new.run(_START, change.new.directory, user=change.owner)
    on_event(StepBegun(Step.COUNTING))
    return before, await _raise_and_count(change, new)


async def _raise_and_count(change: Change, job: Job) -> RowCounts:
    """Raise the featureCompatibilityVersion to the server's own, count the documents, and stop the server."""
    answer = json.loads(await job.run(_EVALUATE, _RAISE_AND_COUNT, user=change.owner))
    if answer["is_replicated"]:
        problem = (
            "it is in a replica set. Run `setFeatureCompatibilityVersion` with the old version on the primary, deploy "
            "the new tag to one member after another with the primary last, and run it again with the new version"
        )
        refuse(change, [problem])
    await job.run("stop_server", user=change.owner)
    return answer["rows"]


METHOD = in_place(_convert)
