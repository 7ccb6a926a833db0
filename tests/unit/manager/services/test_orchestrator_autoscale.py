"""Autoscaling: recommendations, the cooldown window, and usage metrics."""

from collections.abc import Mapping
from dataclasses import replace

import pytest

from manager.core.state import State
from manager.services.autoscale import PERIOD, STALE_AFTER, Autoscaler, Meter, TaskUse
from pyswarm.objects import AutoscaleStatus, ContainerStats, Service, Task, TaskState, TaskStatus
from pyswarm.plumbing.clock import SeededIds
from pyswarm.specs import (
    Autoscale,
    ResourceRequirements,
    Resources,
    ServiceMode,
    ServiceSpec,
    TaskSpec,
)

CORE = 1_000_000_000
NOW = 10_000.0


def service(replicas: int, scale: Autoscale) -> Service:
    resources = ResourceRequirements(reservations=Resources(nano_cpus=CORE, memory=1 << 30))
    spec = ServiceSpec(
        name="s", mode=ServiceMode(replicas=replicas), task=TaskSpec(resources=resources), autoscale=scale
    )
    return Service(id="s", spec=spec)


def decide(service: Service, use: Mapping[str, TaskUse], tasks: int, now: float = NOW) -> Service:
    """Return the service after one pass of the autoscaler."""
    up = TaskStatus(state=TaskState.RUNNING)
    state = State(SeededIds(1))
    state.load([service, *(Task(id=f"t{n}", service_id="s", slot=n + 1, status=up) for n in range(tasks))], 1)
    plan = Autoscaler(use).plan(state.view, [("service", "s")], now)
    assert plan.wake == {("service", "s"): now + PERIOD}
    return plan.puts[0] if plan.puts and isinstance(plan.puts[0], Service) else service


def cores(*values: float) -> dict[str, TaskUse]:
    return {f"t{n}": TaskUse(at=NOW, nano_cpus=value * CORE) for n, value in enumerate(values)}


@pytest.mark.parametrize(
    ("use", "replicas"),
    [
        ((1.0, 1.0), 4),  # twice the target
        ((0.5, 0.5), 2),
        ((0.54, 0.54), 2),  # within 10%
        ((0.6, 0.6), 3),
        ((10.0, 10.0), 6),  # at most 4 more replicas, or twice as many
        ((0.0, 0.0), 1),
    ],
)
def test_cpu(use: tuple[float, float], replicas: int) -> None:
    assert decide(service(2, Autoscale(max=20, cpu=0.5)), cores(*use), 2).replicas == replicas


def test_starting_or_surplus_tasks_do_not_reverse_the_direction() -> None:
    assert decide(service(4, Autoscale(cpu=0.5)), cores(0.7), 1).replicas == 4
    assert decide(service(2, Autoscale(cpu=0.5)), cores(0.4, 0.4, 0.4), 3).replicas == 2


def test_bounds() -> None:
    assert decide(service(2, Autoscale(min=2, max=3, cpu=0.5)), cores(5, 5), 2).replicas == 3
    assert decide(service(2, Autoscale(min=2, max=3, cpu=0.5)), cores(0, 0), 2).replicas == 2
    assert service(9, Autoscale(min=1, max=3, cpu=0.5)).replicas == 3


def test_the_target_that_needs_more_replicas_wins() -> None:
    use = {f"t{n}": TaskUse(at=NOW, nano_cpus=0.5 * CORE, memory=1 << 30) for n in range(2)}
    assert decide(service(2, Autoscale(cpu=0.5, memory=0.5)), use, 2).replicas == 4


def test_a_metric() -> None:
    use = {f"t{n}": TaskUse(at=NOW, metrics={"network_rx": 30.0}) for n in range(2)}
    assert decide(service(2, Autoscale(metric="network_rx", target=10.0)), use, 2).replicas == 6


