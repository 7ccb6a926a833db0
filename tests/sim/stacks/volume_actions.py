"""What the team does with its database and that database's volumes. An action that cannot apply returns False."""

import re
from dataclasses import replace
from random import Random

from node_admin.backups import recovery, volumes
from node_admin.backups.new_machine import INHERENT_RISKS
from node_admin.backups.survivors import Survey
from pyswarm.docker.labels import KEPT_OF
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Node, VolumeBackups
from pyswarm.plumbing.clock import rfc3339
from pyswarm.transport.rpc import Peer
from tests.sim.stacks import actions
from tests.sim.stacks.cluster import ADMIN
from tests.sim.stacks.model import NOTICE_DELAY, require
from tests.sim.stacks.project import DATA, LOG, STACK, STAGING
from tests.sim.stacks.refusals import Command, running
from tests.sim.stacks.team import Team
from tests.sim.stacks.terminal import Result


def _choose_volume(team: Team, rng: Random) -> str:
    """Choose a volume of the database's newest container."""
    names = list(team.outside.newest_volumes().values())
    return names[int(rng.random() * len(names))]


def _choose_node(team: Team, rng: Random) -> str:
    """Choose a node, most likely one that is up and does not run the database."""
    database, nodes = team.outside.database(), sorted(team.cluster.agents)
    taken = (*team.cluster.lost_nodes(), database and database.node.node_id)
    return rng.choices(nodes, [1 if node in taken else 4 for node in nodes])[0]


# -------------------------------------------------------------------------------------------- backups


def back_up(team: Team, rng: Random):
    storage, volume, began = team.outside.storage, _choose_volume(team, rng), team.now()
    storage.reachable = rng.random() < 0.8
    result = team.run(f"volume backup {rng.choice(('', '', '--take-over'))} {volume}")
    storage.reachable = True
    if result.code == 0:
        made = (snapshot for snapshot in storage.snapshots if snapshot.time >= began)
        require("effect", any(s.volume == volume for s in made), f"{volume} has no new backup")


def restore(team: Team, rng: Random):
    volume, storage = _choose_volume(team, rng), team.outside.storage
    oldest = next((snapshot for snapshot in storage.snapshots if snapshot.volume == volume), None)
    if oldest is None:
        return False
    choices = (f"--snapshot {oldest.id[:8]}", f"--at {rfc3339(team.now())[:19]}Z", "--only", "--detach")
    flags = rng.choice(("", "", "--force", *choices))
    if rng.random() < 0.3 or team.cluster.lost_nodes():
        flags += f" --node {_choose_node(team, rng)}"
    began, served = team.now(), team.data.served()
    result = team.run(f"volume restore {flags} {volume}")
    chosen = re.search(r"backup ([0-9a-f]{8})", result.text)
    if result.code == 0 and chosen and "--detach" not in flags:
        moment = next(snapshot.time for snapshot in storage.snapshots if snapshot.id.startswith(chosen[1]))
        saved = {snapshot.volume: snapshot.rows for snapshot in storage.snapshots if snapshot.time == moment}
        _check_replaced(team, {volume: saved[volume]} if "--only" in flags else saved, began)
    if result.code == 0 and "--detach" not in flags:  # also from a checkpoint
        _check_schema(team, served)
    return True


def _check_replaced(team: Team, expected: dict[str, tuple], began: float) -> None:
    """The database continues with the expected rows, and has no other row from before the command."""
    team.data.replaced_at |= dict.fromkeys(expected, began)
    team.terminal.wait(10.0)
    if (database := team.outside.database()) is not None and not team.disturbed:
        writes = team.outside.storage.ledger.writes
        for volume in sorted(expected.keys() & database.volumes.values()):
            earlier = {
                r for r in database.node.volumes.disk[volume] if r in writes and writes[r].time < began
            }
            is_same = earlier == writes.keys() & expected[volume]
            require("restore", is_same, f"{volume} has {sorted(earlier)}, not {expected[volume]}")


def _check_schema(team: Team, served: set) -> None:
    """If a restore undoes the migration of the running release, that runs again, or its service says that it is due."""
    versions, web = team.web_versions(), team.spec(actions.WEB)
    migrations = {
        row for row, write in team.outside.storage.ledger.writes.items() if write.schema in versions
    }
    if migrations and web and web.pre_deploy and team.outside.database() and not team.disturbed:
        is_undone = migrations & served and not migrations & team.data.served()
        services = team.cluster.server.world.services.values()
        is_due = any(service.spec.name == web.name and service.is_pre_deploy_due for service in services)
        require("schema", not is_undone or is_due, "a restore undoes a migration silently")


