"""A crash can be examined after its task is deleted and the manager has restarted."""

import os
import signal

import pytest
from playwright.sync_api import expect

from tests.e2e.browser import check, open_web_ui, visit
from tests.e2e.cluster import SLEEPER, Cluster, until

pytestmark = [pytest.mark.e2e, pytest.mark.root]


def test_a_crash_outlives_its_task_and_the_manager(own: Cluster, tmp_path):
    create = ("service", "create", "-d", "--name", "friday", "--restart-condition", "none", "busybox")
    own.cli(*create, "sh", "-c", "echo starting; echo out of cheese; exit 7")
    (task,) = until(lambda: own.ask(lambda client: client.failures(service="friday")), "the failure")
    own.cli("service", "rm", "friday")
    own.cli(*create, *SLEEPER)
    (running,) = own.wait_running("friday", 1)
    until(lambda: own.ask(lambda client: client.past_usage(running.node_id)), "stored usage")
    os.kill(own.pid("manager"), signal.SIGKILL)

    answer = until(lambda: own.run_cli("why", "friday").stdout, "the restarted manager")
    assert "exited with code 7" in answer and f"pyswarm logs {task.id}" in answer
    assert own.cli("logs", "--raw", "--tail", "1", task.id).strip() == "out of cheese"
    events = own.cli("events", "--since", "72h", "--until", "0s")
    assert f"service create {task.service_id} (name=friday, by=root" in events and "exitCode=7" in events

    with open_web_ui(own.environment, tmp_path) as page:
        visit(page, f"/nodes/{running.node_id}")
        page.get_by_label("Time range").select_option(label="Last 6 hours")
        expect(page.get_by_role("figure", name="Memory: peak")).to_be_visible()
        check(page, "past-usage")
        visit(page, "/events?find=friday")
        page.get_by_label("Time range").select_option(label="Last 30 days")
        expect(page.get_by_role("link", name="Show log")).to_be_visible()
        check(page, "past-events")
        page.get_by_role("link", name="Show log").click()
        expect(page.get_by_text("out of cheese")).to_be_visible()
        check(page, "past-log")
