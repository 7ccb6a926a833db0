"""Stages with services that have volumes."""

from pyswarm.objects import Volume
from tests.golden.stage import Stage


def on_three_nodes(*lines: str) -> Stage:
    return Stage("node n1 n2 n3", *lines)


def record(stage: Stage, name: str = "data") -> Volume:
    return stage.view.by_name(Volume, name)


def home(stage: Stage, name: str = "data") -> str:
    return record(stage, name).node_id


DATABASE = ("node n1", "create db image=a:1 volume=data", "node n2 n3")
REPLICATED = ("volume data copies=2 failover=10m", *DATABASE, "copied data n2")
