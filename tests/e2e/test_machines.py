"""Several machines: joining, networks between nodes, images, and nodes that die, are partitioned, are drained or
leave."""

import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping
from pathlib import Path

import pytest

from cli.machine.lab import Machine
from pyswarm.host import nodeconfig
from pyswarm.objects import NodeState, Task, TaskState
from pyswarm.transport import pki
from tests.e2e.callers import Caller
from tests.e2e.cluster import SLEEPER, containers_of, until
from tests.e2e.lab_cluster import SERVE, WEB, LabCluster, fetch, web_context

pytestmark = [pytest.mark.e2e, pytest.mark.root]


@pytest.fixture(scope="module")
def swarm(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LabCluster]:
    """m1 is the manager, w1 and w2 are workers, and w3 has not joined. Afterwards nothing is left."""
    assert os.geteuid() == 0, "the end-to-end tests need root"
    with LabCluster("t", 1, 3) as cluster:
        assert len(cluster.traces()) > 10, "the leftover check misses a running cluster's resources"
        cluster.init()
        for name in ("w1", "w2"):
            cluster.lab.join(cluster.lab.machine(name))
        context = web_context(tmp_path_factory.mktemp("web"))
        cluster.build(WEB, context)
        yield cluster
    assert cluster.traces() == []


@pytest.fixture(autouse=True)
def tidy(swarm: LabCluster) -> Iterator[None]:
    """Each test begins and ends with no services and no partitions, and with all joined machines ready and active."""
    yield
    swarm.lab.heal()
    services = swarm.cli("service", "ls", "-q").split()
    if services:
        swarm.cli("service", "rm", *services)
    until(lambda: not swarm.tasks(), "all tasks are gone")
    for name in ("m1", "w1", "w2"):
        swarm.wait_node(name, NodeState.READY)
        if swarm.nodes()[name].spec.availability != "active":
            swarm.cli("node", "update", "--availability", "active", name)


def serve(swarm: LabCluster, name: str, *flags: str, count: int) -> None:
    """Create a service whose tasks reply with their node's name, and wait until it runs."""
    swarm.cli(
        *("service", "create", "-d", "--name", name, "--env", "NODE={{.Node.Hostname}}"),
        *("--env", "SLOT={{.Task.Slot}}", "--stop-grace-period", "0.3s", *flags, WEB, *SERVE),
    )
    swarm.wait_running(name, count)


# ---------------------------------------------------------------------------------------------- joining


def test_machines_join_by_token(swarm: LabCluster) -> None:
    nodes = swarm.nodes()
    assert {"m1", "w1", "w2"} <= set(nodes)
    for name in ("w1", "w2"):
        machine = swarm.lab.machine(name)
        config = nodeconfig.load(machine.state)
        assert nodes[name].status.state == NodeState.READY
        assert nodes[name].status.addr == config.advertise_addr == machine.address
        assert config.data_path_port == swarm.config.data_path_port
        identity = pki.identity(config.cert("node.pem").decode())
        assert (identity.node_id, identity.role) == (nodes[name].id, "worker")
        assert machine.daemons() == ["supervisor", "agent"]
        refused = machine.exec("pyswarm", "node", "ls")
        assert refused.returncode == 1
        assert (
            f"this node is a worker: run this command on a manager ({swarm.first.address})" in refused.stderr
        )


def _tokens(swarm: LabCluster) -> dict[str, str]:
    token = swarm.cli("join-token", "-q", "worker").strip()
    head, digest, secret = token.rsplit("-", 2)
    foreign = digest.translate(str.maketrans("0123456789", "1234567890"))
    return {
        "a wrong secret": f"{head}-{digest}-{secret[::-1]}",
        "a truncated secret": token[:-3],
        "another cluster's": f"{head}-{foreign}-{secret}",
        "no token": "SWMTKN-1",
    }


