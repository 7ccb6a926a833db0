"""Brings back the rows that the database no longer serves, with the commands that pyswarm's messages gave, or from
the restore points that it lists."""

import re
from collections.abc import Iterator
from dataclasses import replace
from random import Random

from pyswarm.rules.volumes.volume_owners import answers_to
from tests.sim.stacks import actions
from tests.sim.stacks.model import require
from tests.sim.stacks.project import DATA, LOG
from tests.sim.stacks.team import Team


def bring_back_rows(team: Team, rng: Random):
    """End all faults, and have each missing row served once more. Every history ends with this step."""
    ledger = team.outside.storage.ledger
    if not team.data.missing():
        return False
    if not team.is_whole():
        actions.repair(team, rng)
        team.check()
    missing = team.data.missing()
    if missing:
        _mount_paths(team, {ledger.writes[row].path for row in missing})
    tried = set[tuple[str, int]]()
    while missing := missing & team.data.missing():
        places = team.outside.storage.places_of(missing)
        for name in sorted(
            {name.partition(".kept-")[0] for _, name in places} | {name for _, name in places}
        ):
            team.data.hear(team.terminal.run(f"why {name}", team.user).text)
        command = next((c for c in _find_advice(team, missing) if (c, len(missing)) not in tried), None)
        require("data", command, f"no message brings back {ledger.describe(missing)} from {places}")
        tried.add((command, len(missing)))
        team.data.replaced_at.clear()
        result = team.run(command)
        require("advice", result.code == 0, f"`{command}` was advised, and fails: {result.text}")
        team.check()
        _gather_volumes(team)
        team.cluster.rules.exercised.add(f"advice: {' '.join(command.split()[:2])}")
    return True


def _mount_paths(team: Team, paths: set[str]) -> None:
    """Deploy working files that have a volume at these paths, unless such a database runs."""
    database, features = team.outside.database(), team.project.features
    needed = {"second volume"} if LOG in paths else set()
    if DATA in paths and features & {"Swarm's rules", "disposable volumes"}:
        needed.add("named volume")
    if database is None or not paths <= database.volumes.keys() or needed - features or team.project.db_node:
        # Only the volume itself names data that no service misses.
        names = sorted(v.spec.name for v in team.cluster.server.world.volumes.values() if v.uses)
        why = " ".join(" ".join(team.terminal.run(f"why {name}", team.user).text.split()) for name in names)
        for command in re.findall(r"put the mount back after `pyswarm ([^`]+)`", why):
            team.run(command)
        team.project = replace(team.project, features=features | needed, db_node=None)
        actions.deploy_files(team)
        team.check()
    _gather_volumes(team)


def _gather_volumes(team: Team) -> None:
    """If the database waits because its volumes are on different nodes, move one as `why` advises."""
    why = " ".join(report.why for report in team.reports.values())
    advice = re.search(r"not holding the volume ([\w.:/]*\w).*?`pyswarm (volume move \S+) NODE`", why)
    if team.outside.database() is None and advice:
        team.run(f"{advice[2]} {_find_volumes(team, advice[1])[-1].node_id}")
        team.check()
    require("data", team.outside.database(), f"the database does not run, although all nodes are up: {why}")


def _find_advice(team: Team, missing: set[int]) -> Iterator[str]:
    """Yield the advised commands whose source has some of these rows: the copies, newest first, then the others,
    and last the restores of the listed restore points.

    If the database has got another volume since the message, that one is the target of a copy."""
    storage, database = team.outside.storage, team.outside.database()
    for command in sorted(dict.fromkeys(reversed(team.data.advice)), key=lambda advice: "--node" in advice):
        match command.split():
            case ["volume", "update", "--node", node, ref]:
                for volume in _find_volumes(team, ref):
                    rows = storage.disks.get(node, {}).get(volume.spec.name, ())
                    if node != volume.node_id and missing & set(rows):
                        yield command
            case ["volume", "restore", "--snapshot", id, ref]:
                for kept in list(team.cluster.server.world.volumes.values()):
                    rows = missing & set(storage.disks.get(kept.node_id, {}).get(kept.spec.name, ()))
                    if rows and kept.id.startswith(id):
                        target = database.volumes[storage.ledger.writes[max(rows)].path]
                        if [volume.spec.name for volume in _find_volumes(team, ref)] == [target]:
                            yield command
            case ["volume", "copy", ref, *targets] | ["mount", ref, *targets]:
                for volume in _find_volumes(team, ref):
                    name = volume.spec.name
                    if rows := missing & set(storage.disks.get(volume.node_id, {}).get(name, ())):
                        target = database.volumes[storage.ledger.writes[max(rows)].path]
                        meant = [v.spec.name for ref in (ref, *targets) for v in _find_volumes(team, ref)]
                        yield command if meant == [name, target] else f"volume copy {name} {target}"
    for point in team.undo.list_points(missing, team.user):
        if rows := missing.intersection(point.rows):
            target = database.volumes[storage.ledger.writes[max(rows)].path]
            source = f"--from-volume {point.volume} " * (point.volume != target)
            yield f"volume restore {source}--snapshot {point.id} {target}"


def _find_volumes(team: Team, ref: str) -> list:
    volumes = team.cluster.server.world.volumes.values()
    return [volume for volume in volumes if volume.spec.name == ref or answers_to(volume, ref)]
