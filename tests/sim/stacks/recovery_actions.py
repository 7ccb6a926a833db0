"""How the team returns its whole stack to an earlier time. An action that cannot apply returns False."""

from collections.abc import Sequence
from dataclasses import replace
from random import Random

from manager.core.planner import Transaction
from pyswarm.objects import RestorePoint
from tests.sim.invariants import World
from tests.sim.stacks import actions, volume_actions
from tests.sim.stacks.cluster import ADMIN
from tests.sim.stacks.model import WEB, require
from tests.sim.stacks.project import DATA, STACK, STAGING
from tests.sim.stacks.team import Team
from tests.sim.stacks.terminal import Result

DAY = 86_400.0
CLEAN_UP = 400.0
"""Seconds within which the managers remove what an interrupted checkpoint or restore has left."""
PHASES = ("filling", "pausing", "stopping", "open", "committed", "committed")
"""The states of a replacement. A deploy has the phase `checkpoint`."""


def is_in_phase(world: World, phase: str) -> bool:
    return any(
        volume.replacement.state == phase
        if volume.replacement
        else phase == "checkpoint" and volume.is_checkpoint and not volume.kept_at
        for volume in world.volumes.values()
    )


def _list_points(team: Team) -> Sequence[RestorePoint]:
    async def ask() -> Sequence[RestorePoint]:
        async with team.cluster.client() as client:
            return (await client.restore_points(STACK)).restore_points

    return team.terminal.loop.run_until_complete(ask())


def _restore(team: Team, command: str) -> Result:
    """The command has switched the stack if, and only if, it says so."""
    earlier = len(team.recovery.restores)
    team.data.replaced_at.clear()
    team.terminal.loop.call_soon(team.recovery.delete_order)
    team.recovery.command = command
    result = actions.release(team, command)
    team.recovery.command = ""
    has_switched = len(team.recovery.restores) > earlier
    if result.code == 0:
        is_intact = "from its removal" in result.text and "comes back as it was removed" not in result.text
        require(
            "effect",
            has_switched != ("--dry-run" in command or is_intact),
            f"`{command}` does not do what it says",
        )
    elif "is unchanged" in result.text:
        team.promise("restore", command, lambda: len(team.recovery.restores) == earlier)
    return result


def restore_stack(team: Team, rng: Random):
    if not (points := _list_points(team)):
        return False
    at = f"--at {int(rng.choice(points).at) + rng.choice((0, 0, 2))}"
    _restore(team, f"stack restore {rng.choice((at, at, at, at, '', '', '--dry-run'))} {STACK}")
    return True


def restore_part(team: Team, rng: Random):
    if not (points := _list_points(team)) or not (volumes := (point := rng.choice(points)).volumes):
        return False
    name = rng.choice(volumes).name
    for flag in rng.sample(("--only", "--except"), 2):
        earlier = len(team.recovery.restores)
        _restore(team, f"stack restore --at {int(point.at)} {flag} {name} {STACK}")
        for restore in team.recovery.restores[earlier:]:
            require("effect", (name in restore.scratch) == (flag == "--only"), f"{flag} {name} is not heeded")
    return True


def lose_database_node(team: Team, rng: Random):
    """Back up, go on writing, lose the database's node, and restore."""
    if (database := team.outside.database()) is None or team.cluster.lost_nodes():
        return False
    for volume in sorted(volume.spec.name for volume in team.own_volumes() if not volume.kept_at):
        team.run(f"volume backup {volume}")
    team.terminal.wait(30.0)
    team.terminal.loop.call_soon(team.recovery.delete_order)
    team.terminal.loop.call_soon(lambda: team.cluster.lose(database.node.node_id, power=True))
    team.terminal.wait(60.0)
    _restore(team, f"stack restore {STACK}")
    return True


def undo_restore(team: Team, rng: Random):
    _restore(team, f"stack restore --undo {STACK}")


def roll_back_with_data(team: Team, rng: Random):
    _restore(team, f"stack rollback --with-data {STACK}")


