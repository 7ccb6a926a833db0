"""A job is healthy only while its work is being done. Otherwise every view shows a problem, which is notified once."""

import pytest

from manager.data.requests.changes import move_volume
from manager.notifications import problems
from pyswarm.diagnosis import explanations, health, stacks
from pyswarm.objects import Service
from pyswarm.rules.tasks.states import iteration_of
from pyswarm.rules.tasks.up_to_date import Known
from tests.golden.stage import Stage
from tests.unit.staged_risks import risks_of

ONCE = "create dump image=a mode=job restart.condition=none"
HOURLY = f"{ONCE} 'cron=@every 1h'"


class Job:
    """Plays commands, and checks after each that the views of the service `dump` agree."""

    def __init__(self, *commands: str) -> None:
        self.stage = Stage()
        self.stage.do("node n1")
        self.notified: list[str] = []
        self.open: set[str] = set()
        self.after(*commands)

    def after(self, *commands: str) -> Job:
        for command in commands:
            self.stage.do(command)
            view, now = self.stage.view, self.stage.now
            known = Known({node.id: node for node in view.nodes()}, {s.id: s for s in view.services()})
            cluster = explanations.Snapshot(known=known, tasks=list(view.tasks()), now=now)
            self.service = view.by_name(Service, "dump")
            self.answer = explanations.service(self.service, cluster)
            self.why = " ".join((*self.answer.said, *self.answer.todo))
            self.summary = stacks.summarize_service(self.service, cluster)
            self.running = health.progress_of(self.service, cluster.tasks, now, known).running
            self.runs = iteration_of(self.service)
            own = {k: p.notice for k, p in problems.find(view, {}, now).items() if self.service.id in k}
            self.notified += [notice.title for key, notice in own.items() if notice and key not in self.open]
            was_open = bool(self.open)
            self.open = {key for key, notice in own.items() if notice or key in self.open}
            is_unproven = was_open and self.summary.level == "converging"
            assert bool(self.open) == bool(self.summary.problem or is_unproven), f"{command}: {self.why}"
        return self


@pytest.mark.parametrize(
    "create",
    [HOURLY, f"{HOURLY} history=0", f"{HOURLY} mode=global-job", ONCE, f"{ONCE} mode=replicated"],
)
@pytest.mark.parametrize(
    "outage",
    [
        ("down n1", "up n1"),
        ("down n1", "forget-node n1"),
        ("availability n1 drain", "availability n1 active"),
    ],
)
def test_a_run_that_does_not_finish_has_failed(create, outage):
    job = Job(create, "tick 61m")
    assert job.summary.problem is None
    for command in outage:
        job.after(command, "tick 5m")
        assert (job.answer.health.level, job.running) == ("unhealthy", 0), job.why
    assert job.notified == ["Service dump has failed"]


@pytest.mark.parametrize("create", [HOURLY, ONCE])
def test_success_on_other_nodes_does_not_hide_a_lost_task(create):
    job = Job(f"{create} mode=global-job", "node n2", "tick 61m", "complete dump.n2", "down n1")
    assert "lost with node n1" in job.why
    assert job.after("forget-node n1").answer.well == (create == ONCE)


def test_a_run_that_survives_or_is_retried_has_not_failed():
    assert Job(HOURLY, "tick 61m", "down n1", "reconnect n1").answer.well
    retried = Job(f"{HOURLY} restart.condition=on-failure", "tick 61m", "node n2", "availability n1 drain")
    assert retried.answer.well and not retried.notified


def test_a_deploy_repeats_a_lost_job():
    assert Job(ONCE, "down n1", "up n1", "redeploy dump", "complete dump.1").answer.well


@pytest.mark.parametrize(
    ("create", "cause"),
    [
        (f"{HOURLY} total_completions=0", "0 replicas"),
        (f"{HOURLY} constraint=node.labels.disk==ssd", "no node meets"),
        (f"{HOURLY} memory=64", "no node meets"),
        (f"{HOURLY} mode=global-job constraint=node.labels.disk==ssd", "no node meets"),
        (f"{ONCE} mode=global-job constraint=node.labels.disk==ssd", "no node meets"),
        (f"{HOURLY} depends=db:healthy", "not deployed"),
    ],
)
def test_a_job_that_cannot_run_says_so_before_it_is_due(create, cause):
    job = Job(create)
    assert cause in job.why and cause in job.summary.problem.cause
    assert job.after("tick 1h", "tick 3h").notified == ["Job dump cannot run"]


