"""The order in which a node's systemd units are stopped."""

from types import SimpleNamespace

from pyswarm.host import daemons


def test_a_demoted_manager_stops_before_the_agent_that_waits_for_it(tmp_path, monkeypatch):
    calls = []
    for name in daemons.UNITS:
        (tmp_path / name).touch()
    monkeypatch.setattr(daemons, "UNIT_DIR", tmp_path)
    monkeypatch.setattr(daemons, "NEEDRESTART", tmp_path / "needrestart")
    monkeypatch.setattr(daemons, "systemctl", lambda *arguments: calls.append(arguments))

    daemons.stop(SimpleNamespace(service_manager="systemd", role="worker", state_dir="/s", run_dir="/r"))

    stopped = [call[2:] for call in calls if "--now" in call]
    assert stopped == [("pyswarm-manager.service",), ("pyswarm-agent.service",)]
    assert list(tmp_path.iterdir()) == []
