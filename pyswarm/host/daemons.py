"""Starts and stops the node's daemons: as systemd units if systemd is init, otherwise under pyswarm's supervisor."""

import contextlib
import grp
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from pyswarm.errors import Fatal, PermissionDenied, PyswarmError, Unavailable
from pyswarm.host import durable, manager_findings, nodeconfig, startup, supervisor
from pyswarm.host.deadline import IdleDeadline
from pyswarm.host.nodeconfig import SOCKET_GROUP, NodeConfig, record_registration_problem
from pyswarm.host.unit_files import UNIT_DIR, quote_argument, quote_path, systemd_runs

START_TIMEOUT = 60.0
"""Seconds to wait for the daemons to become ready. Only idle time counts: the timer does not run while they use the CPU
or wait for the disk.
"""
STOP_TIMEOUT = 60.0
POLL_PERIOD = 0.02
UNITS = ("pyswarm-manager.service", "pyswarm-agent.service")
NEEDRESTART = Path("/etc/needrestart/conf.d/pyswarm.conf")
_NEEDRESTART_EXEMPTION = b"""\
# Added by pyswarm. With autolock, a restarted manager waits for `pyswarm unlock`, so the cluster could lose its quorum.
$nrconf{override_rc}{qr(^pyswarm-)} = 0;
"""


def choose_service_manager() -> str:
    """Return what runs a new node's daemons. systemd would start those of a lab's machine outside its namespaces."""
    return "systemd" if systemd_runs() and "PYSWARM_LAB_MACHINE" not in os.environ else "supervisor"


def is_shutting_down() -> bool:
    """Return whether systemd reports that the whole machine is shutting down."""
    if not systemd_runs():
        return False
    result = subprocess.run(["systemctl", "is-system-running"], capture_output=True, text=True, check=False)
    return result.stdout.strip() == "stopping"


def start(config: NodeConfig) -> None:
    """Start the daemons, unless they are running."""
    _ensure_group()
    (config.state / "log").mkdir(mode=0o700, exist_ok=True)
    if not supervisor.holder(config.run / "agent.lock"):
        record_registration_problem(config, None)  # clear the registration error of a previous agent
    if not supervisor.holder(config.run / "manager.lock"):
        manager_findings.clear(config.run, "etcd-data")
    if config.service_manager != "systemd":
        supervisor.ensure(config.state, config.run)
        return
    names = units(config)
    for name, text in names.items():
        durable.write(UNIT_DIR / name, text.encode(), 0o644)
    if NEEDRESTART.parent.is_dir():
        durable.write(NEEDRESTART, _NEEDRESTART_EXEMPTION, 0o644)
    systemctl("daemon-reload")
    systemctl("enable", "--now", *names)
    durable.sync_all(UNIT_DIR.glob("*.wants"))


def _ensure_group() -> None:
    """Create the group whose members may use the local socket, if it is missing and the machine allows it."""
    try:
        grp.getgrnam(SOCKET_GROUP)
    except KeyError:
        with contextlib.suppress(OSError):
            subprocess.run(["groupadd", "--system", SOCKET_GROUP], capture_output=True, check=False)


def units(config: NodeConfig) -> Mapping[str, str]:
    """Return this node's systemd units: name -> text."""
    return {f"pyswarm-{name}.service": _unit(config, name) for name in supervisor.daemons_of(config.role)}


def _unit(config: NodeConfig, name: str) -> str:
    python, state = quote_argument(sys.executable), quote_argument(config.state_dir)
    after_stop = f"ExecStopPost=-{python} -m node_agent.after_stop {state}\n" if name == "agent" else ""
    return f"""[Unit]
Description=pyswarm {name}
After=network-online.target{" remote-fs.target pyswarm-manager.service" if name == "agent" else ""}
Wants=network-online.target
RequiresMountsFor={quote_path(config.state_dir)}
StartLimitIntervalSec=0

[Service]
ExecStartPre={python} -m pyswarm.host.tmpfs {quote_argument(config.run_dir)}
ExecStart={python} -m {supervisor.MODULES[name]} {state}
{after_stop}Restart=always
RestartSec=100ms
TimeoutStartSec=infinity
# Containers, their monitors and etcd's data outlive a restart of the daemon.
KillMode={"process" if name == "agent" else "mixed"}
# At shutdown, the agent asks for more time while it stops the containers.
NotifyAccess=exec
Delegate=yes
LimitNOFILE=infinity
TasksMax=infinity
OOMScoreAdjust=-500

[Install]
WantedBy=multi-user.target
"""


def systemctl(*arguments: str) -> str:
    """Run systemctl and return its output. Raises Fatal with its error if it fails."""
    result = subprocess.run(["systemctl", *arguments], capture_output=True, text=True, check=False)
    if result.returncode:
        raise Fatal(f"systemctl {' '.join(arguments)} failed: {result.stderr.strip()}")
    return result.stdout


def unit_property(unit: str, name: str) -> str:
    return systemctl("show", "--value", "--property", name, unit).strip()


def _remove_units(names: Sequence[str]) -> None:
    if names:
        systemctl("disable", "--now", *names)
    for name in names:
        (UNIT_DIR / name).unlink(missing_ok=True)
    systemctl("daemon-reload")


