"""The benchmarks can time the parts of a daemon."""

from pathlib import Path

import pytest

from manager.leader.reconcilers import reconcilers
from pyswarm.host.spans import timed


def test_every_reconciler_can_be_timed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PYSWARM_SPANS", str(tmp_path))
    for each in reconcilers():
        assert hasattr(timed(each, {"plan": "orchestration"}).plan, "__wrapped__"), each
