"""Writable layers are measured in small steps."""

import os
from pathlib import Path

import pytest

from node_agent.task_storage import layer_meter


def test_a_large_layer_takes_several_steps_and_lets_a_new_one_go_first(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(layer_meter, "FILES_PER_STEP", 2)
    large, small = tmp_path / "large", tmp_path / "small"
    large.mkdir()
    small.mkdir()
    (large / "data").write_bytes(os.urandom(1 << 20))
    for name in "abcd":
        (large / name).hardlink_to(large / "data")
    meter = layer_meter.LayerMeter()
    assert not meter.step([large])
    assert set(meter.step([large, small, tmp_path / "removed"])) == {small}
    assert meter.step([large, small])[large] >> 20 == 1

    (large / "data").rename(small / "data")
    for _ in range(layer_meter.STEPS_PER_ROUND):
        meter.step([small])
    assert {layer: size >> 20 for layer, size in meter.step([small]).items()} == {small: 1}
