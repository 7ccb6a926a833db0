"""What each channel gets while one of them is broken, and afterwards, with the real grace periods."""

import asyncio
from collections import defaultdict
from dataclasses import replace
from functools import partial

import pytest

from manager.notifications import attempts, delivery, incidents, outbox
from manager.notifications.alarms.alarm import Alarm
from manager.notifications.outcome import Outcome
from pyswarm.objects import Channel, Incident, Notice, StackRevision
from tests.unit.manager.notifications.watched_stage import NO_TASK, StageClock, Watched

DRAIN, REPAIR = "availability n1 drain", "availability n1 active"
BROKEN = "Notification channel oncall is failing"
ACCEPTED, REFUSED, UNREACHABLE = Outcome(accepted=True), Outcome(refusal="403"), Outcome(error="503")


class Delivered(Watched):
    """A stage with the channels `ops` and `oncall`. Each attempt to send ends as `outcomes` says."""

    def __init__(self, **outcomes: Outcome) -> None:
        super().__init__("create web image=a")
        self._put(Channel(id="oncall"))
        self.outcomes, self.attempts = outcomes, 0

    def received(self, *commands: str, seconds: int = 60) -> dict[str, list[str]]:
        """Return the titles that reach each channel within so many seconds after the commands."""
        self.do(*commands)
        titles = defaultdict(list)
        for _ in range(0, seconds, 5):
            self.tick(5)
            asyncio.run(self._watcher._report_problems())
            for name in [channel.id for channel in self.view.all(Channel)]:
                asyncio.run(self._deliver(name, titles))
        return dict(titles)

    async def _deliver(self, name, titles):
        outcome = self.outcomes.get(name, ACCEPTED)
        while waiting := self.view.get(Channel, name).outbox:
            self.attempts += 1
            await delivery._Drain(name, self, StageClock(self), bytes)._record(waiting[0], outcome)
            if outcome.is_stuck:
                return
            if outcome.accepted:
                titles[name].append(waiting[0].title)

    def post(self, notice: Notice) -> None:
        self._change(lambda tx: outbox.post(tx, notice, [tx.view.get(Channel, "oncall")]))


@pytest.mark.parametrize("failure", [REFUSED, UNREACHABLE])
def test_the_others_hear_of_a_broken_channel_and_it_catches_up_by_itself(failure):
    stage = Delivered(oncall=failure)
    assert stage.received(DRAIN, seconds=90) == {"ops": [NO_TASK, BROKEN]}
    stage.outcomes.clear()
    assert stage.received(seconds=90) == {"oncall": [NO_TASK], "ops": [f"Resolved: {BROKEN}"]}
    assert stage.received(seconds=600) == {}
    assert stage.received(REPAIR) == {"ops": [f"Resolved: {NO_TASK}"], "oncall": [f"Resolved: {NO_TASK}"]}


def test_a_test_message_brings_the_open_problems_at_once():
    stage = Delivered(oncall=REFUSED)
    stage.received(DRAIN, seconds=1500)
    stage.outcomes.clear()
    stage._put(attempts.after_test(stage.view.get(Channel, "oncall"), ACCEPTED, stage.now + 1))
    assert stage.received(seconds=5) == {"oncall": [NO_TASK]}


def test_a_problem_that_a_channel_never_heard_of_is_not_resolved_there():
    stage = Delivered(oncall=REFUSED)
    stage.received(DRAIN)
    stage.outcomes.clear()
    assert "oncall" not in stage.received(REPAIR)


def test_a_waiting_resolution_is_dropped_with_its_problem():
    stage = Delivered(oncall=UNREACHABLE)
    stage.received(DRAIN)
    stage.received(REPAIR)
    problem, _ = stage.view.get(Channel, "oncall").outbox
    asyncio.run(delivery._Drain("oncall", stage, StageClock(stage), bytes)._record(problem, REFUSED))
    assert not stage.view.get(Channel, "oncall").outbox


def test_a_problem_that_a_full_queue_has_lost_is_sent_once():
    stage = Delivered(oncall=UNREACHABLE)
    stage.received(DRAIN)
    for _ in range(outbox.MAX_WAITING):
        stage.post(Notice(level="success", title="Live"))
    stage.received()
    stage.outcomes.clear()
    assert stage.received()["oncall"] == [*["Live"] * outbox.MAX_WAITING, NO_TASK]


def test_a_problem_that_reached_some_recipients_is_not_repeated():
    stage = Delivered(oncall=Outcome(accepted=True, refusal="550 No such user"))
    assert stage.received(DRAIN, seconds=600) == {"oncall": [NO_TASK], "ops": [NO_TASK, BROKEN]}


def test_two_broken_channels_are_tried_ever_less_often():
    stage = Delivered(oncall=REFUSED, ops=REFUSED)
    stage.received(DRAIN, seconds=1500)
    stage.attempts = 0
    stage.received(seconds=600)
    assert stage.attempts <= 8  # two problems for each channel, every five minutes


def test_two_slow_channels_do_not_keep_reporting_each_other():
    stage = Delivered(oncall=UNREACHABLE, ops=UNREACHABLE)
    stage.post(Notice(title="News"))
    stage.received(seconds=300)
    assert [notice.title for notice in stage.view.get(Channel, "oncall").outbox] == ["News"]


def test_removing_a_broken_channel_closes_its_problem():
    stage = Delivered(oncall=REFUSED)
    stage.received(DRAIN)
    stage._change(lambda tx: tx.delete(tx.view.get(Channel, "oncall")))
    stage._change(partial(incidents.forget_channel, "oncall"))
    assert stage.received() == {"ops": [f"Closed: {BROKEN}"]}
    assert not any(incident.missed_by for incident in stage.view.all(Incident))


@pytest.mark.parametrize("outage_begins", ["before the refusal", "after the refusal"])
def test_a_failed_deploy_covers_its_outage_only_if_its_message_arrives(outage_begins, monkeypatch):
    stage = Delivered(oncall=REFUSED)
    outage = Notice(topic="service", stack="shop", title="Down")
    deploy = StackRevision(id="r", stack="shop", finished_at=stage.now)
    stage.post(replace(outage, topic="deploy-failure", title="Failed"))
    if outage_begins == "after the refusal":
        stage.received(seconds=5)
    alarms = {"web": Alarm("web", outage, failed_deploy=deploy)}
    monkeypatch.setattr("manager.notifications.problems.find", lambda *_: alarms)
    stage.received()
    stage.outcomes.clear()
    assert stage.received() == {"oncall": ["Down"]}
