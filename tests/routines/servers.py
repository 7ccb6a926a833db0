"""Routines that set up, reboot, replace and upgrade the servers."""

import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor, wait

from pyswarm import __version__
from tests.e2e.cluster import until
from tests.routines import registry
from tests.routines.lab import DEADLINE, Lab
from tests.routines.lookups import looking_up
from tests.routines.shells import OTHER_MANAGER, Team


def set_up(team: Team) -> None:
    lab = team.lab
    readme = team.commands("Install, run and test", page="README.md")
    (install,) = (line for line in readme if line.startswith("uv tool install"))
    team.run(install)
    assert __version__ in team.run("pyswarm --version")

    team.follow("Set up a server")
    lab.managers.append("server1")
    _take_into_use(team, "server1")
    _add(team, *(f"server{number}" for number in range(2, len(lab.site.servers) + 1)))
    for server in lab.servers[1 : lab.manager_count]:
        team.run(f"pyswarm node promote {server}")
        lab.managers.append(server)
    lab.point_domains_at(lab.servers)
    _add_channel(team, "ops", "service", "node", "disk", "backup", "certificate")
    _add_channel(team, "developers", "deploy", "deploy-failure")


def _add_channel(team: Team, name: str, *topics: str) -> None:
    options = " ".join(f"--on {topic}" for topic in topics)
    team.run(f"pyswarm notification add {options} {name} '{team.lab.mailboxes.url(name)}'")


def _add(team: Team, *servers: str) -> None:
    team.follow(
        "Add a server", {"ssh://root@server2": " ".join(f"ssh://root@{server}" for server in servers)}
    )
    for server in servers:
        _take_into_use(team, server)


def _take_into_use(team: Team, server: str) -> None:
    team.run(f"pyswarm node update --registry-mirror-add {registry.URL} {server}")
    team.lab.servers.append(server)


def server_with_data(lab: Lab) -> str:
    """Return the server with the most databases, among those without which the cluster keeps its quorum."""
    state = lab.state()
    databases = Counter(server for app in lab.apps for server in state.servers_of(f"{app.name}_db"))
    candidates = [server for server in lab.servers if lab.managers != [server]]
    return max(candidates, key=lambda server: databases[server])


def move_volume(team: Team) -> None:
    """Afterwards a database is on a server that `server_with_data` may choose."""
    project = team.projects[0]
    project.may_restart("db")
    service = f"{project.app.name}_db"
    (source,) = team.lab.state().servers_of(service)
    target = next(server for server in team.lab.servers if server != source and team.lab.managers != [server])
    move, _ = project.commands("Moving a volume to another node", {"w2": target}, "docs/guides/volumes.md")
    project.run(move)
    until(lambda: team.lab.state().servers_of(service) == [target], f"{service} runs on {target}", DEADLINE)


def drain_and_reboot(team: Team) -> None:
    server = server_with_data(team.lab)
    team.may_restart_services_on(server)
    drain, activate = team.commands("Take a server out of use", {"server1": server})
    team.run(drain)
    if not team.lab.state().is_settled():
        team.failed_steps.append("`drain --wait` ended before the moved services ran")
    _reboot_by_hand(team, server)
    team.run(activate)


def reboot_all(team: Team) -> None:
    lab = team.lab
    for project in team.projects:
        # A stateless replica may be moved off each server, and back. A database should stop only once.
        project.may_restart(*project.app.own_services, times=2 * len(lab.servers))
        project.may_restart(*project.app.records_need)
    homes = _homes(lab)
    team.may_warn(OTHER_MANAGER, *(f"these services pause for the reboot of {name}" for name in lab.servers))
    team.may_warn("is stopped unless it ends before the reboot")  # if a scheduled job happens to run
    (reboot,) = team.commands("Reboot the servers for updates")
    rebooted: list[str] = []
    with ThreadPoolExecutor() as pool:
        command = pool.submit(team.run, reboot)
        while wait([command], timeout=0.2).not_done:
            for server in lab.servers:
                if lab.machine(server).has_shut_down():  # the test stands in for the firmware
                    lab.machine(server).wait_until_off()
                    lab.power_on(server)
                    rebooted.append(server)
        command.result()
    assert sorted(rebooted) == lab.servers
    _check_homes(team, homes)


