"""A cluster of three servers that were installed over SSH, with a base image of real software."""

from __future__ import annotations

import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.e2e.cluster import until
from tests.e2e.example_stacks import base_context
from tests.e2e.ssh_site import Site

_INSTALL = r"""
set -e
base=$1 packages=$2 root=$3
tar -C "$root" --numeric-owner -xf "$base"
printf '#!/bin/sh\nexit 101\n' | install /dev/stdin "$root/usr/sbin/policy-rc.d"
mount -t proc proc "$root/proc"
DEBIAN_FRONTEND=noninteractive xargs -a "$packages" chroot "$root" apt-get install -qy --no-install-recommends
chroot "$root" apt-get clean
umount "$root/proc"
tar -C "$root" --numeric-owner -cf "$root.tar" .
"""


def preinstalled_context(project: Path) -> Path:
    """Return a cached build context of debian-base with the project's packages, which the servers cannot download."""
    base = base_context()
    context = base.with_name(project.name)
    archive = context / "rootfs.tar"
    inputs = (base / "rootfs.tar", project / "image/packages.txt")
    if not archive.exists() or any(path.stat().st_mtime > archive.stat().st_mtime for path in inputs):
        context.mkdir(exist_ok=True)
        with tempfile.TemporaryDirectory(dir=base.parent) as root:
            shell = ("unshare", "--mount", "--pid", "--kill-child", "sh", "-c")
            subprocess.run([*shell, _INSTALL, "sh", *inputs, root], check=True)
            Path(f"{root}.tar").rename(archive)
    shutil.copy(base / "Dockerfile", context)
    return context


@contextmanager
def cluster_for(project: Path) -> Iterator[Site]:
    """Start the cluster. Its debian-base has the packages in the project's image/packages.txt."""
    context = preinstalled_context(project)
    site = Site()
    try:
        site.start(servers=3)
        site.pyswarm("init ssh://root@server1")
        site.pyswarm("node add ssh://root@server2")
        site.pyswarm("node add ssh://root@server3")
        site.servers[0].pyswarm("image", "build", "--quiet", "--tag", "debian-base", str(context))
        yield site
        print(site.pyswarm(f"stack ps --no-trunc {project.name}", code=None))
    finally:
        site.close()


def nodes_of(site: Site, service: str) -> list[str]:
    """Return the nodes on which the service is running."""
    rows = site.pyswarm(f"service ps {service} --format '{{{{.Node}}}} {{{{.CurrentState}}}}'")
    return [node for node, state, *_ in map(str.split, rows.splitlines()) if state == "Running"]


def drain_node_of(site: Site, service: str) -> None:
    """Drain the service's node until the service runs elsewhere."""
    (node,) = nodes_of(site, service)
    print(site.pyswarm(f"node update --availability drain {node}"))
    until(lambda: nodes_of(site, service) not in ([], [node]), f"{service} leaves {node}", 300)
    site.pyswarm(f"node update --availability active {node}")
