"""Waiting for daemons: slow ones get the time they need, crashing ones are reported with their logs."""

import os
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from node_admin import initializing
from pyswarm.errors import Unavailable
from pyswarm.host import daemons, startup, supervisor
from pyswarm.host.deadline import BUSY_FACTOR, IdleDeadline, any_busy
from pyswarm.host.nodeconfig import NodeConfig
from tests.unit.timing import eventually


def expiry(busy: Callable[[int], bool]) -> int:
    """Return the second at which a limit of 60 s expires."""
    now = 0
    deadline = IdleDeadline(60, lambda: busy(now), lambda: now)
    while not deadline.expired():
        now += 1
    return now


def test_only_idle_time_counts() -> None:
    assert expiry(lambda now: False) == 60
    assert expiry(lambda now: now <= 500) == 560
    assert expiry(lambda now: now % 2 == 1) == 120
    assert expiry(lambda now: True) == 60 * BUSY_FACTOR


def test_a_daemon_is_busy_while_it_or_its_child_works(tmp_path: Path) -> None:
    (tmp_path / "slow.py").write_text(
        "import subprocess, sys\n"
        "print(flush=True)\n"
        "sys.stdin.readline()\n"
        "subprocess.run(['sh', '-c', 'while [ ! -e stop ]; do :; done'])\n"
    )
    command = [sys.executable, "-m", "slow", str(tmp_path)]
    with subprocess.Popen(command, cwd=tmp_path, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as daemon:
        assert daemon.stdin and daemon.stdout
        try:
            daemon.stdout.readline()
            eventually(lambda: not startup.daemons_busy(tmp_path))
            daemon.stdin.close()
            eventually(
                lambda: all(startup.daemons_busy(tmp_path) and not time.sleep(0.02) for _ in range(10))
            )
            assert not startup.daemons_busy(tmp_path / "other")
        finally:
            (tmp_path / "stop").touch()
    assert not any_busy([daemon.pid])


def test_init_stops_waiting_for_a_crashing_manager_and_quotes_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    config = NodeConfig(node_id="n", cluster_id="c", state_dir=str(tmp_path), run_dir=str(tmp_path))
    (tmp_path / "log").mkdir()
    monkeypatch.setitem(supervisor.MODULES, "manager", "no_such_manager")
    monkeypatch.setattr(startup, "CRASH_CHECK_PERIOD", 0.0)
    monkeypatch.setattr(daemons, "START_TIMEOUT", 3600.0)
    manager = supervisor.Daemon("manager", tmp_path, tmp_path)

    def crash_once(waited: float) -> float:
        manager.start()
        manager.ended()
        return 0.0

    monkeypatch.setattr(daemons, "poll_pause", crash_once)
    with pytest.raises(Unavailable, match=r"(?s)manager exited 4 times.*No module named no_such") as caught:
        initializing.wait_ready(config)
    assert "pyswarm init" not in str(caught.value)


def test_under_systemd_the_logs_come_from_the_journal(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    program = tmp_path / "journalctl"
    program.write_text('#!/bin/sh\ncase "$*" in *=pyswarm-manager.service) echo etcd did not answer;; esac\n')
    program.chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    config = NodeConfig(node_id="n", cluster_id="c", state_dir=str(tmp_path), service_manager="systemd")
    assert daemons.last_log_lines(config) == "  manager: etcd did not answer"
