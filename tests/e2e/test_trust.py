"""Root CA rotation, autolock and encryption at rest, in a running cluster of three managers."""

import os
import secrets
import signal
import socket
import ssl
import subprocess
import time
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from cli.commands.trust import Rotation, progress
from cli.machine import joining
from cli.machine.joining import JoinOptions
from cli.machine.lab import Machine
from manager.keys.sealer import Sealer
from pyswarm.errors import PermissionDenied
from pyswarm.host import daemons, nodeconfig, supervisor
from pyswarm.objects import NodeState
from pyswarm.transport import pki
from pyswarm.transport.rpc import TLS
from tests.cfssl_server import CfsslServer
from tests.e2e.cluster import SLEEPER, Cluster, busybox_context, containers_of, until
from tests.e2e.file_search import files_with
from tests.e2e.lab_cluster import LabCluster
from tests.unit.answers import check_output

pytestmark = [pytest.mark.e2e, pytest.mark.root]


@pytest.fixture(scope="module")
def swarm(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LabCluster]:
    """m1, m2 and m3 are managers, w1 is a worker, and w2 has not joined."""
    assert os.geteuid() == 0, "the end-to-end tests need root"
    with LabCluster("k", 3, 2) as cluster:
        cluster.init()
        for machine in cluster.lab.machines[1:4]:
            cluster.lab.join(machine)
        cluster.build("busybox", busybox_context(tmp_path_factory.mktemp("image")))
        cluster.cli(
            *("service", "create", "-d", "--name", "work", "--mode", "global"),
            *("--constraint", "node.role==manager", "busybox", *SLEEPER),
        )
        cluster.wait_running("work", 3)
        yield cluster


def managers(swarm: LabCluster) -> tuple[Machine, ...]:
    return swarm.lab.machines[:3]


def rotation(swarm: LabCluster) -> Rotation:
    async def look(client: object) -> Rotation:
        info = await client.info()  # type: ignore[attr-defined]
        return progress(info.cluster, await client.nodes())  # type: ignore[attr-defined]

    return swarm.ask(look)  # type: ignore[return-value]


def healthy(swarm: LabCluster) -> None:
    """Wait until three managers can be reached, one of them leads, and every node is ready."""

    def settled() -> bool:
        statuses = swarm.run_cli("node", "ls", "--format", "{{.ManagerStatus}}").stdout.split()
        ready = {n.status.state for n in swarm.nodes().values()} == {NodeState.READY}
        return sorted(statuses) == ["Leader", "Reachable", "Reachable"] and ready

    until(settled, "the managers and nodes are healthy")


def identity(machine: Machine) -> TLS:
    config = nodeconfig.load(machine.state)
    return TLS(config.cert("ca.pem"), config.cert("node.pem"), config.cert("node.key"))


def accepts_client(machine: Machine, port: int, tls: TLS, directory: Path) -> bool:
    """Return whether a listener accepts a client with this certificate. The listener's own certificate is not
    verified."""
    (directory / "pair").write_bytes(tls.cert + tls.key)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    request = b"GET /version HTTP/1.1\r\nHost: x\r\n\r\n"
    if port != 2380:
        context.set_alpn_protocols(["h2"])
        request = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0"
    context.load_cert_chain(directory / "pair")
    try:
        with (
            socket.create_connection((machine.address, port), 5) as plain,
            context.wrap_socket(plain) as secured,
        ):
            secured.sendall(request)
            return secured.recv(1) != b""  # with TLS 1.3, the rejection arrives at the first read
    except OSError:
        return False


