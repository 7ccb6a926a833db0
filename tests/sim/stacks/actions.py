"""What the team does to its application, and what happens to it. An action that cannot apply returns False."""

import re
from dataclasses import replace
from random import Random

from tests import sops_files
from tests.sim import faults
from tests.sim.stacks import storm
from tests.sim.stacks.cluster import ADMIN
from tests.sim.stacks.model import NOTICE_DELAY, REPORT, WEB, require
from tests.sim.stacks.project import AUTOSCALE, FILE_FEATURES, POLL, STACK, image
from tests.sim.stacks.team import Team
from tests.sim.stacks.terminal import Result

VERSION, REPLICAS = "version of web", "replicas of web"


def set_up(team: Team) -> None:
    features = team.project.features
    team.must("network create --driver overlay --ingress ingress")
    team.must("notification add chat json://chat.invalid")
    team.must("secret create restic -", input="RESTIC_PASSWORD=own")
    for name, role in (("olga", "operator"), ("vera", "viewer")):
        team.must(f"user create --password-stdin --role {role}={STACK} {name}", input="a long password")
    if "cluster backups" in features:
        team.must("secret create offsite -", input="RESTIC_PASSWORD=cluster")
        team.must("backup --to sftp:offsite.invalid:/b --secret offsite")
    if "encrypted env file" in features:
        key = re.findall(r"age1\w+", team.run(f"stack key {STACK}").text)[0]
        team.project = replace(team.project, encrypted_env=sops_files.encrypted_to(key, "app.env"))
        if "previews" in features:
            key = re.findall(r"age1\w+", team.run(f"stack key --previews {STACK}").text)[0]
            team.previews.encrypted_env = sops_files.encrypted_to(key, "app.env")
    deploy_files(team)
    assert team.web_versions(), "the first deploy fails"
    if "operator" in features:
        team.user = team.peer("olga")


# -------------------------------------------------------------------------------------------- releases


def _deploy_command(team: Team, flags: str) -> str:
    project, directory = team.project, team.cluster.directory / "project"
    name = STACK if "Swarm's rules" in project.features else f"-p {STACK}"
    if "git" not in project.features:
        project.write(directory)
        return f"stack deploy --prune {flags} -c {directory}/compose.yml {name}"
    team.repository.push(project)
    if team.cluster.server.get("git", STACK) is None:
        privileged = "--privileged" * (team.user is ADMIN and "own backups" in project.features)
        follow = f"--follow --poll {POLL}s" + " --previews 'feature/*'" * ("previews" in project.features)
        return f"stack deploy --prune {privileged} --git https://git.invalid/a.git {follow} {name}"
    return f"stack git deploy {STACK}"


def release(team: Team, command: str) -> Result:
    """Run a command that may replace any service."""
    team.release_promises(VERSION, REPLICAS, "stack", "restore")
    job = team.spec(REPORT)
    result = team.run(command)
    if team.spec(REPORT) != job:
        team.model.job_changed_at = team.now()
    if job is None:
        team.release_promises("schedule")
    return result


def deploy_older_file(team: Team, rng: Random):
    """Deploy the files as they were before the volumes got their settings."""
    newer = team.project
    team.project = replace(newer, features=newer.features - {"copies", "failover", "own backups"})
    deploy_files(team)
    team.project = newer


def deploy_files(team: Team, flags: str = "") -> Result:
    project, before, whole = team.project, team.web_versions(), team.is_whole()
    old_web = team.spec(WEB)
    command = _deploy_command(team, flags)
    result = release(team, command)
    works = (
        project.web.startswith("good") and project.panel.startswith("good") and project.migration != "fail"
    )
    if result.code != 0:
        all_worked = whole and before and team.outside.database() is not None and old_web.mode.replicas <= 3
        began = re.search(r"revision \d+ .*failed", result.text)
        require("failure", not (works and all_worked and began), f"a working change fails: {result.text}")
        if "--atomic" in command and project.web not in before and before and whole:
            team.promise(VERSION, command, lambda: project.web not in team.web_versions())
    elif "--detach" not in command and f"{WEB} was already unhealthy" not in result.text:
        team.promise(VERSION, command, lambda: set(team.web_versions()) <= {project.web})
        if "autoscale" in project.features:
            kept = len(team.web_versions()) >= len(before) or team.outside.load < 1 or not whole
            require("effect", kept, f"a deploy with autoscale drops {before} to {team.web_versions()}")
        elif "git" not in project.features:  # a commit that changes nothing keeps manual scaling
            _promise_replicas(team, command, project.replicas)
    return result


def _promise_replicas(team: Team, command: str, count: int) -> None:
    def holds() -> bool:
        running, is_up = len(team.web_versions()), team.outside.database() is not None
        return running == count or (running < count and not (team.is_whole() and is_up))

    team.promise(REPLICAS, command, holds)


