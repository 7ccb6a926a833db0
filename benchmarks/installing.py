"""Compare `pyswarm init ssh://`, and the node that it installs, with the previous release's.

A laptop with Python 3.15 installs a server over a slow link. The server has its system packages, and local stand-ins
for the package indexes that it reaches, so its own downloads cost nothing. Commands then run on the servers in turn.
"""

import os
import statistics
import sys
import time
from contextlib import closing
from dataclasses import dataclass

from benchmarks.deploy_links import LAPTOP
from tests.e2e import releases
from tests.e2e.cluster import busybox_context
from tests.e2e.lab_cluster import in_network
from tests.e2e.ssh_site import Site
from tests.e2e.systemd_machine import SystemdMachine
from tests.shaper import Shape, shape_interface

ROUNDS = 15
LINK = Shape(delay=40, up=LAPTOP.down, down=LAPTOP.up)
"""The laptop's link as the server sees it, with the 80 ms round trip of `benchmarks/deploy.py --distant`."""
STACK = "services: {web: {image: site, command: httpd -f, init: true}}"
PYSWARM = "/usr/local/bin/pyswarm"


@dataclass(frozen=True)
class Installed:
    server: SystemdMachine
    figures: dict[str, float]


def install(site: Site, number: int, client: tuple[str, ...]) -> Installed:
    server, link = site.servers[number - 1], f"port{number}"
    with in_network(site.network):
        shape_interface(link, "lan", LINK)
    started_at = time.monotonic()
    print(site.run(*client, "init", f"ssh://root@server{number}"))
    seconds = time.monotonic() - started_at
    uploaded = int(server.run("cat", "/sys/class/net/eth0/statistics/rx_bytes"))
    disk = server.run("du", "-smc", "/opt/pyswarm", "/usr/lib/pyswarm", ok=False).split()[-2]
    return Installed(server, {"init, s": seconds, "uploaded, MB": uploaded / 1e6, "disk, MiB": int(disk)})


def resident_mib(server: SystemdMachine, daemon: str) -> float:
    return int(server.run("ps", "-o", "rss=", server.unit(f"pyswarm-{daemon}.service", "MainPID"))) / 1024


def milliseconds(server: SystemdMachine, line: str) -> float:
    timed = f"TIMEFORMAT=%R; {{ time {PYSWARM} {line} > /dev/null 2>&1; }} 2>&1"
    return 1000 * float(server.run("bash", "-ec", timed))


def measure_nodes(site: Site, nodes: list[Installed]) -> None:
    context = busybox_context(site.share)
    (context / "compose.yml").write_text(STACK)
    deploy = f"stack deploy {context}/compose.yml"
    for node in nodes:
        node.server.run(PYSWARM, "image", "build", "-t", "site", str(context))
        node.server.run(PYSWARM, *deploy.split())
        node.figures.update(
            {f"{name}, MiB": resident_mib(node.server, name) for name in ("manager", "agent")}
        )
    for title, line in {"version": "version", "status": "status", "unchanged deploy": deploy}.items():
        rounds = [[milliseconds(node.server, line) for node in nodes] for _ in range(ROUNDS)]
        for node, times in zip(nodes, zip(*rounds, strict=True), strict=True):
            node.figures[f"{title}, ms"] = statistics.median(times)


def main() -> None:
    with closing(Site()) as site:
        site.start(servers=3)
        environment = releases.previous_client(sys.executable)
        previous = site.copy_to_laptop(next(environment.glob("lib/*/site-packages")), "previous")
        site.give_index(site.servers[0], releases.previous_wheels())
        site.give_mirrors(site.servers[1], conda_forge=True)
        site.give_mirrors(site.servers[2], conda_forge=False)
        site.pyswarm("--version")  # compiles the checkout
        nodes = {
            "previous": install(site, 1, ("env", f"PYTHONPATH={previous}", "python3", "-m", "cli.main")),
            "this": install(site, 2, ("pyswarm",)),
            "only PyPI": install(site, 3, ("pyswarm",)),
        }
        measure_nodes(site, [*nodes.values()])
    print(f"{'':22}" + "".join(f"{name:>12}" for name in nodes))
    for figure in nodes["this"].figures:
        print(f"{figure:22}" + "".join(f"{node.figures[figure]:12.1f}" for node in nodes.values()))
    print(f"load average: {os.getloadavg()[0]:.1f}")


if __name__ == "__main__":
    main()
