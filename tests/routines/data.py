"""Routines that protect the apps' data, and that need that protection."""

import time

from pyswarm.objects import Task
from tests.e2e.cluster import until
from tests.routines import manual
from tests.routines.lab import DEADLINE
from tests.routines.playing import in_projects
from tests.routines.servers import server_with_data
from tests.routines.shells import Project, Team

NEW_POSTGRES = "postgres:18"
_ANONYMOUS_VOLUMES = {"blog": ("wordpress", "/var/www/html"), "shop": ("redis", "/data")}


def upgrade_postgres(shop: Project) -> None:
    """Version 18 also moves its data directory. The deploy afterwards must restart nothing."""
    shop.may_restart("db")
    with shop.app.editing() as file:
        file["services"]["db"] |= {"image": NEW_POSTGRES, "volumes": ["data:/var/lib/postgresql"]}
    shop.follow("Upgrade a database to a new major version")
    shop.lab.browser.call(shop.app.add_record())
    assert shop.run("pyswarm exec db psql -U postgres -Atc 'SHOW server_version'").startswith("18.")
    shop.deploy()


def crash_database(project: Project) -> None:
    project.may_restart("db")
    killed = kill_database(project)
    until(
        lambda: [new for new in project.lab.state().running(killed.service_name) if new.id != killed.id],
        f"{killed.service_name} restarts",
        DEADLINE,
    )


def kill_database(project: Project) -> Task:
    state, service = project.lab.state(), f"{project.app.name}_db"
    (task,), (server,) = state.running(service), state.servers_of(service)
    assert task.status.pid > 1
    project.lab.machine(server).run("kill", "-9", str(task.status.pid))
    return task


def misconfigure_database(team: Team) -> None:
    """Postgres restarts on a wrong port, and so never gets healthy again. The team learns of it only by mail."""
    team.is_accident = True
    in_projects(_change_port_until_alarm, ["shop"])(team)


def _change_port_until_alarm(shop: Project) -> None:
    shop.may_restart("db", times=2)
    mailboxes = shop.lab.mailboxes
    shop.run("pyswarm exec db psql -U postgres -c 'ALTER SYSTEM SET port = 5433'")
    kill_database(shop)
    (alarm,) = until(lambda: mailboxes.read("ops"), "the outage is reported", 3 * DEADLINE)
    assert "shop_db" in alarm.subject
    shop.run("pyswarm exec db psql -U postgres -p 5433 -c 'ALTER SYSTEM RESET port'")
    shop.run("pyswarm service update --force shop_db")


def back_up(team: Team) -> None:
    team.may_warn("on the manager's own disk")  # the lab's share is a bind mount
    team.lab.laptop.write(team.directory / "restic.env", "RESTIC_PASSWORD=a long random password\n")
    team.follow("Make a backup", {"/mnt/backups": str(team.lab.site.share)})
    rows = team.run("pyswarm backup --status").splitlines()
    # The volume that keeps a database's data from before its upgrade is not backed up.
    assert [row for row in rows if "not protected" in row] == []


def restore(project: Project) -> None:
    app = project.app
    project.may_restart("db")
    project.allowed.writes_lost_since = time.time()
    project.run("pyswarm volume backup data")
    mistake = project.lab.browser.call(app.add_record())
    project.follow("Restore a volume")
    project.wait_for_answer(app.stored_records, "the database answers")
    assert mistake not in project.stored_records()


def name_anonymous_volume(project: Project) -> None:
    service, path = _ANONYMOUS_VOLUMES[project.app.name]
    project.may_restart(service)
    project.may_warn("is copied into volume")
    with project.app.editing() as file:
        file["services"][service].setdefault("volumes", []).append(f"files:{path}")
        file["volumes"]["files"] = None
    project.deploy()


def turn_on_failover(project: Project) -> None:
    """One setting for each service with data, and one deploy, must be enough."""
    app = project.app
    setting = manual.setting("Replication and failover", "docs/guides/volumes.md")["volumes"]["data"]
    setting["x-pyswarm"] |= {"every": "20s", "failover": "40s"}
    del setting["x-pyswarm"]["before"]
    with app.editing() as file:
        for name in file["volumes"]:  # no service has two, and none is shared
            file["volumes"][name] = setting
            project.may_warn(f"{name}.* cannot clone files", f"{name} also apply to")
    project.deploy()
    _wait_for_replicas(project)


def _wait_for_replicas(project: Project) -> None:
    app = project.app
    names = {f"{app.name}_{name}" for name in app.compose_file()["volumes"]}

    def has_replicas() -> bool:
        state = project.lab.state()
        nodes = {node.id for node in state.nodes}
        replicated = (
            volume for volume in state.volumes if any(copy.node_id in nodes for copy in volume.copies)
        )
        followers = {volume.spec.name for volume in state.volumes if volume.settings_from in names}
        return names | followers <= {volume.spec.name for volume in replicated}

    until(has_replicas, f"{app.name}'s volumes have replicas", DEADLINE)


def lose_server(team: Team) -> None:
    """A server dies. It comes back only after all apps work without it."""
    lab = team.lab
    in_projects(_wait_for_replicas)(team)
    server = server_with_data(lab)
    node = lab.state().node(server)
    team.may_restart_services_on(server)
    team.may_fail_any_request()
    for project in team.projects:
        volumes = [volume for volume in lab.state().volumes if volume.spec.name.startswith(project.app.name)]
        replicas = [copy for volume in volumes if volume.node_id == node.id for copy in volume.copies]
        project.allowed.writes_lost_since = min((replica.at for replica in replicas), default=None)

    def has_failed_over() -> bool:
        state = lab.state()
        return state.is_settled() and not any(
            server in state.servers_of(service.spec.name) for service in state.services
        )

    lab.cut_power(server)
    until(has_failed_over, f"all services have left {server}", DEADLINE)
    in_projects(lambda project: project.wait_for_answer(project.app.add_record, "a write succeeds"))(team)
    lab.power_on(server)
    lab.wait_until_ready(server)