def stop(config: NodeConfig) -> None:
    """Stop the daemons and wait until they have exited. Containers keep running."""
    if config.service_manager == "systemd":
        if config.role != "manager" and (UNIT_DIR / UNITS[0]).exists():
            # Just after a demotion, the agent waits for the manager to stop, but systemd would stop the agent first.
            with contextlib.suppress(Fatal):  # the agent may have removed the unit meanwhile
                _remove_units(UNITS[:1])
        _remove_units([name for name in units(config) if (UNIT_DIR / name).exists()])
        NEEDRESTART.unlink(missing_ok=True)
        return
    deadline = IdleDeadline(STOP_TIMEOUT, lambda: startup.daemons_busy(config.state))
    locks = {name: config.run / f"{name}.lock" for name in ("supervisor", "agent", "manager")}
    # The supervisor, manager and agent restart each other, so repeat until none of them holds its lock.
    while any(map(supervisor.holder, locks.values())):
        for name, lock in locks.items():
            if not (pid := supervisor.holder(lock)):
                continue
            supervisor.send_signal(pid, signal.SIGTERM)
            if not wait_for(lambda pid=pid: deadline.expired() or not Path(f"/proc/{pid}").exists(), 25.0):
                supervisor.send_signal(pid, signal.SIGKILL)
            if deadline.expired() and supervisor.holder(lock):
                raise Unavailable(
                    f"the {name} (process {pid}) did not stop in time: see its log: {log_location(config, name)}"
                )


def follow_role(config: NodeConfig, *, only_if_needed: bool = False) -> None:
    """Start or stop this node's manager daemon to match `config.role`. The caller must have saved `config` to disk.

    If the role is now worker, the data of the stopped manager daemon is deleted as well. The cluster's other managers
    have their own copies of it."""
    alive = bool(supervisor.holder(config.run / "manager.lock"))
    left = alive or (config.state / "etcd").exists() or (config.state / "manager").exists()
    if only_if_needed and (alive if config.role == "manager" else not left):
        return
    if config.service_manager != "systemd":
        if pid := supervisor.holder(config.run / "supervisor.lock"):
            supervisor.send_signal(pid, signal.SIGHUP)
    elif config.role == "manager":
        start(config)
    else:
        _remove_units(UNITS[:1])
    if config.role == "manager":
        return
    if not wait_for(lambda: not supervisor.holder(config.run / "manager.lock"), STOP_TIMEOUT):
        raise Unavailable(f"the manager did not stop in time: see its log: {log_location(config, 'manager')}")
    for path in (config.state / "etcd", config.state / "manager", config.run / "manager", config.socket):
        delete(path)


def wait_for(condition: Callable[[], object], seconds: float) -> bool:
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        if condition():
            return True
        time.sleep(POLL_PERIOD)
    return bool(condition())


def watch_startup(config: NodeConfig, seconds: float) -> startup.StartupWatch:
    """Return a `StartupWatch` that monitors this node's daemons while they start. It gives up after `seconds`
    without progress; time in which the daemons use or wait for the CPU or the disk counts as progress."""
    return startup.StartupWatch(
        config.state, config.run, seconds, systemd=config.service_manager == "systemd"
    )


def wait_until(config: NodeConfig, condition: Callable[[], object], seconds: float) -> str:
    """Wait until `condition()` is true while the node's daemons start. Returns "" on success, or the reason for giving
    up.

    It gives up if a daemon keeps crashing, or if the daemons make no progress for `seconds`.
    """
    watch = watch_startup(config, seconds)
    started_at = time.monotonic()
    while not condition():
        if failure := watch.failure():
            return failure
        time.sleep(poll_pause(time.monotonic() - started_at))
    return ""


def poll_pause(waited: float) -> float:
    """Return the seconds to sleep before polling the daemons again. The pause grows with the time already `waited`, to
    leave a slow machine's CPU to the daemons."""
    return min(max(POLL_PERIOD, waited / 30), 1.0)


def log_location(config: NodeConfig, name: str) -> str:
    """Return where a user finds a daemon's log: a command under systemd, otherwise a file."""
    if config.service_manager == "systemd":
        return f"`journalctl -u pyswarm-{name}`"
    return str(config.state / "log" / f"{name}.log")


def last_log_lines(config: NodeConfig) -> str:
    """Return the last lines of the daemons' logs, for an error message."""
    return startup.recent_logs(config.state, systemd=config.service_manager == "systemd")


def delete(path: Path) -> None:
    if path.is_dir() and not path.is_symlink():
        shutil.rmtree(path, ignore_errors=True)
    else:
        path.unlink(missing_ok=True)


def bring_back(state: Path) -> bool:
    """Start this node's daemons after a reboot on a machine without systemd, and wait for them.

    Return True if they had to be started, even if they did not become ready. Return False if there was nothing to do,
    or the user is not root.
    """
    try:
        config = nodeconfig.load(state)
    except PyswarmError:
        return False
    locks = ("supervisor", "manager", "agent")
    if (
        os.geteuid() != 0
        or config.service_manager == "systemd"
        or any(supervisor.holder(config.run / f"{name}.lock") for name in locks)
    ):
        return False
    start(config)
    with contextlib.suppress(Unavailable, PermissionDenied):
        wait_up(config)
    return True


def wait_up(config: NodeConfig) -> None:
    """Wait until the daemons are serving. Raises Unavailable if they are not, and PermissionDenied if the cluster
    rejects the node for good."""
    manages = config.role == "manager"
    sign = config.socket if manages else config.session_file

    def settled() -> bool:
        manager_findings.refuse_damaged(config.run)
        found = nodeconfig.registration_problem(config)
        return sign.exists() or found.lasting or (bool(found.text) and not manages)

    failure = wait_until(config, settled, START_TIMEOUT)
    if sign.exists():
        return
    if (found := nodeconfig.registration_problem(config)).lasting:
        raise PermissionDenied(found.text)
    if found.text:
        raise Unavailable(f"this node is running, but no manager accepts it: {found.text}")
    if failure:
        raise Unavailable(
            f"the daemons did not start ({failure}). Their last log lines:\n{last_log_lines(config)}"
        )
