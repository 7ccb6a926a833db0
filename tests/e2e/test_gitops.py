"""Five commits are pushed to a followed repository under steady requests, and the leader is killed in the middle.

The extended variant cuts the power of the leader's machine instead of killing its manager,
follows the commits and rolls back in Chromium, and adds the incidents that take minutes to observe."""

import hmac
import json
import os
import signal
import socket
import ssl
import urllib.request
from collections.abc import Iterator
from contextlib import nullcontext, suppress
from functools import partial

import pytest

from cli.machine.lab import Machine
from pyswarm.errors import PyswarmError
from pyswarm.host import supervisor
from tests import git_server, inbox
from tests.e2e import gitops_web_ui
from tests.e2e.browser import open_web_ui, visit
from tests.e2e.cluster import busybox_context, until
from tests.e2e.lab_cluster import LabCluster, fetch, steady_requests

pytestmark = [pytest.mark.e2e, pytest.mark.root]

TIMEOUT = 240.0
SERVE = "cat /version /run/secrets/key /motd | xargs > /www/index.html; exec httpd -f -h /www"


def compose(command: str, elsewhere: Machine) -> str:
    web = {
        "build": ".",
        "init": True,
        "command": ["sh", "-c", command],
        "ports": ["8080:80"],
        "secrets": ["key"],
        "configs": ["motd"],
        "healthcheck": {
            "test": "wget -qO- 127.0.0.1",
            "interval": "500ms",
            "start_period": "60s",
            "start_interval": "200ms",
        },
        "deploy": {
            "update_config": {"order": "start-first", "monitor": "1s"},
            "placement": {"constraints": [f"node.hostname != {elsewhere.name}"]},
        },
    }
    files = {"secrets": {"key": {"file": "key"}}, "configs": {"motd": {"file": "motd"}}}
    return json.dumps({"services": {"web": web}, **files}, indent=1)


@pytest.fixture
def swarm() -> Iterator[LabCluster]:
    with LabCluster("a", 3, 0) as cluster:
        cluster.init()
        cluster.lab.join_all()
        yield cluster


def try_cli(machine: Machine, *arguments: str) -> str | None:
    """Return a command's output, or None while the managers have no leader."""
    with suppress(PyswarmError):
        return machine.pyswarm(*arguments)
    return None


def deploying(swarm: LabCluster, commit: str) -> Machine | None:
    """Return the machine whose manager has begun to deploy the commit."""
    logs = ((each, (each.state / "log" / "manager.log").read_text()) for each in swarm.lab.machines)
    return next((each for each, log in logs if f"deploying commit {commit[:7]}" in log), None)


def call_webhook(machine: Machine, secret: str) -> bool:
    signature = "sha256=" + hmac.new(secret.encode(), b"{}", "sha256").hexdigest()
    url = f"https://{machine.address}:8443/hooks/git/shop"
    https = urllib.request.HTTPSHandler(context=ssl._create_unverified_context())
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), https)
    with (
        suppress(OSError),
        opener.open(urllib.request.Request(url, b"{}", {"X-Hub-Signature-256": signature}), timeout=60),
    ):
        return True
    return False