def edit(team: Team, rng: Random, **changes: object) -> None:
    team.project = replace(team.project, **changes)
    team.record(
        f"edit {changes}" if "features" not in changes else f"features {sorted(team.project.features)}"
    )
    deploy_files(team, rng.choice(("", "--atomic")))


def _version(rng: Random, *kinds: str) -> str:
    return f"{rng.choice(kinds)}{rng.randrange(1, 10_000)}"


def deploy(team: Team, rng: Random):
    other = rng.choice(({}, {"db": _version(rng, "good")}, {"replicas": rng.randint(1, 3)}))
    edit(team, rng, web=_version(rng, "good"), **other)


def deploy_broken(team: Team, rng: Random):
    """Deploy a fault, and take it out of the files again."""
    working = team.project
    edit(team, rng, web=_version(rng, "crash"), migration=rng.choice(("pass", "fail")))
    team.project = working


def deploy_bad_canary(team: Team, rng: Random):
    """Deploy a version that answers 500, where the manual promises to catch it: beside old tasks, and with room. Its
    route check may fail too, or only the canary's visitors."""
    working, web = team.project, team.spec(WEB)
    has_room = len(team.web_versions()) == 1 and not (team.cluster.lost_nodes() or team.drained_nodes())
    if "canary" not in working.features or not has_room or web.autoscale or "autoscale" in working.features:
        return False
    version = _version(rng, "errors")
    edit(team, rng, web=version.replace("errors", "broken") if version[-1] in "123" else version, replicas=1)
    team.project = working
    return True


def deploy_slow_migration(team: Team, rng: Random):
    """Like a pipeline, repeat the deploy if it fails."""
    if "pre_deploy" not in team.project.features:
        return False
    team.project = replace(team.project, web=_version(rng, "good"), migration="slow")
    if deploy_files(team, rng.choice(("", "--timeout 10m"))).code != 0:
        deploy_files(team)
    team.project = replace(team.project, migration="pass")
    return True


def renew_volumes(team: Team, rng: Random):
    if "git" in team.project.features:
        return False
    deploy_files(team, "--renew-anon-volumes")
    return True


def toggle_feature(team: Team, rng: Random):
    edit(team, rng, features=team.project.features ^ {rng.choice(FILE_FEATURES)})


def toggle_autoscale(team: Team, rng: Random):
    edit(team, rng, features=team.project.features ^ {"autoscale"})


def name_volume(team: Team, rng: Random):
    """Give the database's volume a name, or take it away."""
    edit(team, rng, features=team.project.features ^ {"named volume"})


def rename(team: Team, rng: Random):
    if "second volume" in team.project.features and rng.random() < 0.5:
        edit(team, rng, log_volume={"log": "wal", "wal": "log"}[team.project.log_volume])
    else:
        edit(team, rng, db_name={"db": "store", "store": "db"}[team.project.db_name])


def cancel(team: Team, rng: Random):
    team.project = replace(team.project, web=_version(rng, "good"))
    deploy_files(team, "--detach")
    team.terminal.wait(rng.uniform(0.0, 10.0))
    release(team, f"stack cancel {rng.choice(('', '--detach'))} {STACK}")


def roll_back(team: Team, rng: Random):
    command = rng.choice((f"stack rollback {STACK}", f"stack rollback {STACK}", f"service rollback {WEB}"))
    if release(team, command).code == 0:
        versions = set(team.web_versions())
        team.promise(VERSION, command, lambda: len(versions | set(team.web_versions())) <= 1)


def edit_outside_files(team: Team, rng: Random):
    version = _version(rng, "good", "good", "crash")
    command = f"service update --image {image('web', version)} {WEB}"
    if release(team, command).code == 0:
        team.promise(VERSION, command, lambda: set(team.web_versions()) <= {version})


def stop_waiting(team: Team, rng: Random):
    """Run a command that does not wait for its result, or only briefly."""
    commands = (
        f"stack rollback {STACK}",
        f"stack restart {STACK}",
        f"service rollback {WEB}",
        f"service update --rollback {WEB}",
        f"service scale {WEB}=1",
    )
    release(team, f"{rng.choice(commands)} {rng.choice(('--detach', '--timeout 2s'))}")


def promote_canary(team: Team, rng: Random):
    team.project = replace(team.project, web=_version(rng, "good"))
    flags = rng.choice(("", "--detach", "--timeout 2s"))
    deploy_files(team, "--detach")
    team.terminal.wait(5.0)
    release(team, f"service promote {flags} {WEB}")


