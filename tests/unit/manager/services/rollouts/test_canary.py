"""Canary releases: the Compose key, the proxy's weights, and `service promote`. tests/golden has the update itself."""

from dataclasses import replace

import pytest

from compose.convert import convert_stack
from compose.errors import ComposeErrors
from compose.load import load_project
from manager.domains.routing.targets import proxy_service
from node_agent.proxy import layout
from pyswarm.diagnosis import explanations
from pyswarm.errors import Invalid
from pyswarm.objects import ProxyReport, TaskTraffic
from pyswarm.rules.services import canary
from pyswarm.rules.services.convergence.deadline import ProgressDeadline
from pyswarm.rules.services.convergence.progress import assess
from pyswarm.rules.tasks.up_to_date import Known
from pyswarm.specs import Canary
from tests.golden.stage import Stage


def converted(tmp_path, extension: str):
    (tmp_path / "compose.yml").write_text(
        f"services:\n  web:\n    image: web\n    x-pyswarm:\n      {extension}\n"
    )
    return convert_stack(load_project([tmp_path / "compose.yml"], environ={}), "shop").services[0]


def test_the_canary_key_is_converted_to_a_spec(tmp_path) -> None:
    spec = converted(
        tmp_path, "{domains: [a.localhost], canary: {weight: 20%, for: 1m, max_error_rate: 0.5%}}"
    )
    assert spec.canary == Canary(weight=0.2, duration=60.0, max_error_rate=0.005)


@pytest.mark.parametrize(
    ("extension", "message"),
    [
        ("{canary: {}}", "needs `domains`"),
        ("{domains: [a.localhost], canary: {weight: 10}}", "below 100%"),
        ("{domains: [a.localhost], canary: {weight: 0%}}", "above 0%"),
        ("{domains: [a.localhost], canary: {max_error_rate: 5}}", "from 0% to 100%"),
        ("{domains: [a.localhost], canary: {for: 0s}}", "from 1s"),
    ],
)
def test_a_bad_canary_is_refused_at_its_line(tmp_path, extension: str, message: str) -> None:
    with pytest.raises(ComposeErrors, match=rf"(?s)compose.yml:5.*{message}"):
        converted(tmp_path, extension)


@pytest.mark.parametrize("share", [0.01, 0.05, 0.1, 0.25, 0.5, 0.9])
@pytest.mark.parametrize(("new", "old"), [(1, 1), (1, 2), (1, 10), (2, 3), (5, 50)])
def test_weights_give_the_new_tasks_their_share(share: float, new: int, old: int) -> None:
    of_new, of_old = canary.weights(share, new, old)
    assert min(of_new, of_old) >= 1 and max(of_new, of_old) <= canary.MAX_WEIGHT
    assert of_new * new / (of_new * new + of_old * old) == pytest.approx(share, rel=0.01)


def in_canary() -> Stage:
    stage = Stage("node n1", "ingress", "create web image=a:1 replicas=3 canary=0.1", "tick 1s")
    stage.do("update web image=a:2")
    return stage


def test_the_proxy_splits_requests_only_until_the_canary_is_promoted() -> None:
    def weights() -> list[int]:
        return sorted(
            each.weight for each in proxy_service(stage.view, next(stage.view.services()), "ingress").targets
        )

    stage = in_canary()
    assert weights() == [85, 255, 255, 255]
    stage.do("promote web")
    assert weights() == [100, 100, 100]
    with pytest.raises(Invalid, match="no canary to promote"):
        stage.do("promote web")


def test_progress_and_why_report_the_canary() -> None:
    stage = in_canary()
    service, tasks = next(stage.view.services()), list(stage.view.tasks())
    known = Known({node.id: node for node in stage.view.nodes()}, {service.id: service})
    progress, deadline = assess(service, tasks, stage.now, known), ProgressDeadline(stage.now)
    assert "10% of the requests" in progress.phase
    assert not any(deadline.over([progress], [service], stage.now + seconds) for seconds in (0, 650))
    answer = explanations.service(service, explanations.Snapshot(known=known, tasks=tasks, now=stage.now))
    assert "10% of the requests" in " ".join(answer.said) and "service promote web" in answer.todo[0]


