"""The README's three commands, from an unprivileged client to Debian 12 and 13 guests that have no pyswarm.

ufw is active on both. Debian 13 has another Python than the client, so its pip fetches the compiled dependencies."""

from __future__ import annotations

import os
import shutil
import sys
from pathlib import Path

from tests.machines import images, registry
from tests.machines.cluster import SITE, Cluster
from tests.machines.debian import DEBIAN_12, DEBIAN_13, run


def test_three_commands_lead_to_a_page_that_two_nodes_serve(boot, tmp_path: Path) -> None:
    manager, worker = guests = boot(images.bare_server(DEBIAN_13), images.bare_server(DEBIAN_12))
    for guest in guests:
        guest.run("ufw allow 22/tcp && ufw --force enable")
    for name, text in SITE.items():
        (tmp_path / name).write_text(text)
    shutil.copy(images.ssh_key(), tmp_path / "key")
    options = (
        *("StrictHostKeyChecking=accept-new", f"UserKnownHostsFile={tmp_path}/known_hosts"),
        *(
            "KexAlgorithms=curve25519-sha256",
            "ConnectTimeout=120",
            "ServerAliveCountMax=60",
            "ControlPersist=60",
        ),
    )
    environment = {
        **os.environ,
        "PYSWARM_CONFIG": str(tmp_path / "config"),
        "PYSWARM_SSH": " ".join((f"ssh -F none -i {tmp_path}/key", *(f"-o{each}" for each in options))),
    }

    def pyswarm(line: str) -> str:
        # In this user namespace the client is nobody, without capabilities, and can still read the checkout.
        nobody = ("unshare", "--map-user=65534", "--map-group=65534")
        return run(
            *manager.lan.command(*nobody, sys.executable, "-m", "cli.main", *line.split()), env=environment
        )

    flags = f"--open-firewall 10.60.0.0/24 --insecure-registry {registry.ADDRESS}"
    assert "Downloading the Python packages" in pyswarm(f"init ssh://root@{manager.address} {flags}")
    pyswarm(f"node add ssh://root@{worker.address} {flags}")
    pyswarm(f"stack deploy -c {tmp_path}/compose.yml site")
    Cluster(manager, (worker,)).wait_for_site()
    assert "4789/udp" in worker.run("ufw status")

    # As in a CI job: the operator of this stack builds in the sandbox, from the registry's base image.
    pyswarm("user create ci --role operator=site")
    pyswarm(f"context export ci {tmp_path}/ci.context --user ci")
    pyswarm(f"context import ci {tmp_path}/ci.context")
    pyswarm(f"context update ci --host ssh://root@{manager.address}")
    (tmp_path / "Dockerfile").write_text(SITE["Dockerfile"].replace("echo built", "echo sandboxed"))
    pyswarm(f"--context ci stack deploy -c {tmp_path}/compose.yml site")
    assert Cluster(manager, (worker,)).get(worker) == "sandboxed"