def pause_git(team: Team, rng: Random):
    """Push a commit while the stack does not follow its repository."""
    if "git" not in team.project.features or team.is_releasing():
        return False
    is_paused = team.run(f"stack git pause {STACK}").code == 0
    team.release_promises(VERSION, REPLICAS)
    team.project = replace(team.project, web=_version(rng, "good"))
    team.repository.push(team.project)
    team.terminal.wait(2 * POLL)
    require("effect", not is_paused or team.project.web not in team.web_versions(), "a paused stack deploys")
    release(team, f"stack git resume {STACK}")
    release(team, f"stack git deploy --detach {STACK}")
    team.model.job_changed_at = team.now()
    return True


def set_variable(team: Team, rng: Random):
    team.run(f"stack env set {STACK} GREETING={rng.randrange(100)}")
    deployed, features = deploy_files(team).code == 0, team.project.features
    if deployed and "git" in features and "autoscale" not in features and not team.disturbed:
        count, command = team.project.replicas + 1, f"stack env set --deploy {STACK} GREETING=again"
        if release(team, f"service scale {WEB}={count}").code == 0 and release(team, command).code == 0:
            require("effect", team.spec(WEB).mode.replicas == count, f"`{command}` undoes scaling")


def restart(team: Team, rng: Random):
    old = [c for c in team.outside.containers if c.serves and (c.volumes or c.service == WEB)]
    if team.run(f"stack restart {STACK}").code == 0:
        team.promise("restart", "stack restart", lambda: all(c.is_stopping or not c.serves for c in old))


def publish_image(team: Team, rng: Random):
    team.outside.images.published.append(_version(rng, "good", "crash"))
    team.record(f"api:latest is {team.outside.images.published[-1]}")
    team.terminal.wait(POLL + 60)
    team.outside.images.published.append(_version(rng, "good"))


def remove_stack(team: Team, rng: Random):
    """Remove the stack, or only `web`, and deploy it again."""
    if rng.random() < 0.3:
        release(team, f"service rm {WEB}")
    else:
        team.previews.release()
        if release(team, f"stack rm {STACK}").code == 0:
            team.promise("stack", "stack rm", lambda: not any(c.serves for c in team.outside.containers))
            require("effect", not team.previews.active(), "`stack rm` leaves a preview")
        team.run(f"stack env set {STACK} GREETING=back")  # the new stack would be refused the old one's
    team.check()
    deploy_files(team)


def exceed_role(team: Team, rng: Random):
    before = team.settings()
    commands = (f"service scale {WEB}=0", f"stack rollback {STACK}", f"stack rm {STACK}", f"service rm {WEB}")
    result = team.run(rng.choice(commands), team.peer("vera"))
    require("role", result.code in (1, 5) and team.settings() == before, f"a viewer got: {result.text}")


# -------------------------------------------------------------------------------------------- scaling and jobs


def scale(team: Team, rng: Random):
    count = rng.choice((0, 0, 1, 2, 3, AUTOSCALE[-1] + 1))
    command = rng.choice((f"service scale {WEB}={count}", f"service update --replicas {count} {WEB}"))
    team.release_promises(REPLICAS)
    if team.run(command).code == 0 and (not count or team.outside.load == 1 or not team.spec(WEB).autoscale):
        _promise_replicas(team, command, count)
        if count and team.spec(WEB).autoscale:
            team.release_promises(REPLICAS)


def change_load(team: Team, rng: Random):
    team.outside.load = rng.choice((3.0, 3.0, 1.0, 0.2))
    team.record(f"the load is {team.outside.load}")


def change_job(team: Team, rng: Random):
    concurrency, version = rng.choice(("forbid", "forbid", "replace")), _version(rng, "good", "crash", "hang")
    edit(team, rng, job=version, concurrency=concurrency, job_replicas=rng.choice((1, 1, 1, 0)))


def run_job(team: Team, rng: Random):
    if team.spec(REPORT) is None:
        return False
    team.release_promises("schedule")
    if rng.random() < 0.4:
        team.run(f"service update --detach --force {REPORT}")
        return True
    earlier = len(team.outside.containers)
    result = team.run(f"stack run {STACK} report")
    runs = [c for c in team.outside.containers[earlier:] if c.service == REPORT]
    require("effect", result.code or any(run.completed for run in runs), "`stack run` has finished no run")
    if runs and runs[0].version.startswith("good"):
        require("end", team.now() - runs[0].started_at < 120, "`stack run` waits for a run that has ended")
    return True


def pause_or_resume(team: Team, rng: Random):
    if REPORT not in team.reports:
        return False
    team.release_promises("schedule")
    if "Paused until" in team.reports[REPORT].why:
        team.run(f"service resume {REPORT}")
        team.model.job_changed_at = team.now()
    elif team.run(f"service pause {REPORT}").code == 0 and team.is_whole():
        since, containers = team.now() + 5, team.outside.containers
        team.promise(
            "schedule",
            "service pause",
            lambda: all(c.started_at < since for c in containers if c.service == REPORT),
        )
    return True


# -------------------------------------------------------------------------------------------- machines