def refresh_staging(team: Team, rng: Random):
    """Deploy a second stack, give it production's data, and remove it again. A known database would need a dump."""
    features, storage = team.project.features, team.outside.storage
    if "known database" in features or "named volume" not in features or team.cluster.lost_nodes():
        return False
    directory, target = team.cluster.directory / STAGING, f"{STAGING}_rows"
    scrub = rng.choice(("pass", "pass", "fail"))
    staging = replace(
        team.project, features=frozenset({"named volume"}), replicas=0, db_node=None, scrub=scrub
    )
    staging.write(directory)
    team.outside.scrubs = []
    team.must(f"stack deploy -c {directory}/compose.yml -p {STAGING}")
    served, result = team.data.served(), team.run(f"stack restore --from {STACK} {STAGING}", ADMIN)
    is_expected = (result.code == 0) == (scrub == "pass")
    require("effect", is_expected or result.refused or team.disturbed, f"a refresh ends with: {result.text}")
    actions.repair(team, rng)
    team.check()
    rows = {row for disk in storage.disks.values() for row in disk.get(target, ())}
    is_right = served <= rows if result.code == 0 else served <= rows or not rows
    require("mix", is_right and not (rows and "is unchanged" in result.text), f"{target} has {rows}")
    if rows:
        _check_closing(team, f"stack deploy -d -c {directory}/compose.yml -p {STAGING}")
    team.must(f"stack rm --volumes {STAGING}")
    return True


def _check_closing(team: Team, deploy: str) -> None:
    """With production's rows, staging is closed. Only `open` and `close` change that, and never for production."""
    steps = (
        (deploy, True),
        (f"stack open {STAGING}", False),
        (deploy, False),
        (f"stack close {STAGING}", True),
    )
    for command, is_closed in steps:
        team.must(command)
        closed = {name for name in (STACK, STAGING) if "closed" in team.run(f"status {name}", ADMIN).text}
        require(
            "effect", closed == ({STAGING} if is_closed else set()), f"after `{command}`, {closed} is closed"
        )


def remove_with_volumes(team: Team, rng: Random):
    _remove_and_restore(team, rng, "--volumes")


def remove_without_volumes(team: Team, rng: Random):
    _remove_and_restore(team, rng, "")


def _remove_and_restore(team: Team, rng: Random, flags: str) -> None:
    """Remove the stack, and bring it back from its restore point, or else from its files."""
    team.release_promises(*team.model.promises)
    team.previews.release()
    rows = team.data.lasting_rows()
    removal = volume_actions.run_removal(team, f"stack rm {flags} {STACK}", team.user)
    require("refusal", "--accept" not in removal.text, f"a removal needs an acceptance: {removal.text}")
    if removal.code == 0 and flags and not team.overlapped:
        left = [volume.spec.name for volume in team.own_volumes()]
        require("effect", not left, f"`stack rm --volumes` leaves {left}")
    _wait_before_undo(team, rng)
    could_restore = team.is_whole() and bool(_list_points(team))
    if (result := _restore(team, f"stack restore {STACK}")).code != 0:
        is_excused = result.refused or "data was replaced" in result.text or not could_restore
        require("listed", is_excused, f"a removed stack does not come back: {result.text}")
        actions.deploy_files(team)
    elif removal.code == 0:
        _require_live(team, rows, "`stack restore`")


def undo_volume_removal(team: Team, rng: Random):
    """Remove the database and then its volumes, restore those, and deploy the database again."""
    if (database := team.outside.database()) is None:
        return False
    rows, names = team.data.lasting_rows(), set(database.volumes.values())
    actions.release(team, f"service rm {database.service}")
    team.terminal.wait(rng.choice((0.0, 10.0)))
    names &= {volume.spec.name for volume in team.own_volumes()}
    if names and rng.random() < 0.7:
        volume_actions.run_removal(team, f"volume rm {' '.join(sorted(names))}", team.user)
    else:
        volume_actions.run_removal(team, "volume prune --force --all", ADMIN)
    _wait_before_undo(team, rng)
    for name in sorted(names):
        if name not in {
            volume.spec.name for volume in team.own_volumes()
        }:  # it may come back with another one
            result = team.run(f"volume restore {name}")
            is_back = result.code == 0 or not team.is_whole()
            require("undo", is_back, f"the removed volume {name} does not come back: {result.text}")
    if actions.deploy_files(team).code == 0:
        _require_live(team, rows, "`volume restore`")
    return True


