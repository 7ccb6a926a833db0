"""A stack with one service and a domain, and every way to roll it back."""

from dataclasses import replace

from manager.auth.rbac import Access
from manager.core.factory import ObjectFactory
from manager.releases import deploys, edits, rollbacks, steps
from manager.releases.outcome import Outcome
from manager.services import desired
from pyswarm.api import DeployRequest, Release
from pyswarm.specs import (
    STACK_LABEL,
    Canary,
    Route,
    ServiceSpec,
    UpdateConfig,
    with_container,
    with_replicas,
)
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason
from tests.golden.stage import Stage

FACTORY, SHOP = ObjectFactory(None, bytes, bytes), {STACK_LABEL: "shop"}
WEB = ServiceSpec(
    name="web", labels=SHOP, domains=(Route(host="a.test", port=80),), update=UpdateConfig(monitor=60)
)
GOOD = with_replicas(with_container(WEB, image="a:1"), 2)
KINDS = {
    **dict.fromkeys(("stack", "service", "atomic", "cancel"), GOOD),
    "canary": replace(GOOD, canary=Canary()),
    "failure_action": replace(GOOD, update=UpdateConfig(monitor=60, failure_action="rollback")),
}


class Shop(Stage):
    def __init__(self, spec=GOOD, **request):
        super().__init__("node n1")
        self.do("ingress")
        self._put(replace(self.view.cluster, spec=replace(self.view.settings, ui_domain="ui.test")))
        self.deploy(spec, **request)
        self.tick(90)
        self.conclude(None)

    @property
    def web(self):
        return self.view.service_named("web")

    def apply(self, change):
        self._change(change)
        self.tick(1)

    def deploy(self, spec, **fields):
        request = DeployRequest(stack="shop", services=(spec,), release=Release(atomic=True), **fields)
        self.apply(lambda tx: deploys.deploy(tx, FACTORY, request, Access()))

    def conclude(self, failure):
        self.apply(
            lambda tx: steps.conclude(tx, FACTORY, self.view.revisions("shop")[-1], Outcome(failure), Access)
        )

    def edit(self, change):
        self.apply(
            lambda tx: (
                desired.update_service(tx, self.web, change(self.web.spec)),
                edits.record_changes(tx, FACTORY),
            )
        )

    def roll_back(self, kind):
        match kind:
            case "stack":
                self.apply(lambda tx: rollbacks.rollback(tx, FACTORY, "shop", 1, Access()))
            case "atomic":
                self.conclude(reason(Code.ERROR, detail="it crashed"))
            case "cancel":
                self.apply(lambda tx: steps.cancel(tx, FACTORY, "shop", Access()))
            case "service":
                shown = self.web.spec, self.web.previous_spec.task
                self.apply(lambda tx: desired.rollback_service(tx, self.web))
                assert (self.web.previous_spec, self.web.spec.task) == shown, "Docker's clients expect a swap"
            case _:
                self.edit(lambda spec: with_container(spec, image="crash:3"))
                self.tick(30)
