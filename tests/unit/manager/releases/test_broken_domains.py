"""A revision fails if a domain that worked stops working, whichever of the stack's services is the cause."""

from dataclasses import replace

import pytest

from manager.auth.rbac import Access
from manager.releases import deploys
from manager.releases.supervisor import RevisionSupervisor
from pyswarm.api import DeployRequest, Release
from pyswarm.rules.stacks.revisions import good_services
from pyswarm.specs import NO_CHECK, Mount, Route, ServiceSpec, with_container
from pyswarm.status.codes import Code
from tests.unit.manager.releases.staged_shop import FACTORY, SHOP
from tests.unit.manager.tasks.serving_stage import ANSWERS, ServingStage

ROUTE = Route(host="shop.test", port=80)


class Site(ServingStage):
    """`front` has the domain, and gives the answers of the image of `api`. The stage is its supervisor's controller."""

    def __init__(self, visitors=0):
        super().__init__()
        self.visitors = visitors
        clock = type("Clock", (), {"now": lambda _: self.now, "monotonic": lambda _: self.now})()
        self._supervisor = RevisionSupervisor(self, FACTORY, clock, self._logs)

    async def read(self, query):
        return query(self.view)

    async def submit(self, change):
        self._change(change)

    async def _logs(self, request, peer):
        for message in ():
            yield message

    def _answers(self, task):
        api = self.view.service_named("api").spec.task.container.image.partition(":")[0]
        return ANSWERS[self.overrides.get("api", api)]

    async def deploy(self, *, atomic=True, route=ROUTE, seconds=30, with_data=("db",), **images):
        specs = []
        for name, image in ({"front": "good:1", "api": "good:1", "db": "good:1"} | images).items():
            mounts = (Mount(source=name, target="/data"),) if name in with_data else ()
            spec = ServiceSpec(name=name, labels=SHOP, domains=(route,) if name == "front" else ())
            specs.append(with_container(spec, image=image, mounts=mounts))
        request = DeployRequest(stack="shop", services=tuple(specs), release=Release(atomic=atomic))
        self._change(lambda tx: deploys.deploy(tx, FACTORY, request, Access()))
        await self.run(seconds)

    async def run(self, seconds):
        for _ in range(seconds):
            self.wait(1)
            await self._supervisor.advance("shop")

    def revision(self, number):
        return self.view.revisions("shop")[number - 1]

    def images(self):
        return {service.spec.name: service.spec.task.container.image for service in self.view.services()}


async def deployed(visitors=0, **options):
    site = Site(visitors)
    await site.deploy(**options)
    assert site.revision(1).state == "succeeded"
    return site


@pytest.mark.parametrize("front", ["good:1", "good:2"])
@pytest.mark.parametrize(
    ("api", "visitors", "seconds"),
    [("errors", 0, 45), ("errors", 20, 45), ("hanging", 0, 95), ("api", 20, 95)],
)
async def test_an_api_that_breaks_its_front_end_is_rolled_back(api, visitors, seconds, front):
    site = await deployed(visitors)
    await site.deploy(api=f"{api}:2", front=front, seconds=seconds)
    assert site.revision(2).state == "failed"
    assert set(site.images().values()) == {"good:1"}


async def test_a_good_release_takes_no_longer_than_its_monitor_period():
    site = await deployed(visitors=20)
    await site.deploy(api="good:2", seconds=6)
    assert site.revision(2).state == "succeeded"


async def test_a_domain_may_fail_briefly():
    site = await deployed(visitors=20)
    site.overrides["api"] = "booting"
    await site.deploy(api="good:2", seconds=40)
    site.overrides.clear()
    await site.run(5)
    assert site.revision(2).state == "succeeded"


async def test_a_service_with_data_keeps_its_new_version():
    site = await deployed()
    await site.deploy(api="errors:2", db="good:2", seconds=90)
    assert site.revision(2).reason.find(Code.DOMAIN_BROKEN).argument("kept") == "db"
    assert site.images() == {"front": "good:1", "api": "good:1", "db": "good:2"}


async def test_an_unavailable_api_with_data_gets_its_progress_deadline():
    site = await deployed(with_data=("api",))
    await site.deploy(api="booting:2", with_data=("api",), seconds=590)
    assert site.revision(2).state == "deploying"
    await site.run(20)
    assert (site.revision(2).state, site.images()["api"]) == ("failed", "booting:2")


@pytest.mark.parametrize("first_wait", [8, 30], ids=["overtaken", "failed"])
@pytest.mark.parametrize("api", ["errors:2", "errors:3"])
async def test_another_attempt_fails_too(api, first_wait):
    site = await deployed()
    await site.deploy(api="errors:2", atomic=False, seconds=first_wait)
    await site.deploy(api=api, atomic=False)
    revisions = site.view.revisions("shop")
    assert revisions[-1].state == "failed"
    assert not any("api" in good_services(revision) for revision in revisions[1:])


async def test_a_domain_that_failed_before_holds_up_nothing():
    site = await deployed(visitors=20)
    site.overrides["api"] = "errors"
    await site.run(3)
    await site.deploy(api="good:2", seconds=6)
    assert site.revision(2).state == "succeeded"


async def test_a_domain_without_a_check_is_not_judged():
    site = await deployed(visitors=20)
    await site.deploy(api="errors:2", route=replace(ROUTE, check=NO_CHECK), seconds=6)
    assert site.revision(2).state == "succeeded"


async def test_a_domain_that_was_added_to_running_tasks_is_judged_too():
    site, route = await deployed(), replace(ROUTE, host="new.test")
    await site.deploy(route=route)
    await site.deploy(route=route, api="errors:2")
    assert site.revision(3).state == "failed"
