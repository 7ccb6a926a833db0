"""A real Docker Swarm on a lab's machines, as a baseline. It runs the Docker that the tests download and cache."""

import contextlib
import tempfile
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

import docker

from cli.machine.lab import Lab, Machine
from tests import lane
from tests.dockerd import dockerd
from tests.e2e.cluster import until


@dataclass(frozen=True, slots=True)
class Swarm:
    directory: Path
    lab: Lab
    machines: Sequence[Machine]
    hosts: Sequence[str]
    """The address of each machine's dockerd."""
    engines: Sequence[docker.APIClient]


@contextlib.contextmanager
def docker_swarm(
    managers: int, workers: int, flags: Callable[[Lab], Sequence[str]] = lambda _: (), *, spare: int = 0
) -> Iterator[Swarm]:
    """Start the Swarm, and wait until all its nodes are ready. `flags` returns further flags for dockerd. The lab
    gets `spare` more machines, without Docker."""
    with contextlib.ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="pspeer-", dir="/var/tmp")))
        name, subnet = lane.lab("p")
        lab = Lab.up(
            name=name,
            directory=directory / "lab",
            managers=managers,
            workers=workers + spare,
            subnet=subnet,
            join=False,
        )
        stack.callback(lab.down)
        machines = lab.machines[: managers + workers]
        hosts = [
            stack.enter_context(
                dockerd(
                    directory / each.name, each.argv(["env"]), (f"--cgroup-parent={each.cgroup}", *flags(lab))
                )
            )
            for each in machines
        ]
        for machine in lab.machines:  # a manager without a quorum is slow to shut down
            stack.callback(machine.end_processes)
        engines = [stack.enter_context(docker.APIClient(base_url=host)) for host in hosts]
        _join(machines, engines)
        yield Swarm(directory, lab, machines, hosts, engines)


def _join(machines: Sequence[Machine], engines: Sequence[docker.APIClient]) -> None:
    leader = engines[0]
    leader.init_swarm(advertise_addr=machines[0].address)
    tokens = leader.inspect_swarm()["JoinTokens"]
    for machine, engine in zip(machines[1:], engines[1:], strict=True):
        token = tokens[machine.role.capitalize()]
        engine.join_swarm([f"{machines[0].address}:2377"], token, advertise_addr=machine.address)
    until(
        lambda: [node["Status"]["State"] for node in leader.nodes()] == ["ready"] * len(machines),
        "all nodes are ready",
    )
