"""When a zone is visited."""

import math
from contextlib import nullcontext
from dataclasses import replace
from itertools import pairwise

import pytest

from manager.core.controller import Controller
from manager.core.state import State
from manager.domains.dns_records.pacing import Pacing
from manager.domains.dns_records.provider import NoAnswer
from manager.domains.dns_records.worker import DnsWorker
from manager.domains.dns_records.zone import Record, Zone
from manager.store import Deposed, Put
from pyswarm.objects import Cluster, DnsName, Meta, kind_of
from pyswarm.plumbing.clock import SeededIds
from pyswarm.plumbing.concurrency import run_concurrently, within
from pyswarm.specs import ClusterSpec, DnsSettings
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason
from tests.memory_store import MemoryStore
from tests.sim import clock

NAME = DnsName(id="example.com", wanted=("203.0.113.1",))
FAILED, CONFLICT = (
    replace(NAME, reason=reason(code)) for code in (Code.DNS_PROVIDER_FAILED, Code.DNS_BLOCKED)
)


def visit_times(outcomes):
    pacing, times = Pacing(0.0, ()), [0.0]
    for name in outcomes:
        assert pacing.begin([name], times[-1]) == [name]
        pacing.finished(name, times[-1])
        times.append(max(times[-1], pacing.due_at([name])))
    return times


@pytest.mark.parametrize(
    ("outcomes", "delays"),
    [
        ([NAME] * 3, [60, 600, 600]),
        ([FAILED] * 7, [5, 10, 20, 40, 80, 120, 120]),
        ([CONFLICT] * 9 + [FAILED], [5, 10, 20, 25, 80, 160, 320, 600, 600, 5]),
        ([NAME, NAME, FAILED, NAME, NAME], [60, 600, 5, 55, 600]),
    ],
)
def test_delays_between_visits(outcomes, delays):
    assert [later - earlier for earlier, later in pairwise(visit_times(outcomes))] == delays


@pytest.mark.parametrize(
    "change",
    [{"wanted": ("203.0.113.2",)}, {"removing": True}, {"take_over": True}, {"meta": Meta(created_at=1.0)}],
)
def test_a_changed_or_recreated_name_is_due_at_once(change):
    pacing = Pacing(0.0, ())
    pacing.finished(FAILED, 0.0)
    assert pacing.due_at([replace(FAILED, **change)]) <= 0.0 < pacing.due_at([FAILED])


def test_constant_changes_get_twenty_visits_and_then_one_in_ten_seconds():
    pacing, times = Pacing(0.0, ()), []
    for _ in range(23):
        times.append(max(0.0, pacing.due_at([NAME])))
        pacing.begin([NAME], times[-1])
    assert times == [0.0] * 20 + [10.0, 20.0, 30.0]


def test_a_visit_covers_the_other_names_unless_they_wait_for_a_retry_or_an_address():
    names = [replace(name, id=str(number)) for number, name in enumerate((NAME, CONFLICT, FAILED))]
    pacing, empty = Pacing(0.0, ()), DnsName(id="empty")
    for name in names:
        pacing.finished(name, 0.0)
    assert pacing.begin([*names, empty, NAME], 1.0) == [*names[:2], NAME]
    assert pacing.due_at([empty]) == math.inf


def test_a_removal_is_in_doubt_for_a_minute_after_an_election_or_a_failure():
    name = replace(FAILED, ours=("203.0.113.1", "203.0.113.2"))
    pacing, removal = Pacing(0.0, [name]), {(name.id, "203.0.113.2")}
    assert (pacing.in_doubt(59.0), pacing.in_doubt(60.0)) == (removal, set())
    pacing.finished(name, 100.0)
    assert (pacing.in_doubt(159.0), pacing.in_doubt(160.0)) == (removal, set())


class SilentSession:
    """A session that ends when it is asked for `silent.example`. Other zones are empty, or have a foreign record."""

    ended = False

    async def list(self, zone):
        self.ended |= zone == "silent.example"
        if self.ended:
            raise NoAnswer("no answer")
        return Zone(zone, [Record("taken.example", "A", "192.0.2.1")], adapted=True)


async def work(zones, confirm=None):
    """Run a worker for two seconds, and return the problem of each zone's name."""
    store, time = MemoryStore(), clock.VirtualClock()
    cluster = Cluster(id="c", spec=ClusterSpec(dns=DnsSettings(zones=zones)))
    await store.commit([Put(cluster), *(Put(replace(NAME, id=zone, zone=zone)) for zone in zones)])
    controller = Controller(store, State(SeededIds(1)), [], time, confirm=confirm)
    async with run_concurrently(controller.run()):
        await within(2.0, DnsWorker(controller, time, bytes, lambda _: nullcontext(SilentSession())).run())
    return [store.server.get(kind_of(NAME), zone).reason.code for zone in zones]


def test_a_zone_that_never_answers_does_not_starve_another():
    assert clock.run(work(("silent.example", "taken.example"))) == [
        Code.DNS_PROVIDER_FAILED,
        Code.DNS_FOREIGN_RECORDS,
    ]


def test_the_worker_ends_when_it_learns_that_it_is_deposed():
    async def confirm():
        raise Deposed("deposed")

    with pytest.raises(Deposed):
        clock.run(work(("free.example",), confirm))
