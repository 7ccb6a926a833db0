"""Upgrades a standalone MongoDB server in place, on a copy of its files.

A server opens only files whose featureCompatibilityVersion is its own or the one before. So the old server raises that
to its own version, which an earlier change of the image may have left out, and then the new server does the same."""

import json

from pyswarm.objects import Task
from pyswarm.operations.databases.idle_jobs import Job
from pyswarm.operations.databases.servers import start_mongodb
from pyswarm.operations.databases.upgrade.methods import Change, RowCounts, in_place, refuse
from pyswarm.operations.volumes.events import OnEvent, Step, StepBegun
from pyswarm.rules.databases.server_commands import names_replica_set
lazy from pyswarm.client import Client

_REPLICATED = (
    "it is in a replica set. Run `setFeatureCompatibilityVersion` with the old version on the primary, deploy "
    "the new tag to one member after another with the primary last, and run it again with the new version"
)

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


async def _find_problems(client: Client, change: Change, task: Task | None) -> list[str]:
    """If only a configuration file names the replica set, the conversion finds it."""
    return [_REPLICATED] if names_replica_set(change.old.container) else []


async def _convert(change: Change, old: Job, new: Job, on_event: OnEvent) -> tuple[RowCounts, RowCounts]:
    await start_mongodb(old, change.old.directory)
    before = await _raise_and_count(change, old)
    on_event(StepBegun(Step.CONVERTING))
    await start_mongodb(new, change.new.directory)
    on_event(StepBegun(Step.COUNTING))
    return before, await _raise_and_count(change, new)


async def _raise_and_count(change: Change, job: Job) -> RowCounts:
    """Raise the featureCompatibilityVersion to the server's own, count the documents, and stop the server."""
    answer = json.loads(await job.run(_EVALUATE, _RAISE_AND_COUNT, user=change.owner))
    if answer["is_replicated"]:
        refuse(change, [_REPLICATED])
    await job.run("stop_server", user=change.owner)
    return answer["rows"]


METHOD = in_place(_convert, _find_problems)