@pytest.mark.extended
def test_the_root_is_replaced_while_the_cluster_works(swarm: LabCluster, tmp_path: Path) -> None:
    """A worker that is down keeps the rotation from finishing, so that it outlives the leader that started it."""
    healthy(swarm)
    old, token = swarm.cli("ca"), swarm.cli("join-token", "-q", "worker").strip()
    old_identity = identity(swarm.lab.machine("m2"))
    pids = {m.name: containers_of(m) for m in managers(swarm)}
    away = swarm.lab.machine("w1")
    away.kill()
    swarm.wait_node("w1", NodeState.DOWN)
    swarm.cli("ca", "--rotate", "--detach")
    until(lambda: rotation(swarm).certificates == 3, "the managers have renewed their certificates")
    assert rotation(swarm).waiting == ("w1",)
    assert swarm.cli("ca") == old, "the old root stays in use while a down node may still need it"
    assert accepts_client(swarm.lab.machine("m3"), 2378, old_identity, tmp_path)
    os.kill(supervisor.holder(swarm.first.run / "manager.lock"), signal.SIGKILL)
    other = swarm.lab.machine("m2")
    until(lambda: other.exec("pyswarm", "ca").stdout == old, "another manager becomes the leader")
    late = swarm.lab.machine("w2")
    late.pyswarm("join", *swarm.lab.join_arguments(late, token)[:-1], f"{other.address}:2377")
    away.start()
    until(lambda: rotation(swarm).done, "the rotation completes under the new leader")
    new = swarm.cli("ca")
    assert new != old
    for machine in swarm.lab.machines:
        config = nodeconfig.load(machine.state)
        until(
            lambda config=config: config.cert("ca.pem").decode() == new, f"{machine.name} trusts the new root"
        )
        assert pki.issuer_id(config.cert("node.pem"), new) == pki.key_id(new)
    own = identity(swarm.lab.machine("m2"))
    for machine in managers(swarm):
        for port in (2378, 2379, 2380):
            until(
                lambda machine=machine, port=port: (
                    accepts_client(machine, port, own, tmp_path)
                    and not accepts_client(machine, port, old_identity, tmp_path)
                ),
                f"port {port} of {machine.name} refuses the old root's certificates and accepts the new root's",
            )
    healthy(swarm)
    assert {m.name: containers_of(m) for m in managers(swarm)} == pids, "the containers are unaffected"

    assert swarm.nodes()["w2"].status.state == NodeState.READY, "w2 joined during the rotation"
    stranger = JoinOptions(
        token=token, remote=f"{other.address}:2377", state_dir=tmp_path / "state", run_dir=tmp_path / "run"
    )
    with pytest.raises(PermissionDenied, match="the token predates a CA rotation"):
        joining.join(stranger)


@pytest.mark.extended
def test_consecutive_rotations_keep_the_managers_quorum(swarm: LabCluster) -> None:
    """etcd reads its trusted roots only at startup. If the old root were dropped before every etcd had restarted, one
    would reject the others' certificates as signed by an unknown root."""
    for _ in range(2):
        swarm.cli("ca", "--rotate", "--quiet")
        for name in ("m2", "m3"):
            machine = swarm.lab.machine(name)
            machine.kill()
            machine.start()
        healthy(swarm)
    for config in (nodeconfig.load(machine.state) for machine in managers(swarm)):
        until(
            lambda config=config: config.store_roots.read_bytes() == config.cert("ca.pem"),
            "etcd on each manager trusts only the new root",
        )
    until(lambda: all(map(containers_of, managers(swarm))), "the service runs on every manager again")


def unlock(machine: Machine, key: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        machine.argv(["pyswarm", "unlock", "--format=json"]),
        env=machine.environment,
        input=f"{key}\n",
        capture_output=True,
        text=True,
        check=False,
        timeout=120,
    )


def is_locked(machine: Machine) -> bool:
    result = machine.exec("pyswarm", "node", "ls")
    return (
        result.returncode == 1 and "the cluster is locked; unlock it with `pyswarm unlock`" in result.stderr
    )


def lock(swarm: LabCluster) -> str:
    """Turn autolock on if it is off, and return the unlock key."""
    swarm.cli("swarm", "update", "--autolock=true")
    for machine in managers(swarm):
        config = nodeconfig.load(machine.state)
        until(lambda config=config: nodeconfig.locked(config), f"{machine.name}'s keys are locked")
    return swarm.cli("unlock-key", "-q").strip()


def test_a_locked_managers_disk_reveals_nothing(swarm: LabCluster) -> None:
    healthy(swarm)
    needle = secrets.token_hex(24)
    swarm.run_cli("config", "create", "needle", "-", input=needle)
    swarm.cli(
        *("service", "create", "-d", "--name", "env", "--env", f"PASSWORD={needle}", "--replicas", "0"),
        *("busybox", *SLEEPER),
    )
    seal_keys = Sealer.load(swarm.first.state / nodeconfig.SEAL_KEY).keys
    node_keys = [nodeconfig.load(m.state).cert("node.key").splitlines()[1] for m in managers(swarm)]
    tokens = [swarm.cli("join-token", "-q", role).strip()[-25:] for role in ("worker", "manager")]
    for machine in managers(swarm):
        assert files_with(machine.state / "etcd", needle.encode()) == [], "etcd stores no plain text"
        for token in tokens:
            assert files_with(machine.state, token.encode()) == []
        assert files_with(machine.state, b"PRIVATE KEY"), (
            "the search does not work: without autolock it should find the key"
        )

    assert "SWMKEY-1-" in swarm.cli("swarm", "update", "--autolock=true")
    for machine in managers(swarm):
        config = nodeconfig.load(machine.state)
        until(lambda config=config: nodeconfig.locked(config), f"{machine.name}'s keys are locked")
        for search in (b"PRIVATE KEY", *node_keys, *seal_keys, *(k.hex().encode() for k in seal_keys)):
            assert files_with(machine.state, search) == []