def _wait_before_undo(team: Team, rng: Random) -> None:
    if rng.random() < 0.5:
        let_six_days_pass(team, rng)
    team.check()


def _require_live(team: Team, rows: set[int], command: str) -> None:
    if rows and team.is_whole():
        team.terminal.wait(10.0)
        lacking = rows - team.data.served()
        described = team.outside.storage.ledger.describe(lacking)
        require("undo", not lacking, f"{command} does not bring back the removed {described}")
        team.cluster.rules.exercised.add(f"undo: {command}")


def remove_database_volume(team: Team, rng: Random):
    """Leave only the restore points of the database for two weeks, and start anew."""
    actions.release(team, f"stack rm --detach=false --timeout 1m {STACK}")
    volume_actions.run_removal(team, f"volume rm {team.outside.newest_volumes()[DATA]}", team.user)
    let_data_expire(team, rng)
    team.check()
    actions.deploy_files(team)


def let_data_expire(team: Team, rng: Random):
    _let_days_pass(team, 14)


def let_six_days_pass(team: Team, rng: Random):
    _let_days_pass(team, 6)


def _let_days_pass(team: Team, days: int) -> None:
    """Time passes, as far as the restore points on the nodes can tell."""

    def age(tx: Transaction) -> None:
        points = [volume for volume in tx.view.volumes() if volume.expires_at and volume.kept_at]
        for point in (*points, *(point for point in tx.view.all(RestorePoint) if point.is_removal)):
            tx.put(replace(point, expires_at=point.expires_at - days * DAY))
        team.undo.note_days((point.spec.name for point in points), days)

    team.record(f"{days} days pass")
    team.terminal.loop.create_task(team.cluster.submit(age))


def kill_client(team: Team, rng: Random):
    return team.terminal.kill()


def recover_fully(team: Team, rng: Random):
    """End all faults, see that nothing is left of them, and restore each restore point that is listed."""
    actions.repair(team, rng)
    team.check()
    if any(team.recovery.list_leftovers()):
        team.terminal.wait(CLEAN_UP)
    left = list(team.recovery.list_leftovers())
    require("leftover", not left, f"{left} stay after all faults have ended")
    if _works(team, team.now()):
        # The checkpoint before a deploy that adds the database has code without one.
        has_database = not {f"{STACK}_db", f"{STACK}_store"}.isdisjoint(team.recovery.code_at(team.now()))
        is_served = team.outside.database() or not has_database
        require("leftover", is_served and team.web_versions(), "the stack stays paused")
    for point in _list_points(team):
        if point.is_removal and not any(volume.kept for volume in point.volumes):
            continue  # it switches no data
        if point in _list_points(team):  # a restore may end what has kept another one from expiring
            result = _restore(team, f"stack restore --at {int(point.at)} {STACK}")
            is_there = team.recovery.restores and int(team.recovery.restores[-1].at) == int(point.at)
            is_done = is_there and (result.code == 0 or not _works(team, point.at))
            require("listed", is_done, f"a {point.kind} moment does not restore: {result.text}")
            team.recovery.check_files()


def _works(team: Team, at: float) -> bool:
    return team.recovery.code_at(at).get(WEB, "").startswith("good")


RESTORES = {restore_stack: 6, undo_restore: 2, roll_back_with_data: 3}
UNDOS = {remove_with_volumes: 1.5, remove_without_volumes: 1, undo_volume_removal: 1.5}
COMMANDS = (
    RESTORES
    | UNDOS
    | {restore_part: 1, lose_database_node: 0, remove_database_volume: 0.5, refresh_staging: 0}
)
RELEASES = {actions.deploy: 4, actions.deploy_broken: 2}
ACTIONS = (
    COMMANDS
    | RELEASES
    | {
        let_data_expire: 2,
        let_six_days_pass: 1,
        volume_actions.back_up: 2,
        volume_actions.move_volume: 1,
        actions.rename: 0.5,
    }
    | {actions.cut_power: 1, actions.partition: 1, actions.repair: 2, volume_actions.fill_disk: 1}
)
FAULTS = actions.FAULTS | {
    kill_client: 3,
    actions.interrupt: 2,
    let_data_expire: 1,
    volume_actions.fill_disk: 1,
}
"""The weight of each action, and of what strikes during a command."""
