"""Reason codes: decisions do not depend on wording, and reasons survive other versions."""

import re
from dataclasses import replace
from pathlib import Path

import pytest

from engine_api.metrics import Scrape, exposition
from manager.dispatcher.registration import sanitized
from manager.scheduler import filters
from node_agent.interfaces import BindSourceMissing
from node_agent.task.lifecycle import Health, pull_error, start_error, unhealthy_error
from pyswarm.api import InfoResponse
from pyswarm.diagnosis import explanations
from pyswarm.errors import Invalid, reworded
from pyswarm.objects import Reason, Task, TaskState, TaskStatus
from pyswarm.rules.services.convergence.progress import assess
from pyswarm.rules.tasks.pending_reasons import change_key, pending_reason
from pyswarm.status import external, wording
from pyswarm.status.codes import Code
from pyswarm.status.reasons import (
    reason,
    task_error,
    with_error,
)
from pyswarm.transport import wire
from tests.golden.scenario_files import blocks
from tests.golden.stage import Stage
from tests.unit.pyswarm.diagnosis.staged_diagnosis import played, snapshot

SCENARIOS = sorted((Path(__file__).parents[3] / "golden").glob("*.txt"))
TEXT_FIELDS = re.compile(
    r"""\b(text|err|message|waiting_for|trouble|copy_trouble)=('([^'\\]|\\.)*'|"([^"\\]|\\.)*")"""
)


def decisions(scenario: str) -> list[object]:
    """Play a scenario. After each command, record all objects without their texts, and every verdict about them."""
    stage, found = Stage(), []
    for lines, _ in blocks(scenario):
        for command in (line for line in lines if line and not line.startswith("#")):
            stage.do(command)
            cluster = snapshot(stage)
            services = list(cluster.known.services.values())
            found += [TEXT_FIELDS.sub("", repr(each)) for each in (*services, *cluster.volumes)]
            found += [TEXT_FIELDS.sub("", repr(replace(task, spec=None))) for task in cluster.tasks]
            for service in services:
                progress = assess(service, cluster.tasks, cluster.now, cluster.known)
                found.append((progress.verdict, [(lag.needs, lag.troubled) for lag in progress.lagging]))
            for answer in explanations.everything(cluster):
                found.append((answer.about, answer.health.level, answer.health.since, answer.todo))
    return found


