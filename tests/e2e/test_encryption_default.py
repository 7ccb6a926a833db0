"""A cluster on a private network, made by `init` and `join` without flags, grows from one node to two."""

import json
import os
import shutil
from pathlib import Path

import pytest

from cli.machine.lab import Machine
from tests.e2e.cluster import busybox_context, until
from tests.e2e.internet import Namespace, capture
from tests.e2e.lab_cluster import LabCluster

pytestmark = [pytest.mark.e2e, pytest.mark.timeout(600), pytest.mark.needs("wg", "curl")]

SECRET = "tangerine-42,"
PAGE = SECRET * 20_000
"""Fills many packets of the largest size."""
WIREGUARD = ("wg", "wireguard-go")
CHOICE = "pyswarm swarm update --data-path-encryption off"


def hide_wireguard(machine: Machine, directory: Path) -> None:
    """Make `directory` the machine's PATH, with links to all other programs."""
    directory.mkdir()
    programs = (path for folder in reversed(os.get_exec_path()) for path in Path(folder).glob("*"))
    for name, path in {path.name: path for path in programs if path.name not in WIREGUARD}.items():
        (directory / name).symlink_to(path)
    (machine.directory / "environment.json").write_text(json.dumps({"PATH": str(directory)}))


def install_wireguard(directory: Path) -> None:
    for program in filter(None, map(shutil.which, WIREGUARD)):
        (directory / Path(program).name).symlink_to(program)


def deploy_site(swarm: LabCluster) -> None:
    context = busybox_context(swarm.directory, "COPY page /www/page\n")
    (context / "page").write_text(PAGE)
    web = {
        "build": ".",
        "image": "site",
        "command": "httpd -f -h /www",
        "init": True,
        "ports": ["8080:80"],
        "deploy": {"update_config": {"monitor": "1s"}},
        "x-pyswarm": {"domains": ["site.internal"]},
    }
    (context / "compose.yml").write_text(json.dumps({"services": {"web": web}}))
    swarm.cli("stack", "deploy", "-c", "compose.yml", "site", cwd=context)


def failed_join(swarm: LabCluster, machine: Machine) -> str:
    result = machine.exec("pyswarm", "join", *swarm.lab.join_arguments(machine))
    print(result.stdout, result.stderr)
    assert result.returncode == 1
    return " ".join(result.stderr.split())


def test_a_second_node_joins_only_with_encryption(tmp_path: Path) -> None:
    with LabCluster("e", 1, 1) as swarm:
        first, worker = swarm.lab.machines
        for machine in (first, worker):
            hide_wireguard(machine, tmp_path / machine.name)
        first.pyswarm(*swarm.lab.init_arguments())
        deploy_site(swarm)
        (task,) = swarm.running("site_web")
        assert "crypt" not in swarm.cli("status") + swarm.run_cli("doctor").stdout

        error = failed_join(swarm, worker)
        assert "WireGuard is missing on this machine and node m1" in error and CHOICE in error
        assert list(swarm.nodes()) == ["m1"] and not (worker.state / "node.json").exists()

        for machine in (first, worker):
            install_wireguard(tmp_path / machine.name)
        until(lambda: swarm.nodes()["m1"].description.wireguard_key, "m1 has found WireGuard")
        outside = Namespace.of(worker)
        with capture(outside, "eth0") as packets:
            outside.nft(
                "table inet fw { chain in { type filter hook input priority 0; udp dport 4790 drop; }; }"
            )
            error = failed_join(swarm, worker)
            assert "Allow UDP port 4790" in error and CHOICE in error
            outside.nft("delete table inet fw")

            for url in ("https://site.internal/page", "http://node:8080/page"):
                until(lambda url=url: outside.request(worker.address, url) == PAGE, f"w1 serves {url}")
            client = (
                "--constraint",
                "node.hostname==w1",
                "--network",
                "site_default",
                "--mode",
                "replicated-job",
            )
            fetch = f"wget -qO- http://site_web/page | tail -c {len(SECRET)}"
            swarm.cli("service", "create", "--name", "client", *client, "site", "sh", "-c", fetch)
            assert SECRET in swarm.cli("service", "logs", "client")
        assert len(packets) > 3 * len(PAGE), "the capture has all of the traffic"
        readable = packets.count(SECRET.encode())
        assert readable == 0
        assert [running.id for running in swarm.running("site_web")] == [task.id]
