"""pyswarm under systemd: its units on a machine that systemd has booted, in namespaces of this one."""

import json
import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.e2e.cluster import busybox_context, until
from tests.e2e.systemd_machine import SystemdMachine
from tests.suites import parameters

pytestmark = [pytest.mark.e2e, pytest.mark.timeout(300)]

MANAGER, AGENT = "pyswarm-manager.service", "pyswarm-agent.service"
COMPOSE = """
services:
  web:
    image: bb
    command: sh -c "hostname > /www/index.html && exec httpd -f -p 80 -h /www"
    hostname: "{{.Service.Name}}"
    ports: ["8080:80"]
    stop_grace_period: 2s
    deploy: {replicas: 2, resources: {limits: {memory: 64m, pids: 50}}}
  db:
    image: bb
    command:
    - sh
    - -c
    - |
      trap 'sleep 1; echo saved >> /disk/told; exit' INT
      trap 'echo hurt >> /disk/told' TERM
      while :; do sleep 0.1; done
    stop_signal: SIGINT
    volumes: ["/var/lib/pyswarm/disk:/disk"]
  deaf:
    image: bb
    command: sleep 1000000
    stop_grace_period: 2s
"""


@pytest.fixture(scope="module", params=parameters(["auto", "systemd"], extended=["systemd"]))
def machine(
    tmp_path_factory: pytest.TempPathFactory, request: pytest.FixtureRequest
) -> Iterator[SystemdMachine]:
    directory = tmp_path_factory.mktemp("systemd")
    with closing(SystemdMachine(directory / "machine")) as machine:
        settings = machine.directory / "upper/etc/systemd/system.conf.d/patient.conf"
        settings.parent.mkdir(parents=True)
        settings.write_text("[Manager]\nDefaultTimeoutStopSec=1h\n")
        machine.boot()
        machine.pyswarm("init", "--advertise-addr", "127.0.0.1", "--cgroup-driver", request.param)
        context = busybox_context(directory)
        # The only part of its disk that the machine sees is its state directory.
        context.rename(machine.directory / "state" / "image")
        machine.pyswarm("image", "build", "-t", "bb", "/var/lib/pyswarm/image")
        (machine.directory / "state" / "compose.yml").write_text(COMPOSE)
        (machine.directory / "state" / "disk").mkdir()
        machine.pyswarm("stack", "deploy", "--timeout", "60s", "-c", "/var/lib/pyswarm/compose.yml", "shop")
        yield machine


def containers(machine: SystemdMachine) -> list[str]:
    """The processes of the containers."""
    return sorted(machine.run("pgrep", "-f", "^httpd -f -p 80", ok=False).split())


def monitored(machine: SystemdMachine) -> list[str]:
    """The processes of the containers and their monitors."""
    return containers(machine) + sorted(machine.run("pgrep", "-x", "conmon", ok=False).split())


def answer(machine: SystemdMachine) -> str:
    return machine.run("busybox", "wget", "-qO-", "http://127.0.0.1:8080/", ok=False).strip()


def counts_both(machine: SystemdMachine) -> bool:
    return "2/2" in machine.run(sys.executable, "-m", "cli.main", "service", "ls", ok=False)


def is_registered(machine: SystemdMachine) -> bool:
    process = f"_PID={machine.unit(AGENT, 'MainPID')}"
    return "registered with manager" in machine.run("journalctl", "--no-pager", "--boot", process)


def is_replaced(machine: SystemdMachine, unit: str, pid: str) -> bool:
    return machine.unit(unit, "ActiveState") == "active" and machine.unit(unit, "MainPID") not in ("0", pid)