def fill_staging(team: Team, rng: Random):
    """Deploy the database as a second stack, restore production's backup into it, and remove it again."""
    source, storage = team.outside.newest_volumes()[DATA], team.outside.storage
    if not team.is_whole() or not any(snapshot.volume == source for snapshot in storage.snapshots):
        return False
    features = team.project.features & {"generated value"} | {"named volume"}
    directory, target = team.cluster.directory / STAGING, f"{STAGING}_rows"
    replace(team.project, features=features, replicas=0, db_node=None).write(directory)
    team.outside.scrubs = None
    team.must(f"stack deploy -c {directory}/compose.yml -p {STAGING}")
    result = team.run(f"volume restore --from-volume {source} {target}", ADMIN)
    if result.code == 0:
        rows = next(disk[target] for disk in storage.disks.values() if target in disk)
        saved = (snapshot.rows for snapshot in storage.snapshots if snapshot.volume == source)
        require("restore", rows in saved, f"{target} has {rows}, which is no backup of {source}")
        is_named = "generated value" not in features or "DB_PASSWORD" in result.text
        require(
            "password", is_named, "staging's password does not open the restored data, and nothing says so"
        )
    team.must(f"stack rm --detach=false --timeout 1m {STAGING}")
    team.must(f"volume rm {target}")
    team.run(f"stack env unset --all {STAGING}", ADMIN)
    return True


def recover(team: Team, rng: Random):
    """Lose the database's node, and fetch its volumes to the leader's, as `restore --from` does on a new machine."""
    database, storage = team.outside.database(), team.outside.storage
    if database is None or not storage.snapshots or not team.is_whole():
        return False
    team.terminal.loop.call_soon(lambda: team.cluster.lose(database.node.node_id, power=True))
    team.terminal.wait(NOTICE_DELAY)

    async def fetch() -> tuple[str, list[str]]:
        async with team.cluster.client() as connection:
            client = connection.accepting(*INHERENT_RISKS)
            local = await client.get(Node, "self")
            lost = [
                group for group in await volumes.groups(client) if group[0].node_id == database.node.node_id
            ]
            # On a new machine, the existing backups are not those of the volumes' own series.
            lost = [[replace(volume, backups=VolumeBackups()) for volume in group] for group in lost]
            plan = recovery.plan(lost, local, Survey(), {}, ())
            await recovery.Downloads(client, None, lambda _: None, lambda _: None).fetch(plan, lost)
            return local.id, list(plan.restored)

    with running(Command(INHERENT_RISKS)):
        node, restored = team.terminal.loop.run_until_complete(fetch())
    team.record(f"a recovery has restored {restored} to {node}")
    for volume in restored:
        rows = storage.disks[node].get(volume)
        saved = [s for s in storage.snapshots if s.volume == volume and rows is not None]
        times = [s.time for s in saved if rows[: len(s.rows)] == s.rows]
        require("restore", times, f"{volume} is reported as restored, but has {rows}")
        # The user has declared the machine lost, and with it the writes after the backup.
        storage.ledger.give_up(storage.ledger.written_since(volume, max(times)) - set(rows))
    return True


def restore_older_state(team: Team, rng: Random):
    """Save the cluster's state, move the database, and go back to that state, as `restore --force FILE` does."""
    if not team.is_whole() or team.outside.database() is None or team.is_releasing():
        return False
    saved = team.cluster.server.read(None).objects
    move_volume(team, rng)
    team.terminal.wait(30.0)
    team.record("the cluster's state from before the move is restored")
    team.terminal.loop.run_until_complete(team.cluster.restore_state(saved))
    team.model.job_changed_at = team.now()
    return True


# -------------------------------------------------------------------------------------------- copies and moves


def copy_left_data(team: Team, rng: Random):
    """Follow the advice of `why`."""
    advice = re.search(r"pyswarm (volume copy [^`]+)`", " ".join(r.why for r in team.reports.values()))
    if advice is None:
        return False
    could_run = team.is_whole() and team.outside.database() is not None and not team.project.db_node
    began, flags = team.now(), rng.choice(("", "", "", " --detach"))
    result = team.run(advice[1] + flags)
    require("advice", result.code == 0 or not could_run, f"`why` advises what fails: {result.text}")
    if result.code == 0 and not flags:
        team.data.replaced_at[result.stdout.strip()] = began
    return True


def move_volume(team: Team, rng: Random):
    volume, node, flags = _choose_volume(team, rng), _choose_node(team, rng), rng.choice(("", "", "--detach"))
    if team.run(f"volume move {flags} {volume} {node}").code == 0 and not (flags or team.overlapped):
        require("effect", volume in team.outside.storage.disks[node], f"{volume} is not on {node}")


def reassign_volumes(team: Team, rng: Random):
    """Start the database on another node, which may have a replica, older data or nothing."""
    node = _choose_node(team, rng)
    team.data.replaced_at.clear()  # the user chooses the data now
    for volume in team.outside.newest_volumes().values():
        team.run(f"volume update --node {node} {volume}")