@pytest.mark.parametrize("kind", ["a wrong secret", "a truncated secret", "another cluster's", "no token"])
def test_a_bad_token_is_refused_and_leaves_nothing(swarm: LabCluster, kind: str) -> None:
    stranger = swarm.lab.machine("w3")
    before = set(swarm.nodes())
    arguments = swarm.lab.join_arguments(stranger, _tokens(swarm)[kind])
    result = stranger.exec("pyswarm", "join", *arguments)
    assert result.returncode == (5 if kind in ("a wrong secret", "another cluster's") else 1)
    assert "token" in result.stderr
    assert not stranger.state.exists()
    assert not stranger.run.exists()
    assert stranger.processes() == []
    assert set(swarm.nodes()) == before


@pytest.mark.extended
def test_joining_where_no_manager_listens_says_so(swarm: LabCluster) -> None:
    stranger = swarm.lab.machine("w3")
    *arguments, _ = swarm.lab.join_arguments(stranger)
    result = stranger.exec("pyswarm", "join", *arguments, f"{stranger.address}:2377")
    assert result.returncode == 7
    assert f"cannot reach a manager at {stranger.address}:2377" in result.stderr
    assert not stranger.state.exists()


@pytest.mark.extended
def test_a_worker_joins_leaves_and_is_removed(swarm: LabCluster) -> None:
    worker = swarm.lab.machine("w3")
    links = worker.exec("ip", "-o", "link").stdout
    assert worker.exec("ip", "addr", "add", "192.0.2.7/32", "dev", "lo").returncode == 0
    assert worker.exec("ip", "link", "add", "pstother", "type", "bridge").returncode == 0
    assert worker.exec("ip", "addr", "add", "192.0.2.8/24", "dev", "pstother").returncode == 0
    assert worker.exec("ip", "link", "set", "pstother", "up").returncode == 0
    arguments = [a for a in swarm.lab.join_arguments(worker) if a not in ("--advertise-addr", worker.address)]
    worker.pyswarm("join", *arguments)
    assert worker.exec("ip", "link", "delete", "pstother").returncode == 0
    node = swarm.nodes()["w3"]
    assert node.status.addr == worker.address, "the node advertises the address that routes to the manager"
    serve(swarm, "all", "--mode", "global", count=4)
    refused = swarm.run_cli("node", "rm", "w3")
    assert refused.returncode == 1
    assert "down" in refused.stderr
    worker.pyswarm("leave")
    assert not worker.state.exists() or list(worker.state.rglob("*.pem")) == []
    assert worker.processes() == []
    assert worker.exec("ip", "-o", "link").stdout.count("\n") == links.count("\n")
    assert worker.exec("nft", "list", "ruleset").stdout == ""
    assert swarm.nodes()["w3"].status.state == NodeState.DOWN, "the worker reported that it left"
    swarm.cli("node", "rm", "w3")
    assert "w3" not in swarm.nodes()
    swarm.wait_running("all", 3)


# ---------------------------------------------------------------------------------------------- networks

TWELVE_TIMES = "for n in 1 2 3 4 5 6 7 8 9 10 11 12; do wget -qO- http://two/cgi-bin/who; done"


def _answering(swarm: LabCluster, caller: Task) -> set[str]:
    """Call the service `two` from a task, and return the nodes of the tasks that reply."""
    return {line.split()[0] for line in swarm.cli("exec", caller.id, "sh", "-c", TWELVE_TIMES).splitlines()}


def test_networks_span_nodes(swarm: LabCluster) -> None:
    for network in ("front", "back"):
        swarm.cli("network", "create", "-d", "overlay", network)
    try:
        serve(swarm, "one", "--network", "front", "--mode", "global", count=3)
        serve(swarm, "two", "--network", "front", "--mode", "global", count=3)
        serve(swarm, "apart", "--network", "back", "--mode", "global", count=3)
        addresses = {a for t in swarm.running("two") for n in t.networks for a in n.addresses}
        for caller in swarm.running("one"):
            # Balancing is random: in one run out of forty, twelve calls miss one of three tasks.
            until(
                lambda caller=caller: _answering(swarm, caller) == {"m1", "w1", "w2"},
                "the VIP spreads over the nodes",
            )
            named = swarm.cli("exec", caller.id, "nslookup", "-type=a", "tasks.two.", ok=False)
            assert all(address.partition("/")[0] in named for address in addresses)
        stranger = swarm.on("apart", "w1")[0]
        assert "can't find two" in swarm.cli("exec", stranger.id, "nslookup", "-type=a", "two.", ok=False)
        target = sorted(addresses)[0].partition("/")[0]
        result = swarm.run_cli(
            "exec", stranger.id, *f"timeout 60 wget -qO- http://{target}/cgi-bin/who".split()
        )
        assert "No route to host" in result.stderr
    finally:
        swarm.cli("service", "rm", "one", "two", "apart")
        until(lambda: not swarm.tasks(), "all tasks are gone")
        swarm.cli("network", "rm", "front", "back")