def _busy_node(team: Team, rng: Random) -> str:
    """Choose a node, most likely that of the database or of a job's run."""
    busy = [
        c.node.node_id for c in team.outside.containers if c.serves and (c.volumes or c.service == REPORT)
    ]
    return rng.choice((*sorted(team.cluster.agents), *busy * 3))


def drain(team: Team, rng: Random):
    if team.drained_nodes():
        return repair(team, rng)
    node = _busy_node(team, rng)
    command = f"node update --availability drain --wait {node}"
    if team.run(command, ADMIN).code == 0:
        agent = team.cluster.agents[node]
        team.promise("drain", command, lambda: agent.partitioned or not agent.running())
    return True


def cut_power(team: Team, rng: Random):
    return _lose(team, rng, power=True)


def partition(team: Team, rng: Random):
    return _lose(team, rng, power=False)


def _lose(team: Team, rng: Random, power: bool) -> bool:
    if team.cluster.lost_nodes():  # a second loss would end the managers' quorum
        return False
    serving = [container for container in team.outside.containers if container.serves]
    has_canary = any(container.version.startswith("errors") for container in serving)
    runs = [c for c in serving if c.service == REPORT or c.is_migration or (has_canary and c.service == WEB)]
    node = runs[0].node.node_id if runs else _busy_node(team, rng)
    team.terminal.loop.call_soon(lambda: team.cluster.lose(node, power=power))
    return True


def mount_disk_late(team: Team, rng: Random):
    """The database's node boots without the disk of its volumes, which someone mounts minutes later."""
    database = team.outside.database()
    if database is None or not team.is_whole() or "failover" in team.project.features:
        return False
    node, disk, name = database.node, database.node.data_disk, database.service
    team.terminal.loop.call_soon(lambda: team.cluster.lose(node.node_id, power=True))
    disk.is_mounted, disk.is_in_fstab = False, rng.random() < 0.5
    team.terminal.wait(3.0)
    team.record(f"{node.node_id} boots without its disk")
    team.terminal.loop.call_soon(team.cluster.end_faults)
    team.terminal.wait(NOTICE_DELAY)

    waiting = [local for local in node.tasks_by_id.values() if "waiting for a disk" in local.status.err]
    if waiting := [local for local in waiting if local.task.service_name == name]:
        why = team.run(f"why {name}").text
        require("missing disk", f"service start-empty {name}" in why, f"`why` names no way out: {why}")
        require("missing disk", team.model.is_reported(name), f"nobody knows that {name} waits")
        team.terminal.wait(2 * NOTICE_DELAY)
        require(
            "missing disk", all(local.status.state.name == "PREPARING" for local in waiting), "it gave up"
        )

    team.record(f"the disk of {node.node_id} is mounted")
    disk.is_mounted = True
    team.terminal.wait(10.0)
    starts = all(local.container == "started" for local in waiting)
    require("missing disk", starts, f"{name} does not start by itself")
    if waiting:
        team.cluster.rules.exercised.add("disk: a database waits, and starts by itself")
    return True


def interrupt(team: Team, rng: Random):
    """Press Ctrl-C."""
    return team.terminal.interrupt()


def change_leader(team: Team, rng: Random):
    team.terminal.loop.create_task(faults.depose_leader(team.cluster))


def kill_container(team: Team, rng: Random):
    team.terminal.loop.create_task(faults.kill_container(team.cluster))


def repair(team: Team, rng: Random):
    team.record("all nodes are back")
    team.terminal.loop.call_soon(team.cluster.end_faults)
    team.release_promises("drain")
    for node in team.drained_nodes():
        team.run(f"node update --availability active {node}", ADMIN)


def suffer_storm(team: Team, rng: Random):
    repair(team, rng)
    team.terminal.loop.run_until_complete(storm.run(team.cluster))


COMMANDS = {
    deploy: 6,
    deploy_broken: 3,
    toggle_feature: 3,
    toggle_autoscale: 2,
    name_volume: 2,
    rename: 2,
    cancel: 1,
    roll_back: 3,
    edit_outside_files: 2,
    stop_waiting: 1,
    promote_canary: 0.5,
    pause_git: 0.5,
    set_variable: 1,
    restart: 1,
    remove_stack: 1,
    exceed_role: 1,
    scale: 4,
    change_job: 2,
    run_job: 4,
    pause_or_resume: 2,
    deploy_bad_canary: 1,
    deploy_slow_migration: 1,
    renew_volumes: 0.5,
    drain: 3,
}
FAULTS = {cut_power: 3, partition: 2, change_leader: 2, kill_container: 1}
"""They also strike while a command runs."""
ACTIONS = COMMANDS | FAULTS | {change_load: 3, publish_image: 1, repair: 5, suffer_storm: 0.5}
"""The weight of each action."""
