"""Measure the downtime of a stop-first update whose image comes from a slow registry.

`python benchmarks/update_downtime.py [ROUNDS]`, as root. The container records when it gets its stop signal and when it
starts; the downtime is the time between the two. Each round first restarts the container in place, as a baseline for
the time that the container itself needs to stop and start. It then updates the service to a new image. The benchmark
fails if the median difference between the update and the restart exceeds 0.5 s.
"""

import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from pyswarm.api.node_commands import Restart
from pyswarm.remote import node_client
from tests.e2e.cluster import Cluster, until
from tests.slow_registry import SlowRegistry, slow_registry

PULL_SECONDS = 5.0
ALLOWANCE = 0.5
STACK = """
services:
  app:
    image: {image}
    command:
      - sh
      - -c
      - trap 'cat /proc/uptime >>/times/log; exit' TERM; cat /proc/uptime >>/times/log; sleep 9999 & wait
    volumes: ["{times}:/times"]
    deploy: {{update_config: {{monitor: 100ms}}}}
    {extra}
networks:
  fixed: {{ipam: {{config: [{{subnet: 10.213.7.0/24}}]}}}}
"""
CASES = {
    "fits next to the old task": "",
    "needs its host port": "ports: [{{target: 80, published: {port}, mode: host}}]",
    "needs its fixed address": "networks: {{fixed: {{ipv4_address: 10.213.7.50}}}}",
}


def downtime(log: Path, action: Callable[[], object]) -> float:
    """Return the seconds from the stop signal to the next start that `action` causes."""
    before = len(log.read_text().splitlines())
    action()
    until(lambda: len(log.read_text().splitlines()) >= before + 2, "the container has started again")
    stopped, started = (float(line.split()[0]) for line in log.read_text().splitlines()[before : before + 2])
    return started - stopped


def measure(cluster: Cluster, registry: SlowRegistry, extra: str, rounds: int) -> list[tuple[float, float]]:
    """Return the downtime of a restart and of an update, for each round."""
    with tempfile.TemporaryDirectory() as times:
        file, log = Path(times, "compose.yml"), Path(times, "log")

        def deploy() -> None:
            file.write_text(STACK.format(image=registry.new_image(), times=times, extra=extra))
            cluster.cli("stack", "deploy", "-c", str(file), "slow")

        def restart() -> None:
            (task,) = cluster.running("slow_app")
            cluster.ask(lambda client: node_client.ask(client, Restart(task=task.id)))

        deploy()
        until(lambda: log.exists() and log.read_text(), "the container has started")
        results = [(downtime(log, restart), downtime(log, deploy)) for _ in range(rounds)]
        cluster.cli("stack", "rm", "slow")
        return results


def main(rounds: int = 5) -> int:
    cluster, worst = Cluster(Path(tempfile.mkdtemp(prefix="downtime-"))), 0.0
    cluster.init()
    try:
        print(f"Each pull takes at least {PULL_SECONDS:g} s. Medians of {rounds} rounds:")
        print(f"{'The new task':28}{'restart':>10}{'update':>10}{'difference':>12}")
        with slow_registry(lambda: time.sleep(PULL_SECONDS)) as registry:
            for name, extra in CASES.items():
                results = measure(cluster, registry, extra.format(port=cluster.config.ports.join + 7), rounds)
                restart, update = (statistics.median(column) for column in zip(*results, strict=True))
                difference = statistics.median(update - restart for restart, update in results)
                print(f"{name:28}{restart:8.2f} s{update:8.2f} s{difference:10.2f} s", flush=True)
                worst = max(worst, difference)
    finally:
        cluster.leave()
    return int(worst > ALLOWANCE)


if __name__ == "__main__":
    sys.exit(main(*map(int, sys.argv[1:])))