def test_a_published_port_answers_on_every_node(swarm: LabCluster) -> None:
    serve(
        swarm, "web", "--replicas", "2", "--publish", "18095:80", "--constraint", "node.role==worker", count=2
    )
    for machine in swarm.lab.machines[:3]:
        answers = until(
            lambda machine=machine: _from_two_nodes(f"{machine.address}:18095"),
            f"both tasks answer through {machine.name}",
        )
        clients = {answer.split()[1].strip("[]").removeprefix("::ffff:") for answer in answers}
        assert clients == {swarm.lab.gateway}, "the client's own address is seen"


def _from_two_nodes(address: str) -> list[str]:
    """Return ten responses from the address, if they come from two different nodes."""
    answers = [answer for _ in range(10) if (answer := fetch(address))]
    return answers if len({answer.split()[0] for answer in answers}) == 2 else []


# ---------------------------------------------------------------------------------------------- images


def test_a_stack_that_is_built_runs_on_every_node(swarm: LabCluster, tmp_path: Path) -> None:
    context = web_context(tmp_path)
    (context / "who").write_text((context / "who").read_text() + "echo built\n")
    (context / "compose.yml").write_text(
        "services:\n  site:\n    build: .\n    image: pstbuilt:1\n"
        f"    command: {json.dumps(SERVE)}\n    environment: {{NODE: '{{{{.Node.Hostname}}}}'}}\n"
        "    deploy: {mode: global}\n    stop_grace_period: 300ms\n"
    )
    swarm.cli("stack", "deploy", "-c", "compose.yml", "here", cwd=context)
    tasks = swarm.wait_running("here_site", 3)
    assert sorted(swarm.where(tasks)) == ["m1", "w1", "w2"]
    pinned = {task.spec.container.image for task in tasks}
    assert len(pinned) == 1
    digest = pinned.pop().partition("@")[2]
    assert digest.startswith("sha256:")
    for name in ("w1", "w2"):
        shown = json.loads(swarm.cli("image", "inspect", "--node", name, "pstbuilt:1"))
        assert [each.partition("@")[2] for each in shown[0]["RepoDigests"]] == [digest]
        machine = swarm.lab.machine(name)
        assert list((machine.state / "agent" / "images-tmp").iterdir()) == [], "the temporary copy is removed"
    swarm.cli("stack", "rm", "here")


def test_the_nodes_of_a_service_fetch_its_layers_during_the_build(swarm: LabCluster, tmp_path: Path) -> None:
    def has_layer(name: str) -> bool:
        return any((swarm.lab.machine(name).state / "agent" / "images").glob("overlay/*/diff/early"))

    (tmp_path / "Dockerfile").write_text(
        'FROM scratch\nCOPY busybox /early\nCOPY busybox /\nRUN ["/busybox", "sleep", "1d"]\n'
    )
    shutil.copy("/bin/busybox", tmp_path)
    (tmp_path / "compose.yml").write_text(
        "services: {site: {build: ., deploy: {placement: {constraints: [node.hostname==w1]}}}}"
    )
    command = [sys.executable, "-m", "cli.main", "stack", "deploy", "-c", "compose.yml", "early"]
    with subprocess.Popen(command, cwd=tmp_path, env=swarm.environment) as deploy:
        try:
            until(lambda: has_layer("w1") or None, "w1 has the first layer")
        finally:
            deploy.terminate()
    assert not has_layer("w2")