def test_a_manager_that_was_restarted_waits_for_the_key(swarm: LabCluster) -> None:
    machine = swarm.lab.machine("m3")
    key = lock(swarm)
    pids = containers_of(machine)
    os.kill(supervisor.holder(machine.run / "manager.lock"), signal.SIGKILL)
    until(lambda: is_locked(machine), "m3 reports that it is locked")
    assert swarm.nodes()["m3"].status.state == NodeState.READY, "m3's agent keeps running"
    assert containers_of(machine) == pids
    refused = machine.exec("pyswarm", "backup", "/dev/null/backup")
    assert (refused.returncode, "is locked" in refused.stderr) == (1, True)
    wrong = unlock(machine, key[:-3] + ("AAA" if key[-3:] != "AAA" else "BBB"))
    assert wrong.returncode == 5
    assert is_locked(machine)
    assert check_output("unlock", unlock(machine, key).stdout, 0)
    healthy(swarm)
    again = unlock(machine, key)
    assert (again.returncode, "is not locked" in again.stderr) == (1, True)


@pytest.mark.extended
def test_a_machine_that_was_switched_off_opens_with_the_new_key(swarm: LabCluster) -> None:
    machine = swarm.lab.machine("m3")
    old = lock(swarm)
    locked = machine.state / nodeconfig.LOCKED_KEYS
    before = locked.read_bytes()
    new = swarm.cli("unlock-key", "--rotate", "-q").strip()
    assert new != old
    until(lambda: locked.read_bytes() != before, "m3's keys are locked with the new unlock key")
    machine.kill()
    swarm.wait_node("m3", NodeState.DOWN)
    machine.start()
    until(lambda: is_locked(machine), "m3 reports that it is locked")
    assert "use the previous key" in unlock(machine, old).stderr
    assert unlock(machine, new).returncode == 0
    healthy(swarm)
    swarm.cli("swarm", "update", "--autolock=false")
    for each in managers(swarm):
        config = nodeconfig.load(each.state)
        until(
            lambda config=config: not nodeconfig.locked(config),
            f"{each.name}'s keys are stored in plain text",
        )
        assert not (config.certs / "node.key").is_symlink()
    no_key = swarm.run_cli("unlock-key")
    assert (no_key.returncode, "no unlock key is set" in no_key.stderr) == (1, True)


@pytest.mark.extended
def test_a_cluster_whose_root_has_expired_is_recovered(tmp_path: Path) -> None:
    """No certificate signed by that root is trusted any more, including the managers' and etcd's."""
    cluster = Cluster(tmp_path / "node")
    cluster.init()
    try:
        cluster.build("busybox", busybox_context(tmp_path))
        cluster.cli("service", "create", "-d", "--name", "work", "busybox", *SLEEPER)
        (task,) = cluster.wait_running("work", 1)
        config, now = cluster.config, time.time()
        daemons.stop(config)
        ended = pki.create_root(now - 30 * 86_400, life=29 * 86_400)
        subject = pki.Subject(config.node_id, "manager", config.cluster_id, ("127.0.0.1",))
        request = pki.create_request(config.cert("node.key"))
        nodeconfig.write_private(config.certs / "ca.pem", ended.cert)
        nodeconfig.write_private(config.certs / "node.pem", pki.sign(ended, request, subject, now - 86_400))
        result = cluster.run_cli("init", "--force-new-cluster")
        assert result.returncode == 0 and "join it again" in result.stderr
        assert pki.join_token(config.cert("ca.pem"), "")[:-1] in result.stdout
        until(lambda: "Ready" in cluster.cli("node", "ls"), "the node is ready")
        assert [t.id for t in cluster.wait_running("work", 1)] == [task.id]
        cluster.cli("service", "scale", "work=2")
        cluster.cli("ca", "--rotate", "--quiet")
    finally:
        cluster.leave()


@pytest.mark.extended
def test_certificates_from_an_external_ca(tmp_path: Path) -> None:
    """The cluster has no CA key and is created with autolock. A rotation then switches it to a built-in CA."""
    outside = CfsslServer()
    cluster = Cluster(tmp_path / "outside")
    cluster.directory.mkdir()
    cluster.options = replace(cluster.options, external_cas=(outside.spec,), autolock=True)
    try:
        cluster.init()
        assert cluster.cli("ca") == outside.root.cert.decode()
        assert cluster.cli("node", "ls", "--format", "{{.Status}} {{.ManagerStatus}}") == "Ready Leader\n"
        assert [body["subject"]["names"][0]["OU"] for body in outside.requests] == ["swarm-manager"]
        until(lambda: nodeconfig.locked(cluster.config), "the keys are locked from the start")
        assert cluster.cli("unlock-key", "-q").startswith("SWMKEY-1-")
        cluster.cli("ca", "--rotate", "--quiet")
        assert outside.requests[-1]["profile"] == "CA", "the external CA has signed the new root"
        assert outside.callers[-1] == cluster.config.node_id
        new = cluster.cli("ca")
        assert pki.issuer_id(cluster.config.cert("node.pem"), new) == pki.key_id(new)
    finally:
        outside.close()
        cluster.leave()
