"""Failures of the servers, their disks and their network."""

from collections.abc import Iterator
from contextlib import contextmanager

from tests import inbox
from tests.e2e.cluster import until
from tests.failures import stage
from tests.failures.promises import MINUTE, Delay, Effect, Promise, named
from tests.routines import mailbox
from tests.routines.lab import DEADLINE, Lab
from tests.routines.shells import Team

NO_LEADER = Delay(
    "docs/guides/notifications.md",
    "Nothing is sent while the cluster has no leader",
    seconds=MINUTE,
    starts_at_repair=True,
)
_OVERLAY_RULE = (
    "table ip provider { chain in { type filter hook input priority -10; udp dport 4790 drop; }; }"
)


@contextmanager
def fill_disk(team: Team) -> Iterator[Promise]:
    machine, file = team.lab.machine(stage.data_server(team.lab)), f"{stage.UPLOADS}/dump"
    machine.run("dd", "if=/dev/zero", f"of={file}", "bs=1M", "conv=fsync", ok=False)
    # The file system frees its last few blocks only after the large write has failed.
    machine.run("sh", "-c", f"sync -f {file}; dd if=/dev/zero of={file}.rest bs=1k conv=fsync", ok=False)
    yield named(Effect.NO_WRITES, stage.UPLOADS, r"\bfull\b")
    machine.run("rm", "-f", file, f"{file}.rest")


@contextmanager
def use_up_inodes(team: Team) -> Iterator[Promise]:
    machine, directory = team.lab.machine(stage.data_server(team.lab)), f"{stage.UPLOADS}/cache"
    machine.run("sh", "-c", f"mkdir {directory} && cd {directory} && seq 20000 | xargs touch", ok=False)
    yield named(Effect.NO_WRITES, stage.UPLOADS, "inodes")
    machine.run("rm", "-r", directory)


@contextmanager
def block_overlay_port(team: Team) -> Iterator[Promise]:
    server = stage.data_server(team.lab)
    team.lab.machine(server).run("nft", _OVERLAY_RULE)
    yield named(Effect.DISTURBED, server, "4790|no path")
    team.lab.machine(server).run("nft", "delete table ip provider")


@contextmanager
def kill_worker(team: Team) -> Iterator[Promise]:
    """The last server has the data. If all servers are managers, any that does not lead stands in for a worker."""
    leader = _find_leader(team.lab)
    server = next(server for server in reversed(team.lab.servers) if server != leader)
    with _without_power(team.lab, server):
        yield _node_is_down(server)


@contextmanager
def kill_leader(team: Team) -> Iterator[Promise]:
    lab, leader = team.lab, _find_leader(team.lab)
    if len(lab.managers) >= 3:
        with _without_power(lab, leader):
            yield _node_is_down(leader)
    else:
        with _heartbeat_that_pauses(team, leader):
            yield Promise(
                Effect.DISTURBED,
                status=("status fails", leader),
                channel=(f"The manager on {leader} is back",),
                delay=NO_LEADER,
            )


@contextmanager
def _heartbeat_that_pauses(team: Team, leader: str) -> Iterator[None]:
    """Cut the only manager's power between two heartbeats."""
    with inbox.webhook(mailbox.ADDRESS) as monitor:
        team.run(f"pyswarm notification add --heartbeat 10s alive '{monitor.url}'")
        until(lambda: monitor.messages, "the monitor gets a heartbeat", MINUTE)
        with _without_power(team.lab, leader):
            monitor.messages.clear()
            yield
            assert monitor.messages == []
        until(lambda: monitor.messages, "the monitor gets a heartbeat again", MINUTE)
        team.run("pyswarm notification rm alive")


@contextmanager
def _without_power(lab: Lab, server: str) -> Iterator[None]:
    lab.cut_power(server)
    yield
    lab.power_on(server)
    lab.wait_until_ready(server)


def _node_is_down(server: str) -> Promise:
    return Promise(Effect.DISTURBED, status=(f"{server}: .*down",), channel=(f"Node {server} is down",))


def _find_leader(lab: Lab) -> str:
    def leaders() -> list[str]:
        managers = (node for node in lab.state().nodes if node.manager_status)
        return [node.description.hostname for node in managers if node.manager_status.leader]

    return until(leaders, "the cluster has a leader", DEADLINE)[0]