@pytest.mark.extended
def test_an_image_that_no_node_has_is_reported(swarm: LabCluster) -> None:
    image = f"localhost:1/none@sha256:{'0' * 64}"
    swarm.cli("service", "create", "-d", "--name", "none", "--restart-condition", "none", image, "x")

    def failed() -> str:
        return next((t.status.err for t in swarm.tasks("none") if t.status.state > TaskState.RUNNING), "")

    assert "no other node has the image" in until(failed, "the task fails")


# ---------------------------------------------------------------------------------------------- failures


def _callers(swarm: LabCluster) -> dict[str, Caller]:
    """Start clients that call `web` by each of its names and addresses."""
    first = swarm.lab.machine("m1")
    inside = Path(f"/proc/{containers_of(first)[swarm.on('web', 'm1')[0].id]}/ns/net")
    outside = Path("/proc/self/ns/net")
    ways = {"VIP": (inside, "web", 80), "name": (inside, "tasks.web", 80)}
    ways["published port"] = (outside, first.address, 18095)
    return {way: Caller(*place, rate=40, kept=6) for way, place in ways.items()}


def _wait_until_served(callers: Mapping[str, Caller], since: float) -> float:
    """Wait until no client is routed to the lost machine, and return that time."""
    for way, caller in callers.items():
        until(lambda caller=caller: caller.is_served(since), f"the {way} leads only to live tasks")
    return time.monotonic()


def _check_no_more_failures(callers: Mapping[str, Caller], since: float) -> None:
    """Check that no request has failed since that time, and that no client is still waiting for the lost machine."""
    assert {way: caller.silent() for way, caller in callers.items()} == dict.fromkeys(callers, 0)
    for way, caller in callers.items():
        until(lambda caller=caller: caller.is_served(since), f"the {way} keeps answering")
        assert [failure for failure in caller.stop().failures if failure.begun > since] == [], way


def test_a_dead_machines_tasks_run_elsewhere_and_its_clients_are_reset(swarm: LabCluster) -> None:
    serve(swarm, "web", "--replicas", "6", "--publish", "18095:80", count=6)
    worker = swarm.lab.machine("w1")
    lost = {task.id for task in swarm.on("web", "w1")}
    assert lost, "the tasks were not spread"
    callers = _callers(swarm)
    worker.kill()
    died = time.monotonic()
    until(
        lambda: len({t.slot for t in swarm.running("web") if t.id not in lost}) == 6,
        "all six tasks are rescheduled",
    )
    assert swarm.nodes()["w1"].status.state == NodeState.DOWN
    _check_no_more_failures(callers, _wait_until_served(callers, died))
    worker.start()
    swarm.wait_node("w1", NodeState.READY)
    until(
        lambda: all(t.status.state > TaskState.RUNNING for t in swarm.tasks("web") if t.id in lost),
        "the node reports that its previous tasks have stopped",
    )
    after = swarm.wait_running("web", 6)
    assert sorted(t.slot for t in after) == [1, 2, 3, 4, 5, 6]
    assert containers_of(worker).keys() <= {t.id for t in after}


def test_a_machine_that_was_partitioned_stops_the_tasks_that_moved(swarm: LabCluster) -> None:
    serve(swarm, "web", "--replicas", "6", "--publish", "18095:80", count=6)
    first, worker = swarm.lab.machine("m1"), swarm.lab.machine("w1")
    before = containers_of(worker)
    assert before
    callers = _callers(swarm)
    swarm.lab.partition(first, worker)
    cut = time.monotonic()
    assert swarm.lab.cuts(first) == ["w1"]
    swarm.wait_node("w1", NodeState.DOWN)
    until(
        lambda: len([t for t in swarm.running("web") if t.id not in before]) == 6,
        "all six tasks are rescheduled",
    )
    assert containers_of(worker) == before, "containers keep running while no manager is reachable"
    served = _wait_until_served(callers, cut)
    swarm.lab.heal()
    swarm.wait_node("w1", NodeState.READY)
    until(lambda: not containers_of(worker).keys() & before.keys(), "the worker stops the rescheduled tasks")
    assert len(swarm.wait_running("web", 6)) == 6
    alive = [id for machine in swarm.lab.machines[:3] for id in containers_of(machine)]
    assert sorted(alive) == sorted(t.id for t in swarm.running("web")), "one container for each slot"
    _check_no_more_failures(callers, served)