@pytest.mark.parametrize("concurrency", ["allow", "forbid", "replace"])
def test_a_run_that_waits_for_a_dependency_is_missed(concurrency):
    job = Job(f"{HOURLY} concurrency={concurrency}", "create db image=a memory=64")
    job.after("update dump depends=db:healthy", "tick 61m")
    assert job.summary.state == "waiting" and not job.answer.well
    assert "pyswarm why db" in job.after("tick 5m").why
    assert job.after("tick 55m", "tick 2h").notified == ["Job dump has missed a run"]


def test_a_run_that_is_replaced_has_failed():
    job = Job(f"{HOURLY} concurrency=replace", "tick 61m", "complete dump.1", "tick 2h")
    assert "next run replaced it" in job.why
    assert job.after("complete dump.1").answer.well


@pytest.mark.parametrize(
    ("way_out", "may_overlap"),
    [("up n1", False), ("forget-node n1", False), ("force dump", True), ("tick 10m", True)],
)
def test_forbid_waits_for_a_run_on_a_lost_node(way_out, may_overlap):
    job = Job(HOURLY, "tick 115m", "node n2", "down n1", "tick 6m")
    assert job.runs == 1 and "may still be working on n1" in job.why
    assert job.notified == ["Service dump has failed"]
    assert job.after(way_out).runs == 2
    assert ("may still be working on n1" in job.why) == may_overlap


def test_a_retry_beside_a_lost_task_is_reported():
    job = Job(f"{HOURLY} restart.condition=on-failure", "tick 61m", "node n2", "down n1")
    assert (job.summary.state, job.running) == ("may overlap", 1)
    assert job.after("up n1").summary.state == "running"


@pytest.mark.parametrize(
    ("halt", "go_on"),
    [("pause dump", "resume dump"), ("update dump stopped=true", "update dump stopped=false")],
)
def test_runs_that_fall_into_a_pause_are_not_caught_up(halt, go_on):
    job = Job(f"{HOURLY} image=once", "tick 61m", halt, "tick 5h")
    assert "Healthy" not in job.why
    assert (job.summary.schedule.last_outcome, job.summary.schedule.next_run_at) == ("succeeded", 0)
    wait = job.after(go_on).summary.schedule.next_run_at - job.stage.now
    assert job.after(f"tick {wait - 1}").runs == 1
    assert job.after("tick 1").runs == 2 and not job.notified


def test_a_paused_job_runs_only_by_hand():
    job = Job(f"{HOURLY} mode=global-job", "pause dump", "force dump")
    assert job.running == 1
    job.after(
        "complete dump.n1", "update dump image=once:2", "rollback dump", "rollback dump", "node n2", "tick 2h"
    )
    assert (job.runs, job.summary.state) == (1, "paused")


@pytest.mark.parametrize("replicas", [0, 1])
def test_scaling_a_paused_job_starts_nothing(replicas):
    job = Job(f"{HOURLY} image=once total_completions={replicas}", "tick 61m", "pause dump")
    assert not job.after("update dump image=a total_completions=2").running
    assert not job.after("resume dump").running
    assert job.after("tick 1h").running


def test_a_manual_run_is_advised_only_while_none_is_active():
    job = Job(HOURLY, "tick 61m", "down n1", "up n1")
    assert "--force" in job.why
    assert "--force" not in job.after("force dump").why


@pytest.mark.parametrize("create", [HOURLY, ONCE])
def test_a_lost_run_may_be_working_while_its_node_is_down(create):
    job = Job(create, "tick 61m", "down n1")
    assert "may still be working" in job.why and "If it is switched off" in job.why
    assert "may still be working" not in job.after("up n1").why and "To run it now" in job.why


@pytest.mark.parametrize("create", [HOURLY, ONCE])
def test_a_drained_run_names_its_node(create):
    assert "node n1 was drained" in Job(create, "tick 61m", "availability n1 drain").why


def test_a_blocked_run_stays_due_since_its_first_time():
    job = Job(HOURLY, "tick 61m", "tick 1h")
    due = job.summary.schedule.next_run_at
    assert job.after("tick 2h").summary.schedule.next_run_at == due


def test_a_job_without_a_schedule_may_still_work_on_a_down_node():
    assert "may still be working" in Job(ONCE, "down n1").stage.ends()
    retried = Job(f"{ONCE} restart.condition=on-failure", "node n2", "tick 1s", "down n1", "tick 1m")
    assert "may overlap" in retried.why
    assert "may overlap" not in retried.after("up n1").why


def test_a_move_warns_only_of_the_jobs_that_it_stops():
    view = Job(
        f"{ONCE} volume=data",
        "create db image=a volume=data",
        "create other image=a mode=job restart.condition=none",
        "node n2",
    ).stage.view
    (risk,) = risks_of(view.objects(), lambda tx: move_volume(tx, next(view.volumes()), "n2"))
    assert risk.text.startswith("dump is working on")
