"""Simulates the nodes' disks for tests of bind mounts."""

import pytest

from deployer.binds import nodes


@pytest.fixture(autouse=True)
def on_nodes(monkeypatch):
    """What the simulated nodes have on their disks, by path."""
    paths = {}

    async def probe(client, wanted, on_event):
        return {path: paths[path] for path in wanted if path in paths}

    monkeypatch.setattr(nodes, "probe", probe)
    return paths