@pytest.mark.extended
def test_a_machine_that_was_paused_stops_the_tasks_that_moved(swarm: LabCluster) -> None:
    """All its processes are paused until the managers mark it down, and are then resumed."""
    serve(swarm, "web", "--replicas", "6", count=6)
    worker = swarm.lab.machine("w1")
    before = containers_of(worker)
    asleep = worker.processes()
    try:
        for pid in asleep:
            os.kill(pid, signal.SIGSTOP)
        swarm.wait_node("w1", NodeState.DOWN)
        until(
            lambda: len([t for t in swarm.running("web") if t.id not in before]) == 6,
            "all six tasks are rescheduled",
        )
    finally:
        for pid in asleep:
            os.kill(pid, signal.SIGCONT)
    swarm.wait_node("w1", NodeState.READY)
    until(lambda: not containers_of(worker).keys() & before.keys(), "the worker stops the rescheduled tasks")
    alive = [id for machine in swarm.lab.machines[:3] for id in containers_of(machine)]
    assert sorted(alive) == sorted(t.id for t in swarm.wait_running("web", 6)), "one container for each slot"
    serve(swarm, "again", "--constraint", "node.hostname==w1", count=1)


@pytest.mark.extended
def test_a_workers_address_may_change(swarm: LabCluster) -> None:
    """As with DHCP. The machine's tasks are reachable at the new address, also from other machines. The managers may
    have marked it down meanwhile and replaced the task."""
    at = ("--constraint", "node.hostname==w1", "--publish", "18095:80")
    serve(swarm, "web", *at, count=1)
    worker = swarm.lab.machine("w1")
    other = worker.address.rpartition(".")[0] + ".77"
    for old, new in ((worker.address, other), (other, worker.address)):
        _run_on(worker, "ip", "addr", "del", f"{old}/24", "dev", "eth0")
        _run_on(worker, "ip", "addr", "add", f"{new}/24", "dev", "eth0")
        until(lambda new=new: swarm.nodes()["w1"].status.addr == new, "the managers know the address")
        until(lambda: fetch(f"{swarm.first.address}:18095").startswith("w1 "), "w1 is reachable through m1")
        until(lambda new=new: fetch(f"{new}:18095").startswith("w1 "), "w1 is reachable at its new address")
    until(lambda: len(containers_of(worker)) == 1, "one container is left")


def _run_on(machine: Machine, *command: str) -> None:
    result = machine.exec(*command)
    assert result.returncode == 0, result.stderr


@pytest.mark.extended
def test_a_machine_that_cannot_be_reached_holds_up_no_command(swarm: LabCluster, tmp_path: Path) -> None:
    """Updates and removals continue without it. When it returns, it stops its leftover containers."""

    def stack(version: int) -> str:
        service = {
            "image": WEB,
            "command": list(SERVE),
            "environment": {"VERSION": str(version)},
            "stop_grace_period": "0.3s",
            "deploy": {"mode": "global", "update_config": {"parallelism": 0, "monitor": "0.5s"}},
        }
        path = tmp_path / f"{version}.json"
        path.write_text(json.dumps({"services": {"agent": service}}))
        return str(path)

    swarm.cli("stack", "deploy", "-c", stack(1), "cut")
    first, worker = swarm.lab.machine("m1"), swarm.lab.machine("w1")
    before = containers_of(worker)
    assert before
    swarm.lab.partition(first, worker)
    swarm.wait_node("w1", NodeState.DOWN)
    deployed = swarm.run_cli("stack", "deploy", "-c", stack(2), "cut", seconds=60)
    assert deployed.returncode == 0, deployed.stderr
    assert "cut_agent: w1 is down" in deployed.stderr
    removed = swarm.run_cli("stack", "rm", "cut", seconds=60)
    assert removed.returncode == 0, removed.stderr
    swarm.cli("stack", "deploy", "-c", stack(3), "cut")
    assert containers_of(worker) == before, "the partitioned worker has not learned of the changes"
    swarm.lab.heal()
    until(lambda: not containers_of(worker).keys() & before.keys(), "the worker stops the removed tasks")
    swarm.wait_running("cut_agent", 3)
    swarm.cli("stack", "rm", "cut")


