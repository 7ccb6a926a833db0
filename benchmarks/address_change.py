"""Time the return of overlay traffic after a node's public address changes.

`python benchmarks/address_change.py [--runs N]`, as root. The lab has a public manager, a node behind 1:1 NAT and two
nodes behind home routers. Each time ends when the node's task and the tasks of all other nodes reach each other again.
"""

import argparse
import ipaddress
import random
import statistics
import sys
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from tests.e2e.cluster import until
from tests.e2e.echo_stack import EchoStack, echo_cluster
from tests.e2e.internet import Uplink


def _measure(stack: EchoStack, name: str, address: str) -> float:
    stack.wait_for_paths("w2", "w3")
    time.sleep(random.uniform(0, 5))  # so that changes fall at any moment between two probes
    seconds = stack.time_address_change(name, address)
    until(lambda: stack.swarm.nodes()[name].addresses.observed == address, f"{name} has reconnected")
    return seconds


def main() -> None:
    options = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    options.add_argument("--runs", type=int, default=5)
    args = options.parse_args()
    addresses = map(str, ipaddress.ip_network("198.51.100.0/24").hosts())
    with echo_cluster(Uplink.PUBLIC, Uplink.CLOUD, Uplink.HOME, Uplink.HOME) as stack:
        for title, name in (("behind a home router", "w2"), ("behind 1:1 NAT", "w1")):
            times = [_measure(stack, name, next(addresses)) for _ in range(args.runs)]
            print(f"{title}: median {statistics.median(times):.1f} s, longest {max(times):.1f} s", flush=True)


if __name__ == "__main__":
    main()
