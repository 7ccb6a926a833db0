"""`make demo` and `make demo-down`: runs their script with the test's own directories and ports."""

import os
import socket
import subprocess
import time
from pathlib import Path

import pytest

from tests.e2e.cluster import Cluster
from tests.e2e.demo_flags import init_flags
from tests.e2e.example_stacks import base_context
from tests.e2e.machine import Traces
from tests.lane import free_port

pytestmark = [pytest.mark.e2e, pytest.mark.root, pytest.mark.timeout(600)]

ROOT = Path(__file__).parents[2]


def kept_base(directory: Path) -> Path:
    """Return a cache for the demo that already has the root file system. It is a link, because `down` deletes it."""
    cache = directory / "cache"
    (cache / "base").mkdir(parents=True)
    source = base_context() / "rootfs.tar"
    try:
        os.link(source, cache / "base" / "rootfs.tar")
    except OSError:
        (cache / "base" / "rootfs.tar").write_bytes(source.read_bytes())
    return cache


def own_part(cluster: Cluster, found: dict[str, tuple[list[str], list[str]]]) -> dict[str, list[str]]:
    """Return the part of a difference that belongs to this cluster. Other clusters start and stop meanwhile."""
    marks = (str(cluster.directory), cluster.name)
    rows = {what: [row for row in more if any(m in row for m in marks)] for what, (more, _) in found.items()}
    return {what: more for what, more in rows.items() if more}


def is_free(port: int) -> bool:
    """The demo's domain needs the machine's own port 443."""
    try:
        socket.create_server(("", port)).close()
    except OSError:
        return False
    return True


def test_up_again_and_down(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path / "demo")
    cluster.directory.mkdir()
    cache = kept_base(cluster.directory)
    port, https_free = free_port(), is_free(443)
    environment = {
        **cluster.environment,
        "SHOP_PORT": str(port),
        "DEMO_CACHE": str(cache),
        "PYSWARM_INIT_FLAGS": init_flags(cluster),
    }

    def demo(verb: str, **variables: str) -> str:
        result = subprocess.run(
            [ROOT / "scripts" / "demo.sh", verb],
            env=environment | variables,
            capture_output=True,
            text=True,
            check=False,
            timeout=500,
        )
        assert result.returncode == 0, f"demo.sh {verb}: {result.returncode}\n{result.stdout}{result.stderr}"
        print(result.stdout, result.stderr)
        return result.stdout

    before = Traces.snapshot(str(cluster.directory))
    try:
        first = demo("up")
        assert '"name": "Iron pot"' in first, "the output shows the app's response"
        assert f"http://localhost:{port}/" in first and "make demo-down" in first, (
            "the output suggests next steps"
        )
        assert first.endswith(
            f"{'The shop is' if https_free else 'will also be'} at https://shop.localhost\n"
        ), first
        assert "pyswarm node add ssh://" in first and "--token" not in first
        during = own_part(cluster, Traces.snapshot(str(cluster.directory)).difference(before))
        assert {"processes", "mounts", "links", "tables", "cgroups"} <= set(during), (
            "the snapshot misses a running cluster's resources"
        )
        containers = cluster.containers()
        began = time.monotonic()
        again = demo("up")
        took = time.monotonic() - began
        assert "Stack shop is up to date" in again and '"name": "Iron pot"' in again
        assert cluster.containers() == containers, "nothing is restarted"
        print(f"the second run took {took:.0f} s")
        assert "so it stays" in demo("down", DEMO_CACHE=str(tmp_path / "another-checkout"))
        assert cluster.containers() == containers
    finally:
        demo("down")
    assert own_part(cluster, Traces.snapshot(str(cluster.directory)).difference(before)) == {}
    assert not cluster.state.exists() and not cluster.run.exists() and not cache.exists()
    assert demo("down"), "a second `down` succeeds"