@pytest.mark.extended
def test_containers_outlive_the_manager_and_exits_are_reported_afterwards(swarm: LabCluster) -> None:
    # With a restart policy, the node would restart the container itself if the manager took over 5 s to return.
    flags = ("--replicas", "4", "--constraint", "node.role==worker", "--restart-condition", "none")
    serve(swarm, "web", *flags, count=4)
    first, worker = swarm.lab.machine("m1"), swarm.lab.machine("w1")
    here = containers_of(worker)
    there = containers_of(swarm.lab.machine("w2"))
    assert len(here) == len(there) == 2
    first.kill()
    until(lambda: not nodeconfig.load(worker.state).session_file.exists(), "the agent has lost its session")
    victim, survivor = sorted(here)
    os.kill(here[victim], signal.SIGKILL)
    until(lambda: victim not in containers_of(worker), "the container is gone")
    first.start()
    for name in ("w1", "w2"):
        swarm.wait_node(name, NodeState.READY)
    until(
        lambda: next(t.status.state for t in swarm.tasks("web") if t.id == victim) == TaskState.FAILED,
        "the agent reports the exit that happened while the manager was down",
    )
    stored = next(t for t in swarm.tasks("web") if t.id == victim)
    assert stored.status.exit_code == 137
    swarm.cli("service", "update", "-d", "--restart-condition", "any", "--restart-delay", "0s", "web")
    swarm.wait_running("web", 4)
    assert containers_of(worker)[survivor] == here[survivor]
    assert containers_of(swarm.lab.machine("w2")) == there


# ---------------------------------------------------------------------------------------------- placement


@pytest.mark.extended
def test_availability(swarm: LabCluster) -> None:
    serve(swarm, "web", "--replicas", "6", count=6)
    swarm.cli("node", "update", "--availability", "drain", "w1")
    until(lambda: not swarm.on("web", "w1"), "a drained node is empty")
    swarm.wait_running("web", 6)
    until(lambda: not containers_of(swarm.lab.machine("w1")), "its containers are gone")
    swarm.cli("node", "update", "--availability", "pause", "w2")
    kept = {t.id for t in swarm.on("web", "w2")}
    assert kept
    swarm.cli("service", "scale", "-d", "web=12")
    swarm.wait_running("web", 12)
    assert {t.id for t in swarm.on("web", "w2")} == kept, "a paused node keeps its tasks and gets no more"
    assert len(swarm.on("web", "m1")) == 12 - len(kept)
    swarm.cli("node", "update", "--availability", "active", "w1")
    swarm.cli("service", "scale", "-d", "web=15")
    swarm.wait_running("web", 15)
    assert len(swarm.on("web", "w1")) == 3


CLIENT = (
    "n=0; f=0; while :; do n=$((n+1)); timeout 5 wget -qO- http://web/cgi-bin/who >/dev/null || f=$((f+1)); "
    "echo $n requests, $f failed; done"
)
"""A client that calls a service by name, one request at a time, and prints the number of failures so far. It avoids
`wget -T`, which is broken in Debian's static busybox."""