def test_tasks_without_usage_data_dampen_scaling() -> None:
    assert decide(service(4, Autoscale(cpu=0.5)), cores(1.0, 1.0), 4).replicas == 4
    assert decide(service(4, Autoscale(cpu=0.5)), cores(0.0), 4).replicas == 3


def test_without_recent_usage_data_nothing_changes() -> None:
    assert decide(service(4, Autoscale(cpu=0.5)), {}, 4).autoscale_status is None
    old = {id: replace(use, at=NOW - STALE_AFTER - 1) for id, use in cores(9.0, 9.0).items()}
    assert decide(service(2, Autoscale(cpu=0.5)), old, 2).autoscale_status is None


def test_scaling_down_stops_at_the_highest_recommendation_of_the_window() -> None:
    scaled = decide(service(2, Autoscale(cpu=0.5, cooldown=60.0)), cores(1.0, 1.0), 2)
    assert scaled.replicas == 4
    idle = cores(0.05, 0.05, 0.05, 0.05)
    calm = decide(scaled, idle, 4, NOW + 15)
    assert calm.replicas == 4
    assert decide(calm, idle, 4, NOW + 74).replicas == 4
    assert decide(calm, {k: replace(u, at=NOW + 76) for k, u in idle.items()}, 4, NOW + 76).replicas == 1


def test_equal_recommendations_are_not_written_again() -> None:
    first = decide(service(2, Autoscale(cpu=0.5)), cores(0.5, 0.5), 2)
    assert first.autoscale_status == AutoscaleStatus(at=(NOW,), replicas=(2,), desired=2)
    assert decide(first, cores(0.5, 0.5), 2, NOW + 15) is first


def test_the_meter_averages_between_samples() -> None:
    stats = {"t": ContainerStats(task_id="t", timestamp=100.0, cpu_nanos=5 * CORE, memory=7)}
    meter = Meter(stats)
    assert meter.get("t") is None, "a rate needs two CPU samples"
    stats["t"] = ContainerStats(
        task_id="t", timestamp=115.0, cpu_nanos=20 * CORE, memory=8, pids=3, network_rx=1500, block_write=30
    )
    metrics = {"network_rx": 100.0, "network_tx": 0.0, "block_read": 0.0, "block_write": 2.0, "pids": 3.0}
    use = TaskUse(at=115.0, nano_cpus=CORE, memory=8, metrics=metrics)
    assert meter["t"] == use
    assert meter["t"] == use, "nothing new was reported"
    stats["t"] = ContainerStats(task_id="t", timestamp=130.0, cpu_nanos=0, memory=8)
    assert meter["t"].nano_cpus == 0, "the counter was reset"
    del stats["t"]
    assert meter.get("t") is None
    assert list(meter) == [] and len(meter) == 0


def test_the_meter_forgets_finished_tasks() -> None:
    """Their usage is never queried again."""
    stats = {}
    meter = Meter(stats)
    for number in range(100):
        stats.clear()
        stats[f"t{number}"] = ContainerStats(task_id=f"t{number}", timestamp=100.0)
        meter.get(f"t{number}")
    assert len(meter._before) <= 3  # pyright: ignore[reportPrivateUsage]


@pytest.mark.parametrize(
    ("count", "load", "seconds", "replicas"),
    [(2, 1.0, 0, 2), (2, 1.0, PERIOD, 4), (2, 0.0, PERIOD, 2), (0, 1.0, 3600, 0)],
)
def test_a_count_set_by_hand(count: int, load: float, seconds: float, replicas: int) -> None:
    status = AutoscaleStatus.starting_at(count, NOW - seconds, by_hand=True)
    scaled = replace(service(1, Autoscale(cpu=0.5)), autoscale_status=status)
    assert decide(scaled, cores(load, load), 2).replicas == replicas


def test_an_idle_service_keeps_one_replica() -> None:
    assert decide(service(2, Autoscale(min=0, cpu=0.5)), cores(0, 0), 2).replicas == 1
