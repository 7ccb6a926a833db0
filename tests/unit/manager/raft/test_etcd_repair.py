"""A manager with damaged etcd data asks the others for a new membership."""

from pathlib import Path

import pytest

from manager.startup import repair
from manager.store.schema import check_joining_manager
from pyswarm.api import JoinRaftRequest
from pyswarm.host.nodeconfig import NodeConfig
from pyswarm.objects import SCHEMA_VERSION, Cluster


async def test_it_is_admitted_to_a_cluster_that_encrypts_its_traffic(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def leader(method: object, request: JoinRaftRequest) -> None:
        check_joining_manager(Cluster(id="c", schema_version=SCHEMA_VERSION), request.schema_version)

    monkeypatch.setattr(repair, "manager_caller", lambda config: leader)
    monkeypatch.setattr(repair, "RETRY", 0.1)
    config = NodeConfig(node_id="n", cluster_id="c", state_dir=str(tmp_path), run_dir=str(tmp_path))
    assert await repair.Repair(config)._request_new_membership()