# -------------------------------------------------------------------------------------------- removals


def run_removal(team: Team, command: str, peer: Peer) -> Result:
    listed = {volume.spec.name for volume in team.own_volumes()}
    result = team.run(command, peer)
    team.data.note_removal(listed - {volume.spec.name for volume in team.own_volumes()})
    return result


def remove_volume(team: Team, rng: Random):
    flags = rng.choice(("", "--force"))
    names = sorted(volume.spec.name for volume in team.own_volumes())
    if not names:
        return False
    run_removal(team, f"volume rm {flags} {rng.choice(names)}", team.user)
    return True


def prune_volumes(team: Team, rng: Random):
    flags = rng.choice(("--all", "--all", "", f"--all --filter label=com.docker.stack.namespace={STACK}"))
    run_removal(team, f"volume prune --force {flags}", ADMIN)


def purge(team: Team, rng: Random):
    """Delete one restore point for good, those of a volume or of the stack, or all."""
    if not (points := team.kept_volumes()):
        return False
    one = rng.choice(points)
    name = one.spec.labels[KEPT_OF]
    of_volume = [point for point in points if point.spec.labels[KEPT_OF] == name]
    of_stack = [point for point in points if stack_of(point) == STACK]
    choices = {one.id[:8]: [one], name: of_volume, f"--stack {STACK}": of_stack, "--all": points}
    ref, chosen = rng.choice(list(choices.items()))
    team.undo.note_purge(point.spec.name for point in chosen)
    team.recovery.is_purging = True
    result = team.run(f"volume purge --force {ref}", ADMIN)
    team.recovery.is_purging = False
    if result.code == 0:
        left = [p.spec.name for p in team.kept_volumes() if p.id in {point.id for point in chosen}]
        require("effect", not left, f"`volume purge` leaves {left}")
    return True


def fill_disk(team: Team, rng: Random):
    """For a moment, a node's disk runs so short that some of its restore points give way, or all."""
    agents = [a for a in team.cluster.agents.values() if a.up and a.volumes.uses.kept.names()]
    if not agents:
        return False
    agent = rng.choice(agents)
    kept = agent.volumes.uses.kept

    def run_short() -> None:
        before = kept.list()
        kept.run_short(rng.randrange(len(before) or 1))
        gone = [point for point in before if point.name not in kept.names()]
        team.record(f"the disk of {agent.node_id} runs short, and {[point.name for point in gone]} give way")
        team.undo.note_giving_way(agent.node_id, gone)

    team.terminal.loop.call_soon(run_short)
    return True


# -------------------------------------------------------------------------------------------- the service


def pin_database(team: Team, rng: Random):
    """Constrain the database to its node, or take the constraint away."""
    if (database := team.outside.database()) is None:
        return False
    actions.edit(team, rng, db_node=None if team.project.db_node else database.node.node_id)
    return True


def unmount_log(team: Team, rng: Random):
    """Take the second volume from the database without a deploy, or mount another in its place."""
    if LOG not in team.outside.newest_volumes():
        return False
    flags = rng.choice(("", f"--mount-add source={STACK}_spare,target={LOG}"))
    if flags:
        team.run(f"volume create --label com.docker.stack.namespace={STACK} {STACK}_spare")
    team.run(f"service update --mount-rm {LOG} {flags} {STACK}_{team.project.db_name}")
    return True


def scale_database(team: Team, rng: Random):
    """Stop the database or add a replica, and go back to one after a while."""
    service = f"{STACK}_{team.project.db_name}"
    team.run(f"service scale {service}={rng.choice((0, 2, 2))}")
    team.terminal.wait(30.0)
    team.run(f"service scale {service}=1")


def run_command(team: Team, rng: Random):
    """Run a one-off command on the database's volumes. It exits with 0 even if it is stopped halfway."""
    earlier = len(team.outside.containers)
    result = team.run(f"stack run {STACK} {team.project.db_name} -- work")
    is_done = any(c.completed for c in team.outside.containers[earlier:] if "-run-" in c.service)
    require("effect", result.code or is_done, "`stack run` succeeds, but its command was cut short")


COMMANDS = {
    back_up: 2,
    restore: 4,
    copy_left_data: 3,
    move_volume: 2,
    reassign_volumes: 2,
    remove_volume: 1,
    prune_volumes: 1,
    purge: 0.5,
    pin_database: 1,
    unmount_log: 0.5,
    scale_database: 1,
    run_command: 1,
}
ACTIONS = COMMANDS | {recover: 2, fill_staging: 1, restore_older_state: 1, fill_disk: 1}
"""The weight of each action."""