def test_old_tasks_keep_their_port_during_an_update_that_changes_it() -> None:
    stage = in_canary()
    service = next(stage.view.services())
    [route] = service.spec.domains
    added = replace(route, path="/new", port=9000)
    service = replace(
        service,
        spec=replace(service.spec, domains=(added, replace(route, port=8080))),
    )
    table = proxy_service(stage.view, service, "ingress")
    sites, _ = layout.sites_of(table, {endpoint: endpoint for endpoint in layout.task_endpoints([table])})
    ports = [sorted(server.endpoint[1] for server in site.servers) for site in sites]
    assert ports == [[80, 80, 80, 9000], [80, 80, 80, 8080]]


@pytest.mark.parametrize(
    ("step", "notes"),
    [
        (
            "traffic web.1 requests=0",
            ("the canary got no requests, so the update continued without testing the new version",),
        ),
        ("traffic web.1 requests=1", ()),
        ("promote web", ()),
        ("update web image=a:1", ()),
    ],
)
def test_a_waiting_command_says_if_the_canary_got_no_requests(step: str, notes: tuple[str, ...]) -> None:
    stage = in_canary()
    stage.do(step, "tick 120s")
    service = next(stage.view.services())
    known = Known({node.id: node for node in stage.view.nodes()}, {service.id: service})
    progress = assess(service, list(stage.view.tasks()), stage.now, known)
    assert (progress.verdict, progress.notes) == ("stable", notes)


def test_a_node_without_a_proxy_cannot_fail_a_canary() -> None:
    stage = in_canary()
    counts = (TaskTraffic(task_id=task.id, requests=1000, errors=1000) for task in stage.view.tasks())
    stage.proxies["no-proxy"] = ProxyReport(tasks=tuple(counts))
    stage.do("tick 10s")
    assert next(stage.view.services()).in_canary


def beside_one_old_task() -> Stage:
    stage = Stage("node n1", "ingress", "create web image=a:1 canary=0.5", "tick 9s", "node n2")
    stage.do("update web image=a:2")
    return stage


@pytest.mark.parametrize(("errors", "image"), [(3, "a:1"), (0, "a:2")])
@pytest.mark.parametrize("fault", ["down n1", "availability n1 drain", "new-leader", "down n2"])
def test_a_fault_that_loses_the_counters_does_not_change_the_verdict(fault, errors, image) -> None:
    stage = beside_one_old_task()
    stage.do(f"traffic web.1 requests=3 errors={errors}", "tick 3s", fault)
    stage.proxies.clear()
    assert proxy_service(stage.view, next(stage.view.services()), "ingress").targets
    stage.do("tick 120s")
    service = next(stage.view.services())
    assert (service.spec.task.container.image, service.in_canary) == (image, False)


def test_a_leader_that_takes_over_after_the_canarys_time_waits_for_the_counters() -> None:
    stage = beside_one_old_task()
    stage.do("outage 5m", "traffic web.1 requests=3 errors=3", "tick 9s")
    assert next(stage.view.services()).spec.task.container.image == "a:1"


@pytest.mark.parametrize("command", ["scale web 0", "force web"])
def test_a_canarys_errors_outlast_its_tasks(command) -> None:
    stage = beside_one_old_task()
    stage.do("traffic web.1 requests=3 errors=3", "tick 3s", command, "tick 120s")
    assert next(stage.view.services()).spec.task.container.image == "a:1"


def test_a_canary_that_crashes_again_is_rolled_back_again() -> None:
    stage = Stage()
    attempt = ("update web image=crash:2", "tick 60s")
    stage.do("node n1", "ingress", "create web image=a:1 canary=0.5", "tick 9s", *attempt, *attempt)
    assert next(stage.view.services()).spec.task.container.image == "a:1"
