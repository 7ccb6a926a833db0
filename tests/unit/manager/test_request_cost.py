"""The leader's work grows no faster than an operator's request, and the size of a request has limits."""

import cProfile
from dataclasses import replace

import pytest

from manager.auth import counts
from manager.core import controller
from manager.services.modes import replicated
from pyswarm import api
from pyswarm.api import methods
from pyswarm.errors import Invalid
from pyswarm.transport.rpc import Peer
from tests.large_requests import OPERATOR, STACKS, changed, domains, life_of, operating


@pytest.fixture(autouse=True)
def no_pauses(monkeypatch):
    monkeypatch.setattr(controller, "MAX_PAUSE", 0)
    monkeypatch.setattr(controller, "UNSETTLED_PAUSE", 0)


async def function_calls(kind: str, size: int) -> int:
    calls = dict(life_of(STACKS[kind.removeprefix("renamed-")][1](size)))
    if kind == "renamed-paths":
        calls["redeploy"] = life_of(domains(size, host="example.test", path="/p{}/v2"))["redeploy"]
    async with operating() as operator:
        with cProfile.Profile(builtins=False) as profile:
            for step in ("deploy", "redeploy", "remove"):
                await operator.send(*calls[step])
    return sum(entry.callcount for entry in profile.getstats())


@pytest.mark.parametrize(
    "kind", ["domains", "wildcards", "paths", "renamed-paths", "volumes", "anonymous-volumes", "secrets"]
)
async def test_the_second_half_of_a_request_costs_as_much_as_the_first(kind):
    step = 120 if kind == "secrets" else 40
    await function_calls(kind, 2)  # fills the caches
    least, half, whole = [await function_calls(kind, 2 + size) for size in (0, step, 2 * step)]
    assert whole - half < 1.25 * (half - least)


async def test_any_number_of_placement_preferences_is_scheduled():
    async with operating() as operator:
        await operator.send(*life_of(STACKS["preferences"][1](1500))["deploy"])
        assert await operator.leader.controller.read(lambda view: next(view.tasks()).node_id)


async def test_many_new_tasks_are_spread_over_rounds(monkeypatch):
    monkeypatch.setattr(controller, "MAX_PLANNED", 50)
    monkeypatch.setattr(replicated, "MAX_NEW_TASKS", 50)
    async with operating() as operator:
        loop, created = operator.leader.controller, []
        loop.observe(lambda revision, changes: created.append(sum(c.before is None for c in changes)))
        await operator.control.unary(methods.DEPLOY, STACKS["services-with-replicas"][1](3), OPERATOR)
        await loop.until(lambda view: sum(bool(task.node_id) for task in view.tasks()) == 300)
    assert max(created) <= 100


@pytest.mark.parametrize(
    "kind", ["services", "domains", "networks", "volumes", "secrets", "ports", "replicas"]
)
async def test_a_stack_over_a_limit_can_be_redeployed_but_not_grown(kind, monkeypatch):
    monkeypatch.setitem(counts.LIMITS, kind, 2)
    stack_of = STACKS[kind][1]
    async with operating() as operator:
        await operator.control.unary(methods.DEPLOY, stack_of(3), Peer("admin"))
        await operator.control.unary(methods.DEPLOY, changed(stack_of(3)), OPERATOR)
        with pytest.raises(Invalid, match=f"stack big would have more than 2 {kind}"):
            await operator.control.unary(methods.DEPLOY, replace(stack_of(4), dry_run=True), OPERATOR)


async def test_small_requests_add_up_to_the_stacks_limit(monkeypatch):
    monkeypatch.setitem(counts.LIMITS, "domains", 3)
    first, second = (api.CreateRequest(spec=api.SpecBox(service=spec)) for spec in domains(4, 2).services)
    async with operating() as operator:
        await operator.control.unary(methods.CREATE, first, OPERATOR)
        with pytest.raises(Invalid, match="more than 3 domains"):
            await operator.control.unary(methods.CREATE, second, OPERATOR)


async def test_filters_are_limited():
    request = api.ListRequest(kind="task", filters=(api.Filter(key="label", value="a"),) * 251)
    async with operating() as operator:
        with pytest.raises(Invalid, match="more than 250 filters"):
            await operator.control.unary(methods.LIST, request, OPERATOR)
