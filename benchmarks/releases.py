"""Measure the cost of stack histories on a real node, and how much time a stack rollback adds to its tasks' update.

    python -m benchmarks.releases [--stacks 100] [--revisions 10]      (as root)

Each stack has five services, a secret and a 4 KiB config. Each revision changes two of the services, the secret and the
config. The services have no replicas, so that the managers are measured and not the containers. Only the rollback is
measured on a stack that has tasks.
"""

import argparse
import json
import os
import random
import resource
import sys
import tempfile
import time
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from benchmarks.command import cost
from compose.deployment import request_of, specs_of
from compose.load import load_project
from compose.sources import Recorder
from pyswarm.api import Release
from pyswarm.client import Client
from pyswarm.remote import releases
from tests.e2e.cluster import Cluster, busybox_context

MIB = 1 << 20
SERVICES = ("web", "worker", "db", "cache", "proxy")


def write(directory: Path, revision: int, replicas: int) -> None:
    """Write a revision's files. Their values are random, so that they do not compress better than real ones."""
    fixed, fresh = random.Random(0), random.Random(revision)
    services = {
        name: {
            "image": "busybox",
            "command": ["sleep", str(1000 + revision * (name in SERVICES[:2]))],
            "stop_signal": "SIGKILL",
            "environment": {f"SETTING_{n}": fixed.randbytes(16).hex() for n in range(15)},
            "healthcheck": {"test": "true", "start_period": "1m", "start_interval": "100ms"},
            "deploy": {"replicas": replicas, "update_config": {"monitor": "100ms"}},
            **({"secrets": ["key"], "configs": ["site"], "env_file": "app.env"} if name == "web" else {}),
        }
        for name in SERVICES
    }
    top = {"services": services, "secrets": {"key": {"file": "key"}}, "configs": {"site": {"file": "site"}}}
    (directory / "compose.yml").write_text(json.dumps(top, indent=2))
    (directory / "app.env").write_text("".join(f"V{n}={fixed.randbytes(16).hex()}\n" for n in range(20)))
    (directory / "key").write_text(fresh.randbytes(32).hex())
    (directory / "site").write_text(fresh.randbytes(2048).hex())


async def deploy(
    client: Client, directory: Path, stacks: Sequence[str], revisions: int, replicas: int
) -> None:
    for revision in range(1, revisions + 1):
        write(directory, revision, replicas)
        recorder = Recorder()
        project = load_project([directory / "compose.yml"], environ={}, disk=recorder)
        for stack in stacks:
            specs = specs_of(project, stack)
            release = Release(sources=recorder.sources(project, specs, {}))
            await client.deploy(replace(request_of(specs, resolve_image="changed"), release=release))
            assert (await releases.outcome(client, stack, revision)).state == "succeeded"


def usage(pid: int) -> tuple[float, float]:
    """Return a process's CPU seconds and resident MiB."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK"), int(
        fields[21]
    ) * resource.getpagesize() / MIB


def histories(cluster: Cluster, directory: Path, count: int, revisions: int) -> None:
    stacks, manager = [f"stack{n}" for n in range(count)], cluster.pid("manager")
    before = usage(manager)
    cluster.ask(lambda client: deploy(client, directory, stacks, revisions, 0))
    after = usage(manager)
    (database,) = cluster.state.glob("etcd/**/snap/db")
    print(
        f"etcd's database, {count} stacks with {revisions} revisions: {database.stat().st_size / MIB:.1f} MiB"
    )
    print(f"manager's memory: {before[1]:.0f} MiB before, {after[1]:.0f} MiB after")
    print(f"manager's CPU per deploy: {(after[0] - before[0]) / count / revisions * 1000:.0f} ms")
    pyswarm = [sys.executable, "-m", "cli.main", "--run-dir", str(cluster.run)]
    commands = {"python -c pass": [sys.executable, "-c", "pass"]}
    commands |= {line: [*pyswarm, *line.split()] for line in ("stack ls -q", "stack history stack0")}
    for name, command in commands.items():
        served = usage(manager)[0]
        found = cost(command, 10, directory)
        served = (usage(manager)[0] - served) * 100
        print(f"{name}: {found.wall:.0f} ms; CPU {found.cpu:.0f} ms, and {served:.0f} ms in the manager")


def rollback(cluster: Cluster, directory: Path) -> None:
    cluster.ask(lambda client: deploy(client, directory, ["live"], 4, 1))
    began = time.time()
    cluster.cli("stack", "rollback", "live", "1")
    whole = time.time() - began
    updates = [cluster.service(f"live_{name}").update_status for name in SERVICES[:2]]
    tasks = max(each.completed_at for each in updates) - min(each.started_at for each in updates)
    print(
        f"rollback over three revisions: {whole:.2f} s, of which {whole - tasks:.2f} s beyond the tasks' update"
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--stacks", type=int, default=100)
    parser.add_argument("--revisions", type=int, default=10)
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        (directory / "node").mkdir()
        cluster = Cluster(directory / "node")
        cluster.init()
        try:
            cluster.build("busybox", busybox_context(directory))
            histories(cluster, directory, arguments.stacks, arguments.revisions)
            rollback(cluster, directory)
            print(f"load average: {os.getloadavg()[0]:.1f}")
        finally:
            cluster.leave()


if __name__ == "__main__":
    main()