def reboot_without_drain(team: Team) -> None:
    """Automatic updates reboot a server in this way. Its databases must start where they were."""
    lab = team.lab
    server = server_with_data(lab)
    team.may_restart_services_on(server)
    team.may_fail_any_request()
    homes = _homes(lab)
    _reboot_by_hand(team, server)
    until(lambda: lab.state().is_settled(), "all replicas run", DEADLINE)
    _check_homes(team, homes)


def _homes(lab: Lab) -> dict[str, str]:
    return {volume.spec.name: volume.node_id for volume in lab.state().volumes}


def _check_homes(team: Team, before: dict[str, str]) -> None:
    for name, home in _homes(team.lab).items():
        if home != before.get(name, home):
            team.failed_steps.append(f"the reboot moved {name}")


def _reboot_by_hand(team: Team, server: str) -> None:
    team.may_warn(OTHER_MANAGER)
    ended = team.attempt(f"ssh root@{server} systemctl reboot")
    assert ended.code in (0, 255)  # 255 if the server closes the connection first
    team.lab.machine(server).wait_until_off()
    team.lab.power_on(server)
    team.lab.wait_until_ready(server)


def cut_all_power(team: Team) -> None:
    lab = team.lab
    team.may_restart_services_on(*lab.servers)
    team.may_fail_any_request()
    for server in lab.servers:
        lab.cut_power(server)
    cut_at = time.time()
    for server in lab.servers:
        lab.power_on(server)

    def has_restarted() -> bool:
        state = lab.state()
        tasks = [task for service in state.services for task in state.running(service.spec.name)]
        return all(task.status.started_at > cut_at for task in tasks)

    until(has_restarted, "no task from before the power cut counts as running", DEADLINE)


def upgrade_pyswarm(team: Team) -> None:
    lab = team.lab
    version = lab.laptop.release_pyswarm(dependency="new_dependency")
    client, cluster, *_alternatives = team.commands(
        "Upgrading the whole cluster", page="docs/guides/upgrades.md"
    )
    team.run(client)
    team.may_warn(*(f"{manager} {OTHER_MANAGER}" for manager in lab.managers))
    app = lab.apps[0]
    with looking_up(lab, "db", from_service=f"{app.name}_{app.web}") as lookups:
        team.run(cluster)
    assert lookups.answered
    if lost := lookups.sent - lookups.answered:
        team.failed_steps.append(f"{lost} of {lookups.sent} name lookups got no answer")
    assert {node.description.engine_version for node in lab.state().nodes} == {version}
    for server in lab.servers:
        assert lab.machine(server).run("find", "/usr/lib/pyswarm/versions", "-name", "new_dependency.py")


def move_to_bigger_server(team: Team) -> None:
    lab = team.lab
    lab.site.add_server()
    old, new = lab.managers[0], f"server{len(lab.site.servers)}"
    _add(team, new)
    team.may_restart_services_on(old)
    team.may_warn(OTHER_MANAGER, "quorum, because there are only two")
    promote, drain, leave, remove = team.commands("Move to a bigger server", {"server1": old, "server2": new})
    team.run("pyswarm volume prune --all --force")  # unused volumes and restore points would stay behind
    team.run("pyswarm volume purge --all --force")
    team.run(promote)
    team.run(drain)
    lab.servers.remove(old)
    lab.point_domains_at(lab.servers)
    team.run(leave)
    lab.managers[0] = new
    team.run(remove)
    lab.cut_power(old)
    assert sorted(team.run("pyswarm node ls --format {{.Hostname}}").split()) == lab.servers


def uninstall(team: Team) -> None:
    lab = team.lab
    until(lambda: not any(node.removed_volumes for node in lab.state().nodes), "the apps' data is deleted")
    team.run("pyswarm notification rm ops")
    for server in sorted(lab.servers, key=lambda server: server in lab.managers):
        team.may_warn("deletes this node's restore points")
        team.follow("Uninstall", {"server2": server})
        machine = lab.machine(server)
        assert machine.run("ls", "-A", "/var/lib/pyswarm") == ""
        assert "pyswarm" not in machine.run("ls", "-l", "/usr/lib", "/usr/local/bin", "/etc/systemd/system")
    lab.servers.clear()
    lab.managers.clear()