@pytest.mark.extended
def test_a_node_is_drained_and_no_request_fails(swarm: LabCluster) -> None:
    """The service has thirty tasks, all on one node, and allows old and new tasks to overlap."""
    swarm.cli("network", "create", "-d", "overlay", "front")
    try:
        on_w1 = ("--constraint", "node.hostname==w1", "--update-order", "start-first")
        serve(swarm, "web", "--network", "front", "--replicas", "30", *on_w1, count=30)
        before = {task.id for task in swarm.on("web", "w1")}
        swarm.cli("service", "update", "-d", "--constraint-rm", "node.hostname==w1", "web")
        assert {task.id for task in swarm.wait_running("web", 30)} == before, (
            "removing a constraint moves no task"
        )
        swarm.cli(
            *("service", "create", "-d", "--name", "client", "--network", "front"),
            *("--constraint", "node.role==manager", "--stop-grace-period", "0.3s", WEB, "sh", "-c", CLIENT),
        )
        until(lambda: _requests(swarm)[0] > 20, "the client's requests are answered")
        swarm.cli("node", "update", "--availability", "drain", "w1")
        until(lambda: not containers_of(swarm.lab.machine("w1")), "the drained node is empty")
        after = swarm.wait_running("web", 30)
        assert sorted(task.slot for task in after) == list(range(1, 31))
        assert set(swarm.where(after)) <= {"m1", "w2"}
        asked = _requests(swarm)[0]
        until(lambda: _requests(swarm)[0] > asked + 20, "requests are still answered")
        assert _requests(swarm)[1] == 0
    finally:
        swarm.cli("service", "rm", "web", "client", ok=False)
        until(lambda: not swarm.tasks(), "all tasks are gone")
        swarm.cli("network", "rm", "front")


def _requests(swarm: LabCluster) -> tuple[int, int]:
    """Return the number of the client's requests, and how many of them failed."""
    counts = swarm.cli("service", "logs", "--tail", "1", "--raw", "client", ok=False).split()
    return (int(counts[0]), int(counts[2])) if len(counts) == 4 else (0, 0)


@pytest.mark.extended
def test_placement_by_label(swarm: LabCluster) -> None:
    swarm.cli("node", "update", "--label-add", "disk=ssd", "w2")
    flags = ("--replicas", "3", "--constraint", "node.labels.disk==ssd", "--restart-delay", "0s")
    swarm.cli("service", "create", "-d", "--name", "db", *flags, WEB, *SLEEPER)
    assert swarm.where(swarm.wait_running("db", 3)) == ["w2"] * 3
    swarm.cli("node", "update", "--label-rm", "disk", "w2")
    until(lambda: not swarm.running("db"), "tasks leave a node that no longer matches their constraint")
    waiting = until(
        lambda: [t for t in swarm.tasks("db") if t.status.state == TaskState.PENDING and t.status.message],
        "the replacement tasks are pending",
    )
    assert "node.labels.disk==ssd" in waiting[0].status.err
    swarm.cli("node", "update", "--label-add", "disk=ssd", "w1")
    assert swarm.where(swarm.wait_running("db", 3)) == ["w1"] * 3
    swarm.cli("node", "update", "--label-rm", "disk", "w1")


STATEFUL = """
services:
  db:
    image: web
    command: sh -c "trap 'exit 0' TERM; while :; do sleep 1000 & wait $$!; done"
    volumes: [data:/data]
    deploy: {replicas: 2, placement: {constraints: [node.role==worker]}}
    x-pyswarm: {volumes_per_slot: true}
volumes: {data: {}}
"""


@pytest.mark.extended
def test_a_slot_moves_with_its_volume(swarm: LabCluster, tmp_path: Path) -> None:
    (tmp_path / "compose.yml").write_text(STATEFUL)
    try:
        swarm.cli("stack", "deploy", "-c", str(tmp_path / "compose.yml"), "st")
        home, other = swarm.where(swarm.wait_running("st_db", 2))
        assert {home, other} == {"w1", "w2"}
        swarm.cli("exec", "st_db.1", "sh", "-c", "echo first > /data/who")
        assert swarm.cli("exec", "st_db.2", "ls", "/data") == ""

        refused = swarm.lab.machine(home).exec("pyswarm", "leave")
        assert refused.returncode == 4 and "only copy of volume st_data.1" in refused.stderr

        swarm.cli("node", "update", "--availability", "drain", "--wait", home)
        homes = {volume.spec.name: volume.node_id for volume in swarm.ask(lambda client: client.volumes())}
        assert homes["st_data.1"] == swarm.nodes()[other].id
        until(
            lambda: swarm.where(swarm.running("st_db")) == [other, other], "slot 1 has left with its volume"
        )
        assert swarm.cli("exec", "st_db.1", "cat", "/data/who") == "first\n"

        swarm.cli("node", "update", "--availability", "active", home)
        start_empty = ("volume", "update", "--node", home, "st_data.1")
        assert "`pyswarm volume move st_data.1" in swarm.run_cli(*start_empty).stderr
        swarm.cli(*start_empty, "--accept", "volume-starts-empty")
        until(
            lambda: swarm.where(swarm.running("st_db")) == [home, other],
            "slot 1 moves to the node that the user chose",
        )
        assert swarm.cli("exec", "st_db.1", "ls", "/data") == "", (
            "the task starts with that node's empty volume"
        )
    finally:
        swarm.cli("stack", "rm", "st", ok=False)
        until(lambda: not swarm.tasks(), "all tasks are gone")
        swarm.cli("volume", "rm", "st_data", "st_data.1", "st_data.2", ok=False)


