"""Count false alarms among three distant managers while images spread: `make bench NAME=steadiness`, as root.

Nothing fails in this run, so every count should be 0, and the exit code is 1 otherwise. The managers take turns to
build an image of random bytes, which a global service then needs on the other two.

Leader changes and Raft elections are read from etcd, nodes marked down from the stored events, and ended sessions from
the agents' logs. `--cut` checks these counters with a real fault.
"""

import argparse
import contextlib
import itertools
import os
import sys
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc

from cli.machine.lab import Lab, Machine
from manager.raft.etcd_config import CLIENT_PORT
from manager.store.etcd import PREFIX
from manager.store.etcd_pb import rpc_pb2 as pb
from manager.store.layout import Keys, prefix_end
from pyswarm.client import Client
from pyswarm.errors import PyswarmError
from pyswarm.objects import NodeState
from pyswarm.transport.pki import ETCD_NAME
from tests.e2e.cluster import busybox_context, until
from tests.e2e.lab_cluster import LabCluster
from tests.shaper import Shape, read_counters, read_worst_lateness, shape_link

COMPOSE = """\
services:
  web:
    image: {image}
    stop_signal: SIGKILL
    deploy: {{mode: global, update_config: {{parallelism: 0, monitor: 200ms}}}}
"""


class Elections:
    """Samples etcd's Raft term and the oldest election key, which is new for each leadership."""

    def __init__(self, channel: grpc.Channel) -> None:
        self._range = channel.unary_unary(
            "/etcdserverpb.KV/Range", pb.RangeRequest.SerializeToString, pb.RangeResponse.FromString
        )
        self.terms, self.leaders = set[int](), set[bytes]()

    def sample(self) -> None:
        prefix = Keys(PREFIX).election
        request = pb.RangeRequest(key=prefix, range_end=prefix_end(prefix), serializable=True)
        response = self._range(request, timeout=120, wait_for_ready=True)
        self.terms.add(response.header.raft_term)
        if response.kvs:
            self.leaders.add(min(response.kvs, key=lambda entry: entry.create_revision).key)


def connect_etcd(machine: Machine) -> grpc.Channel:
    tls = machine.state / "etcd/tls"
    files = (tls / "ca.pem", machine.run / "manager/etcd.key", tls / "cert.pem")
    credentials = grpc.ssl_channel_credentials(*(file.read_bytes() for file in files))
    options = [("grpc.ssl_target_name_override", ETCD_NAME), ("grpc.enable_http_proxy", 0)]
    return grpc.secure_channel(f"{machine.address}:{CLIENT_PORT}", credentials, options)


@contextlib.contextmanager
def watch_elections(machine: Machine) -> Iterator[Elections]:
    with connect_etcd(machine) as channel, ThreadPoolExecutor() as pool:
        elections, done = Elections(channel), threading.Event()
        elections.sample()
        assert elections.leaders, "etcd has no election key"

        def keep_sampling() -> None:
            while not done.wait(0.5):
                elections.sample()

        sampling = pool.submit(keep_sampling)
        try:
            yield elections
        finally:
            done.set()
        sampling.result()
        elections.sample()


def count_logged(lab: Lab, daemon: str, text: bytes) -> int:
    logs = (log for machine in lab.machines for log in (machine.state / "log").glob(f"{daemon}.log*"))
    return sum(log.read_bytes().count(text) for log in logs)


def count_sessions(lab: Lab) -> int:
    count = count_logged(lab, "agent", b"registered with manager")
    assert count >= len(lab.machines), "the agents do not log their sessions"
    return count


async def count_downs(client: Client, since: float) -> int:
    count, states = 0, dict[str, NodeState]()
    async for event in client.events([("type", "node")], after=1, since=since, marked=True):
        if event.action == "replayed":
            break
        if event.time >= since and (node := event.object.node):
            count += node.status.state == NodeState.DOWN != states.get(node.id)
            states[node.id] = node.status.state
    return count