@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    "full", [False, pytest.param(True, marks=pytest.mark.extended)], ids=["short", "full"]
)
def test_good_commits_go_live_and_each_commit_gets_one_message(swarm: LabCluster, full: bool) -> None:
    first, second, _ = swarm.lab.machines
    address, host = f"{second.address}:8080", swarm.lab.gateway
    image = busybox_context(swarm.directory)
    dockerfile = (image / "Dockerfile").read_text() + "COPY version /version\n"
    with (
        git_server.serving(swarm.directory / "shop", host) as repository,
        inbox.webhook(host) as deploys,
        inbox.webhook(host) as incidents,
        open_web_ui(second.environment, swarm.directory) if full else nullcontext() as page,
    ):

        def reported(count: int) -> None:
            until(lambda: len(deploys.messages) >= count, f"message {count} arrives", TIMEOUT)

        (image / "busybox").rename(repository.directory / "busybox")
        good = {"Dockerfile": dockerfile, "compose.yml": compose(SERVE, first)}
        repository.push("Start", {**good, "version": "v0\n", "key": "key0\n", "motd": "motd0\n"})
        second.pyswarm(
            "notification", "add", "--on", "deploy", "--on", "deploy-failure", "deploys", deploys.url
        )
        second.pyswarm("notification", "add", "--on", "node", "--on", "service", "incidents", incidents.url)
        second.pyswarm("stack", "deploy", "--git", repository.url, "--follow", "--poll", "1s", "shop")
        until(lambda: fetch(address, path="/") == "v0 key0 motd0", "the first commit is served")

        with steady_requests(partial(fetch, address, 30, "/")) as pages:
            repository.push("Good", {"version": "v1\n", "key": "key1\n", "motd": "motd1\n"})
            reported(2)
            ran = second.pyswarm("service", "inspect", "--format", "{{json .Spec.TaskTemplate}}", "shop_web")
            typo = repository.push("Syntax error", {"compose.yml": "services: [\n"})
            reported(3)
            if page:
                visit(page, "/stacks/shop")
                gitops_web_ui.see_broken_commit(page, typo, "compose.yml:2")
            waiting = ("notification", "ls", "--format", "{{.Waiting}}")
            until(lambda: try_cli(second, *waiting) == "0\n0\n", "the deliveries are recorded")

            deploys.status = 503  # a message that is accepted just as its leader dies is sent again
            unbuildable = repository.push(
                "Failing build", {**good, "Dockerfile": dockerfile + "RUN echo no compiler; exit 7\n"}
            )
            leader = until(lambda: deploying(swarm, unbuildable), "the leader begins the commit")
            if full:
                assert leader == first, "the stack and the requests avoid only this machine"
                first.kill()
            else:
                pid = supervisor.holder(leader.run / "manager.lock")
                assert pid, "the leader's manager is running"
                os.kill(pid, signal.SIGKILL)
            deploys.status = 200
            reported(4)
            if page:
                gitops_web_ui.see_broken_commit(page, unbuildable, "no compiler")

            repository.push("Crash", {**good, "compose.yml": compose("echo no database; exit 3", first)})
            reported(5)
            assert fetch(address, 30, "/") == "v1 key1 motd1"
            fix = {**good, "version": "v5\n", "key": "key5\n", "motd": "motd5\n"}
            if page:
                # The build waits until its connection is closed. Another node may build this commit again later.
                with socket.create_server((host, 0)) as gate:
                    step = f"RUN echo compiling; nc {host} {gate.getsockname()[1]} || true\n"
                    repository.push("Fix", {**fix, "Dockerfile": dockerfile + step})
                    gitops_web_ui.watch_build(page, repository.url)
                    gate.accept()[0].close()
            else:
                repository.push("Fix", fix)
            reported(6)
            assert fetch(address, 30, "/") == "v5 key5 motd5"

            if page:
                gitops_web_ui.read_history(page)
                gitops_web_ui.roll_back(page)
            else:
                second.pyswarm("stack", "rollback", "shop", "2")
            assert fetch(address, 30, "/") == "v1 key1 motd1"
            reported(7)
        print(pages, *(f"{each['title']}\n{each['message']}" for each in deploys.messages), sep="\n\n")
        assert set(pages) <= {"v0 key0 motd0", "v1 key1 motd1", "v5 key5 motd5"}
        assert (
            second.pyswarm("service", "inspect", "--format", "{{json .Spec.TaskTemplate}}", "shop_web") == ran
        )
        assert second.pyswarm("stack", "git", "ls", "--format", "{{.State}}") == "paused\n"
        assert deploys.titles == [
            "shop: revision 1 is live",
            "shop: revision 2 is live",
            f"shop: commit {typo[:7]} cannot be deployed",
            f"shop: commit {unbuildable[:7]} cannot be deployed",
            "shop: revision 3 failed",
            "shop: revision 5 is live",
            "shop: revision 6 is live",
        ]
        for message, cause in zip(
            deploys.messages[2:5], ("compose.yml:2", "no compiler", "no database"), strict=True
        ):
            assert cause in message["message"]
        if not full:
            return

        down = f"Node {first.name} is down"
        until(lambda: incidents.titles, "the lost node is reported", TIMEOUT)
        first.start()
        second.pyswarm(
            "service",
            "create",
            "-d",
            "--name",
            "api",
            "--restart-delay",
            "1s",
            "shop-web",
            "sh",
            "-c",
            "echo bad key; exit 1",
        )
        second.pyswarm("swarm", "update", "--ui-addr", ":8443")
        second.pyswarm("stack", "deploy", "--git", repository.url, "--follow", "--poll", "0s", "shop")
        secret = second.pyswarm("stack", "git", "webhook", "shop").split()[-1]
        repository.push("Announced", {**good, "version": "v6\n"})
        until(lambda: call_webhook(second, secret), "the webhook is accepted")
        until(lambda: fetch(address, path="/") == "v6 key5 motd5", "the announced commit is served", TIMEOUT)
        until(
            lambda: len(incidents.titles) >= 3, "the node's return and the crash loop are reported", TIMEOUT
        )
        print(*(f"{each['title']}\n{each['message']}" for each in incidents.messages), sep="\n\n")
        assert sorted(incidents.titles) == [down, f"Resolved: {down}", "Service api keeps crashing"]
        assert any("bad key" in each["message"] for each in incidents.messages)