def test_units_are_enabled_and_contain_their_processes(machine: SystemdMachine) -> None:
    for unit in (MANAGER, AGENT):
        assert machine.unit(unit, "ActiveState") == "active"
        assert machine.unit(unit, "UnitFileState") == "enabled"
    assert answer(machine) == "shop_web"
    assert len(containers(machine)) == 2
    groups = machine.run("cat", f"/proc/{containers(machine)[0]}/cgroup")
    assert "pyswarm-agent.service" not in groups, "the container is in the agent unit's cgroup"
    scopes = machine.run("systemctl", "list-units", "--no-legend", "pyswarm-*.scope").splitlines()
    driver = json.loads((machine.directory / "state" / "node.json").read_text())["cgroup_driver"]
    assert (len(scopes), "/pyswarm.slice/pyswarm-" in groups) == (
        (4, True) if driver == "systemd" else (0, False)
    )
    assert "etcd" in machine.run("systemd-cgls", "--no-pager", "-u", MANAGER)
    assert "this manager is now the leader" in machine.run("journalctl", "--no-pager", "-u", MANAGER)


@pytest.mark.parametrize("unit", [AGENT, MANAGER])
def test_a_killed_daemon_is_restarted_without_affecting_containers(
    machine: SystemdMachine, unit: str
) -> None:
    before, pid = monitored(machine), machine.unit(unit, "MainPID")
    machine.run("kill", "-9", pid)
    until(lambda: is_replaced(machine, unit, pid), f"systemd starts {unit} again")
    until(lambda: counts_both(machine), "the manager reports both tasks")
    assert monitored(machine) == before
    assert answer(machine) == "shop_web"


def test_containers_serve_while_the_units_are_stopped(machine: SystemdMachine) -> None:
    before = monitored(machine)
    machine.run("systemctl", "stop", AGENT, MANAGER)
    assert machine.run("pgrep", "-x", "etcd", ok=False) == ""
    assert monitored(machine) == before
    assert answer(machine) == "shop_web"
    machine.run("systemctl", "start", MANAGER, AGENT)
    until(lambda: counts_both(machine), "the manager reports both tasks")
    assert monitored(machine) == before


@pytest.mark.parametrize("agent", ["running", pytest.param("starting", marks=pytest.mark.extended)])
def test_a_shutdown_stops_each_container_as_its_service_specifies(
    machine: SystemdMachine, agent: str
) -> None:
    """Without the agent, this machine's systemd would wait an hour for the container that ignores SIGTERM."""
    assert machine.run("systemctl", "show", "--value", "--property", "DefaultTimeoutStopUSec") == "1h\n"
    signals = machine.directory / "state" / "disk" / "told"
    signals.unlink(missing_ok=True)
    if agent == "starting":
        machine.run("systemctl", "restart", AGENT)  # returns before the agent handles signals
    else:
        until(lambda: is_registered(machine), "the agent is registered")
    machine.shut_down()
    assert signals.read_text() == "saved\n"
    machine.boot()
    until(lambda: answer(machine) == "shop_web", "the service answers after the boot")
    until(lambda: counts_both(machine), "the manager reports both tasks")


def test_after_a_power_cut_everything_comes_back_by_itself(machine: SystemdMachine) -> None:
    machine.cut_power()
    machine.boot()
    until(lambda: answer(machine) == "shop_web", "the service answers after the boot")
    until(lambda: len(containers(machine)) == 2, "both containers run")
    assert machine.unit(AGENT, "NRestarts") == machine.unit(MANAGER, "NRestarts") == "0"


def test_leaving_removes_the_units_and_everything_else(machine: SystemdMachine) -> None:
    machine.pyswarm("leave", "--force")
    for unit in (MANAGER, AGENT):
        assert machine.unit(unit, "LoadState") == "not-found"
    assert containers(machine) == []
    assert machine.run("pgrep", "-f", "conmon|etcd|manager.main|node_agent.main", ok=False) == ""
    cgroups = machine.run("find", "/sys/fs/cgroup", "-name", "*pyswarm*", "-not", "-path", "*.service*")
    # systemd may give any mount unit a cgroup, including the test machine's own var-lib-pyswarm.mount.
    assert [path for path in cgroups.splitlines() if Path(path).name not in machine.own_mounts] == []
    assert machine.run("ip", "-br", "link").split()[::4] == ["lo"]
    assert "/run/pyswarm" not in machine.run("cat", "/proc/mounts")