@pytest.mark.parametrize("path", SCENARIOS, ids=lambda path: path.stem)
def test_rewording_every_reason_changes_no_decision(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    expected = decisions(path.read_text())
    # The new texts contain the phrases that earlier versions took decisions from.
    trap = "no progress for 1 s (stop-first: denied) waiting for a place: (not deployed) {cause}"
    monkeypatch.setattr(
        wording, "TEXT", {code: f"{number} {trap}" for number, code in enumerate(reversed(Code))}
    )
    monkeypatch.setattr(filters, "_refusal", reason)  # without its cache of rendered reasons
    assert decisions(path.read_text()) == expected


@pytest.mark.parametrize("code", Code)
def test_every_code_has_a_text(code: Code) -> None:
    assert reason(code, detail="x", step="x").text


def test_a_code_of_a_newer_version_survives_and_is_displayed() -> None:
    new = Reason(code="quota_exceeded", causes=(reason(Code.NODE_DRAINED),), since=5.0, text="over quota")
    task = Task(id="t", status=TaskStatus(state=TaskState.FAILED, err="over quota", reason=new))
    read = task_error(wire.from_bytes(Task, wire.to_bytes(task)).status)
    assert read == new
    assert wording.text(read) == "over quota"
    assert reason(Code.PREVIOUS_TASK_FAILED, read).text.endswith(": over quota")
    assert "--availability active" in wording.advice(read)


def test_the_start_time_lasts_as_long_as_the_code() -> None:
    status = with_error(TaskStatus(), reason(Code.ALLOCATION_FAILED, detail="a"), 1.0)
    status = with_error(status, reason(Code.ALLOCATION_FAILED, detail="b"), 2.0)
    assert status.reason.since == 1.0
    assert with_error(status, reason(Code.NO_SUITABLE_NODE), 3.0).reason.since == 3.0


@pytest.mark.parametrize(
    "output", ["Access denied for user 'root'@'localhost'", "curl: (22) 401 Unauthorized"]
)
def test_a_health_checks_output_is_not_a_registry_error(output: str) -> None:
    assert "health check" in wording.advice(unhealthy_error(Health(exit_code=1, output=output)))


def test_only_a_registrys_refusal_asks_for_a_login() -> None:
    assert "chmod +x" in wording.advice(start_error(Invalid('exec: "/app/run.sh": permission denied')))
    assert external.start_error('exec: "x": executable file not found in $PATH') == Code.COMMAND_NOT_FOUND
    assert external.pull_error("requested access to the resource is denied") == Code.REGISTRY_DENIED
    assert external.pull_error("open /var/lib/x: permission denied") == Code.IMAGE_UNAVAILABLE


@pytest.mark.parametrize(
    "image", ["shop/access-denied:1", "unauthorized-page", "denied:1", "denied.example/web"]
)
def test_an_images_name_is_not_a_registrys_refusal(image: str) -> None:
    failed = f"cannot pull image {image}: "
    assert external.pull_error(failed + "manifest unknown") == Code.IMAGE_UNAVAILABLE
    for refusal in (
        "denied: no access",
        "authentication required",
        "status 401 (Unauthorized)",
        "Access denied.",
    ):
        assert external.pull_error(failed + refusal) == Code.REGISTRY_DENIED


@pytest.mark.parametrize("answer", ["authentication required", "toomanyrequests: slow down"])
@pytest.mark.parametrize(
    ("image", "command"), [("dhi.io/python:3", "`pyswarm login dhi.io`"), ("acme/app:1", "`pyswarm login`")]
)
def test_the_advice_to_log_in_names_the_registry(answer, image, command) -> None:
    assert command in wording.advice(pull_error(Invalid(answer), image))


def test_a_missing_bind_source_is_named_in_the_advice() -> None:
    missing = BindSourceMissing("/srv/app.conf")
    error = start_error(reworded(missing, f"mounts[0]: {missing}"))
    assert "the node that has /srv/app.conf" in wording.advice(error)


def test_a_nested_or_long_reason_from_an_agent_keeps_its_code() -> None:
    nested = reason(Code.EXITED, reason(Code.ERROR, reason(Code.ERROR)), exit_code=1)
    assert sanitized(with_error(TaskStatus(), nested, 0)).reason == replace(nested, causes=())
    long = sanitized(with_error(TaskStatus(), reason(Code.UNHEALTHY, output="x" * 100_000), 0))
    assert (long.reason.code, long.reason.text) == (Code.UNHEALTHY, long.err)
    assert len(wire.to_bytes(long)) < 20_000


def test_a_missing_label_is_named_in_the_advice() -> None:
    _, answer = played("create web image=a constraint=node.labels.disk==ssd")
    assert "--label-add disk=ssd" in answer.todo[0]


def test_a_scheduled_job_is_unhealthy_until_a_run_succeeds() -> None:
    job = "create web mode=job image=crash 'cron=@every 20s' restart.condition=none"
    stage, answer = played(job, "tick 70")
    assert not answer.well
    assert answer.said[0] == "The scheduled job is failing, for 50 seconds."
    assert "pyswarm logs web" in answer.todo[0]
    assert "converged" in stage.ends(), "a deploy still does not wait for it"
    assert played(job, "tick 10")[1].well
    assert played(job, "tick 70", "update web image=once", "tick 20")[1].well


@pytest.mark.parametrize("restart", ["none", "on-failure"])
@pytest.mark.parametrize("history", [0, 1, 3])
def test_a_scheduled_job_counts_its_failures_beyond_its_history(history, restart) -> None:
    job = f"create web mode=job image=crash 'cron=@every 60s' history={history} restart.condition={restart}"
    failing = (job, "tick 11m", "tick 10")
    assert played(*failing)[1].said[0] == "The scheduled job is failing, for 10 minutes."
    assert played(*failing, "force web")[1].said[0] == "The scheduled job is failing, for 10 minutes."
    still_running = played(*failing, "update web image=a", "tick 60")[1]
    assert still_running.said[0] == "The scheduled job is failing, for 11 minutes."
    recovered = (*failing, "update web image=once", "tick 60")
    assert played(*recovered)[1].well
    again = played(*recovered, "update web image=crash", "tick 60")[1]
    assert again.said[0] == "The scheduled job is failing, for 10 seconds."


def test_a_requested_rollback_is_healthy() -> None:
    _, answer = played("create web image=a", "update web image=b", "tick 60", "rollback web", "tick 60")
    assert answer.well
    assert answer.health.notice is None


def test_an_automatic_rollback_is_a_notice_with_its_cause() -> None:
    stage, answer = played(
        "create web image=a update.failure_action=rollback", "update web image=crash", "tick 60"
    )
    assert answer.well
    assert answer.health.notice.find(Code.EXITED) is not None
    assert "exited with code 1" in answer.said[1]
    assert "web failed" in stage.ends(), "the deploy that was undone has failed"
    stage.do("update web image=a")
    assert "web converged" in stage.ends(), "deploying the previous version again succeeds"


def test_a_crash_loop_counts_from_its_first_failure() -> None:
    _, answer = played("create web image=a", "tick 5m", "update web image=crash", "tick 35m")
    assert answer.said[0] == "0 of 1 running, for 35 minutes."


def test_metrics_report_the_reason_code() -> None:
    stage, _ = played("create web image=a memory=100", "create db image=a")
    view = stage.view
    usage = Scrape(
        info=InfoResponse(),
        nodes=list(view.nodes()),
        services=list(view.services()),
        tasks=list(view.tasks()),
        now=stage.now,
    )
    lines = exposition(usage).decode().splitlines()
    assert 'pyswarm_service_unhealthy{reason="no_suitable_node",service_name="web"} 1.0' in lines
    assert 'pyswarm_service_unhealthy{reason="",service_name="db"} 0.0' in lines


def test_a_pull_shows_its_elapsed_time_without_counting_as_a_change() -> None:
    task = Task(
        id="t", status=TaskStatus(state=TaskState.PREPARING, message="pulling image a", timestamp=100.0)
    )
    assert pending_reason(task, 112.0).text == "pulling image a (12 s)"
    assert change_key(pending_reason(task, 112.0)) == change_key(pending_reason(task, 100.0))


@pytest.mark.parametrize("mirror", ["manifest unknown", "unauthorized", "dial tcp [::1]:80: i/o timeout"])
@pytest.mark.parametrize(
    ("registry", "final"),
    [
        ("manifest unknown", True),
        ("toomanyrequests: slow down", False),
        ("received unexpected HTTP status: 503 Service Unavailable", False),
    ],
)
def test_a_failed_pull_is_judged_by_the_registry_and_not_its_mirror(mirror, registry, final) -> None:
    failure = pull_error(Invalid(f"(Mirrors also failed: [m/app:1: {mirror}]): r/app:1: {registry}"), "app:1")
    assert (failure.code, bool(failure.argument("final"))) == (Code.IMAGE_UNAVAILABLE, final)
    assert ("image name" in wording.advice(failure)) == final


@pytest.mark.parametrize(
    ("output", "remedy", "final"),
    [
        ("toomanyrequests: You have reached your pull rate limit", "pyswarm login", False),
        (
            'unsupported docker v2s2 media type: "application/vnd.docker.image.rootfs.diff.tar.zstd"',
            "gzip",
            True,
        ),
        ('Get "https://r/v2/": x509: certificate signed by unknown authority', "ca.crt", False),
        ("http: server gave HTTP response to HTTPS client", "--insecure-registry-add", False),
        ("no image found in image index for architecture arm64", "platform", False),
    ],
)
def test_the_advice_for_a_failed_pull_follows_its_cause(output, remedy, final) -> None:
    failure = pull_error(Invalid(output), f"app:1@sha256:{'0' * 64}")
    assert remedy in wording.advice(failure)
    assert bool(failure.argument("final")) == final
