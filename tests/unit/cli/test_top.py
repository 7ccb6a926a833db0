"""The live overview of nodes and services, across refreshes."""

from dataclasses import replace

from cli.commands.top import Watch, format_sample
from pyswarm.api import Use
from pyswarm.objects import ContainerStats, Node, Service, Task, TaskState
from tests.unit.docker_engine import world


def test_the_heaviest_users_are_listed_first() -> None:
    objects = world(1_000_000.0)
    nodes = [each for each in objects if isinstance(each, Node)]
    services = [each for each in objects if isinstance(each, Service)]
    tasks = [each for each in objects if isinstance(each, Task)]
    busy = next(
        each for each in tasks if each.status.state == TaskState.RUNNING and each.service_name == "web"
    )
    first = ContainerStats(task_id=busy.id, timestamp=busy.status.started_at + 10, memory=1 << 20)
    watch = Watch()
    watch.sample(nodes, services, tasks, [first])
    later = replace(first, timestamp=first.timestamp + 2, cpu_nanos=3_000_000_000, network_rx=8000)
    sample = watch.sample(nodes, services, tasks, [later])
    assert (sample["services"][0]["cpu_percent"], sample["services"][0]["received"]) == (150, 4000)
    shown = format_sample(sample, 1000)
    head, _, table = shown.partition("\n\n")
    assert nodes[0].description.hostname in head
    first_row = table.splitlines()[1]
    assert first_row.startswith("web ")
    assert " 150.0 " in first_row, "1.5 CPUs"
    assert " 4kB " in first_row, "the rate is per second"
    assert "and" in format_sample(sample, 5).splitlines()[-1], "rows that do not fit are counted"


def test_nodes_show_the_whole_machine() -> None:
    node = next(each for each in world(1_000_000.0) if isinstance(each, Node))
    cores = node.description.resources.nano_cpus / 1e9
    machine = Use(id=node.id, cpu=cores / 2, memory=1 << 30, disk=5 << 30, disk_size=10 << 30)
    shown = format_sample(Watch().sample([node], [], [], [], [machine]), 50)
    assert " 50.0 " in shown and "5GiB / 10GiB" in shown and "(containers)" not in shown
    assert "(containers)" in format_sample(Watch().sample([node], [], [], []), 50)
