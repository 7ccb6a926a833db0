"""A node's configuration for tests of machine commands."""

from pathlib import Path
from typing import Any

from pyswarm.host.nodeconfig import NodeConfig


def config(state: Path, **more: Any) -> NodeConfig:
    fields: dict[str, Any] = {"node_id": "n1", "cluster_id": "c1", "role": "manager", **more}
    return NodeConfig(state_dir=str(state), run_dir=str(state / "run"), **fields)
