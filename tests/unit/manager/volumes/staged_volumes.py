"""Stages with services that have volumes."""

from __future__ import annotations

from pyswarm.objects import Volume
from tests.golden.stage import Stage


def staged(*lines: str) -> Stage:
    stage = Stage()
    for line in lines:
        stage.do(line)
    return stage


def home(stage: Stage, name: str = "data") -> str:
    return stage.view.by_name(Volume, name).node_id


DATABASE = ("node n1", "create db image=a:1 volume=data", "node n2 n3")
REPLICATED = ("volume data copies=2 failover=10m", *DATABASE, "copied data n2")