def spread_image(cluster: LabCluster, context: Path, number: int, megabytes: float) -> None:
    """Build a new image on the next manager, and wait until it runs on all three."""
    builder, image = cluster.lab.machines[number % 3], f"load:{number}"
    (context / "data").write_bytes(os.urandom(int(megabytes * 1e6)))
    (context / "compose.yml").write_text(COMPOSE.format(image=image))
    builder.pyswarm("build", "--node", builder.name, "-t", image, str(context), timeout=900)
    builder.pyswarm("stack", "deploy", "-c", str(context / "compose.yml"), "load", timeout=900)
    until(
        lambda: sum(image in task.spec.container.image for task in cluster.running("load_web")) == 3,
        f"{image} runs on all nodes",
    )


def spread_images(cluster: LabCluster, context: Path, megabytes: float, minutes: float) -> Counter[str]:
    start, outcomes = time.monotonic(), Counter[str]()
    for number in itertools.count(1):
        try:
            spread_image(cluster, context, number, megabytes)
            outcomes["spread"] += 1
        except (PyswarmError, AssertionError) as error:
            outcomes["failed"] += 1
            print(error)
        seconds = time.monotonic() - start
        print(f"{seconds:5.0f} s: image {number}, load average {os.getloadavg()[0]:.1f}", flush=True)
        if seconds > 60 * minutes:
            break
    return outcomes


def measure(cluster: LabCluster, options: argparse.Namespace) -> bool:
    """Print the run's counts, and return whether the cluster was steady."""
    lab, context = cluster.lab, busybox_context(cluster.directory)
    with (context / "Dockerfile").open("a") as file:
        file.write("COPY data /\n")
    # A packet crosses the links of two machines. Shaping comes first, so that every connection uses cubic.
    shape = Shape(
        delay=options.round_trip / 4,
        loss=options.loss / 2,
        up=options.rate,
        down=options.rate,
        queue=options.queue,
    )
    for machine in lab.machines:
        shape_link(lab, machine, shape)
    cluster.init()
    lab.join_all()
    spread_image(cluster, context, 0, 0)
    start, sessions = time.time(), count_sessions(lab)
    logged_downs = count_logged(lab, "manager", b" is down: ")
    with watch_elections(lab.machines[-1]) as elections:
        if options.cut:
            shape_link(lab, cluster.first, Shape(loss=100))
            time.sleep(options.cut)
            shape_link(lab, cluster.first, shape)
        outcomes = spread_images(cluster, context, options.size, options.minutes)
    alarms = {
        "leader changes": len(elections.leaders) - 1,
        "Raft elections": max(elections.terms) - min(elections.terms),
        "nodes marked down": cluster.ask(lambda client: count_downs(client, start)),
        # A deposed leader may not have stored its last events.
        "... in the managers' logs": count_logged(lab, "manager", b" is down: ") - logged_downs,
        "ended sessions": count_sessions(lab) - sessions,
        "failed builds or deploys": outcomes["failed"],
    }
    links = [read_counters(machine) for machine in lab.machines]
    conditions = {
        "seconds": time.time() - start,
        "images spread": outcomes["spread"],
        "MB received": sum(link["down"].bytes for link in links) / 1e6,
        "packets lost": sum(link["up"].lost + link["down"].lost for link in links),
        "the shaper's worst lateness, ms": read_worst_lateness(lab),
    }
    for title, value in (alarms | conditions).items():
        print(f"{title:36}{value:8.0f}")
    return not any(alarms.values())


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    for flag, default, text in (
        ("--round-trip", 40, "milliseconds between two managers"),
        ("--loss", 1, "percent in each direction"),
        ("--rate", 100, "Mbit/s of each manager"),
        ("--queue", 100, "milliseconds"),
        ("--minutes", 15, "the last image starts before this time"),
        ("--size", 50, "MB of each image"),
        ("--cut", 0, "seconds for which the first manager is cut off at the start"),
    ):
        parser.add_argument(flag, type=float, default=default, help=f"{text} (default: {default})")
    options = parser.parse_args()
    print(", ".join(f"{name} {value:g}" for name, value in vars(options).items()), flush=True)
    cluster, steady = LabCluster("s", 3, 0), False
    try:
        steady = measure(cluster, options)
    finally:
        if not steady:
            print("logs:", cluster.keep_logs(Path(tempfile.mkdtemp(prefix="steadiness-"))))
        cluster.leave()
    sys.exit(not steady)


if __name__ == "__main__":
    main()