SOCKET = """
services:
  agent:
    image: web
    command: [sleep, "1000"]
    stop_signal: KILL
    volumes: # the machine's curl, with its libraries
      - /var/run/docker.sock:/var/run/docker.sock:ro
      - /usr:/usr:ro
      - /usr/lib:/lib:ro
      - /usr/lib64:/lib64:ro
    deploy: {mode: global}
"""


def _manager_behind_socket(swarm: LabCluster, name: str) -> str:
    """Return the manager that answers on the Docker socket in the agent's container on a machine, or "" if none
    does."""
    containers = containers_of(swarm.lab.machine(name))
    pid = next((containers[task.id] for task in swarm.on("sock_agent", name) if task.id in containers), 0)
    with socket.socket(socket.AF_UNIX) as talking:
        talking.settimeout(10)
        try:
            talking.connect(f"/proc/{pid}/root/var/run/docker.sock")
            talking.sendall(b"GET /info HTTP/1.0\r\n\r\n")
            answer = b"".join(iter(lambda: talking.recv(65536), b""))
        except OSError:
            return ""
    return str(json.loads(answer.partition(b"\r\n\r\n")[2]).get("Name", ""))


def _seen_by_agent(swarm: LabCluster, name: str) -> tuple[str, list[str]]:
    """The node's name and the agents' containers, as the agent on a machine sees them."""
    (task,) = swarm.on("sock_agent", name)
    curl = (
        "exec",
        task.id,
        "/usr/bin/curl",
        "-sSf",
        "--noproxy",
        "*",
        "--unix-socket",
        "/var/run/docker.sock",
    )
    info, listed = (
        json.loads(swarm.cli(*curl, f"http://localhost/{path}")) for path in ("info", "containers/json")
    )
    return info["Name"], [each["Id"] for each in listed if each["Names"][0].startswith("/sock_agent")]


@pytest.mark.extended
def test_dockers_socket_on_a_worker_that_is_trusted(swarm: LabCluster, tmp_path: Path) -> None:
    (tmp_path / "compose.yml").write_text(SOCKET)
    try:
        result = swarm.run_cli("stack", "deploy", "-c", str(tmp_path / "compose.yml"), "sock")
        assert (result.returncode, "does not run on w1, w2" in result.stderr) == (0, True), result.stderr
        assert swarm.where(swarm.running("sock_agent")) == ["m1"]
        swarm.cli("node", "update", "--label-add", "pyswarm.docker-socket=true", "w1")
        until(lambda: swarm.on("sock_agent", "w1"), "it runs on the worker, too")
        assert {_manager_behind_socket(swarm, name) for name in ("m1", "w1")} == {"m1"}
        for name in ("m1", "w1"):
            assert _seen_by_agent(swarm, name) == (name, [task.id for task in swarm.on("sock_agent", name)])
        swarm.cli("node", "update", "--label-rm", "pyswarm.docker-socket", "w1")
        until(lambda: not _manager_behind_socket(swarm, "w1"), "the socket on w1 no longer reaches a manager")
    finally:
        swarm.cli("stack", "rm", "sock", ok=False)
