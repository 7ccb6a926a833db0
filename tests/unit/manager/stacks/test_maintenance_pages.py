"""The proxies' table has a maintenance page for exactly as long as pyswarm keeps a site from working."""

from dataclasses import replace

import pytest

from manager.core.state import Changed
from manager.data.moves.moves import with_new_move
from manager.data.replacements.requests import Subject, stage_replacement
from manager.dispatcher.proxy_table import ProxyTracker
from pyswarm.api import LEASE, ReplacementRequest
from pyswarm.identity.stack_names import stack_labels
from pyswarm.objects import Service, Volume, kind_of
from pyswarm.specs import with_container
from tests.golden.stage import Stage


class Shop(Stage):
    """`web` needs `db`, `front` needs `web`, and `docs` needs neither. A tracker follows each change."""

    def __init__(self) -> None:
        self.tracker, self.known, self.history = None, {}, []
        super().__init__(
            "node n1 n2",
            "ingress",
            "create db image=a:1 volume=data",
            "create web image=a:1 domain_port=80 depends=db:started",
            "create front image=a:1 domain_port=80 depends=web:started",
            "create docs image=a:1 domain_port=80 depends=db:started:optional",
        )
        for service in list(self.view.services()):
            self._put(replace(service, spec=replace(service.spec, labels=stack_labels("shop"))))
        self.tick(60)
        self.tracker, self.known = ProxyTracker(self.view), self._read_objects()

    def _read_objects(self):
        return {(kind_of(obj), obj.id): obj for obj in self.view.objects()}

    def _round(self) -> None:
        super()._round()
        if self.tracker is None:
            return
        before, self.known = self.known, self._read_objects()
        for key in before.keys() | self.known.keys():
            if before.get(key) != self.known.get(key):
                self.tracker.note(Changed(key[0], before.get(key), self.known.get(key)))
        self.tracker.refresh(self.view)
        assert self.tracker.value == ProxyTracker(self.view).value, "a new leader would send another table"
        if self.history[-1:] != [self.pages]:
            self.history.append(self.pages)

    @property
    def pages(self) -> dict[str, str]:
        sites = (site for site in self.tracker.value.services if site.maintenance)
        return {site.name: "held" if site.maintenance.holds_requests else "closed" for site in sites}

    def replacement(self, action, **fields) -> None:
        request = ReplacementRequest(action=action, id="first000", service="db", **fields)
        subject = Subject("shop", self.view.by_name(Service, "db"))
        self._change(lambda tx: stage_replacement(tx, subject, request))
        self.tick(0)

    def upgrade(self, image: str) -> None:
        self.replacement("begin", volumes=("data",))
        self.replacement("commit", spec=with_container(self.view.by_name(Service, "db").spec, image=image))


CLOSED, HELD = {"web": "closed", "front": "closed"}, {"web": "held", "front": "held"}


@pytest.fixture
def shop():
    return Shop()


def episodes(shop):
    return [pages for pages in shop.history if pages]


def test_a_killed_client_leaves_no_page(shop):
    shop.replacement("begin", volumes=("data",), paused=("web",))
    assert shop.pages == CLOSED
    shop.tick(LEASE + 10)
    assert (episodes(shop), shop.pages) == ([CLOSED], {})


def test_the_page_lasts_while_the_database_starts_and_ends_when_that_fails(shop):
    shop.upgrade("hang:1")
    shop.tick(10)
    assert (shop.view.by_name(Volume, "data").move, shop.pages) == (None, CLOSED)
    shop.do("fail db.1")
    shop.tick(10)
    assert (episodes(shop), shop.pages) == ([CLOSED], {})


def test_a_restore_closes_the_sites_only_for_the_switch(shop):
    shop.do("freeze", "restore data", "tick 5s")
    assert shop.pages == {}
    shop.do("thaw", "tick 5s")
    assert (episodes(shop), shop.pages) == ([CLOSED], {})


def test_a_move_holds_requests_until_the_service_runs_again(shop):
    volume = shop.view.by_name(Volume, "data")
    shop._put(with_new_move(volume, "n2" if volume.node_id == "n1" else "n1", volume.id, shop.now))
    shop.tick(10)
    assert shop.view.by_name(Volume, "data").node_id != volume.node_id
    assert (episodes(shop), shop.pages) == ([HELD], {})


def test_a_later_crash_or_update_is_no_maintenance(shop):
    shop.upgrade("a:2")
    shop.tick(60)
    shop.history.clear()
    shop.do("fail db.1", "tick 1m", "update db image=hang:1", "tick 1m")
    assert episodes(shop) == []
