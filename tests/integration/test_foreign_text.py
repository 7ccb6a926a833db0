"""Text from containers, images, commits, providers and other users controls no terminal and no chat."""

import io
import json
import re
import sys
import time
from dataclasses import replace

import click
import pytest
import requests
import yaml

from cli.output import terminal
from manager.dispatcher.registration import sanitized
from manager.domains.dns_records.zone import Record
from manager.notifications import deploys, send
from pyswarm import objects, specs
from pyswarm.api import LogMessage
from pyswarm.objects import TaskState
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason, with_error
from tests.no_route_out import only_loopback
from tests.unit.cli_manager import NODE, CliManager

pytestmark = [
    pytest.mark.root,
    pytest.mark.filterwarnings("ignore::DeprecationWarning"),
]  # Apprise's imports warn

CONTROLS = "MARK\nFORGED\rFORGED\x1b]52;c;eA==\x07\x1b[2J\x1b[8m\x9b2J\x08\x7f\x85FORGED\u2028\u202e\u2066"
MARKUP = "@channel @**all** &#64;here <!here> <at>ann</at> [a](http://a.test) <http://a.test|a> ```"
TEXT = f"{CONTROLS} {MARKUP}"
LABELS = {specs.STACK_LABEL: "shop", "note": TEXT, TEXT: "key"}


def assert_harmless(output: str) -> None:
    assert "MARK" in output
    for line in output.split("\n"):
        assert line.expandtabs().isprintable() and not line.startswith("FORGED"), output


def cluster_objects(now: float):
    container = specs.ContainerSpec(image="app", args=(TEXT,), labels=LABELS)
    spec = specs.ServiceSpec(
        name="shop_web",
        labels=LABELS,
        mode=specs.ServiceMode(replicas=1),
        task=specs.TaskSpec(container=container),
    )
    failed = objects.TaskStatus(state=TaskState.FAILED, timestamp=now, exit_code=3, container_id="c")
    yield objects.Cluster(id="c" * 25)
    yield objects.Node(
        id=NODE,
        spec=specs.NodeSpec(labels=LABELS),
        description=objects.NodeDescription(hostname="m1"),
        status=objects.NodeStatus(state=objects.NodeState.READY),
    )
    yield objects.Service(id="s", spec=spec, spec_version=1)
    task = objects.Task(
        id="t",
        meta=objects.Meta(created_at=now),
        service_id="s",
        service_name=spec.name,
        service_labels=LABELS,
        slot=1,
        node_id=NODE,
        spec=spec.task,
        spec_version=1,
        desired_state=TaskState.RUNNING,
        status=with_error(failed, reason(Code.UNHEALTHY, exit_code=1, output=TEXT), now),
    )
    yield objects.Service(id="up", spec=replace(spec, name="shop_up"), spec_version=1)
    running = objects.TaskStatus(state=TaskState.RUNNING, container_id="d")
    yield from (task, replace(task, id="u", service_id="up", service_name="shop_up", status=running))
    yield objects.Volume(
        id="v",
        node_id=NODE,
        backups=objects.VolumeBackups(at=now, trouble=TEXT),
        spec=specs.VolumeSpec(name="shop_db", labels=LABELS, backup=specs.BackupSpec(to="/b", secret="s")),
    )
    yield objects.Config(id="f", spec=specs.ConfigSpec(name="shop_conf", labels=LABELS, data=b"a\nb"))
    yield objects.StackRevision(
        id="r",
        stack="shop",
        number=1,
        state="failed",
        started_at=now,
        finished_at=now,
        applied_at=now,
        message=TEXT,
        commit_author=TEXT,
        reason=reason(Code.ERROR, detail=TEXT),
        output=TEXT,
    )
    yield objects.Channel(id="ops", error=TEXT)


@pytest.fixture(scope="module")
def swarm(tmp_path_factory):
    with CliManager(tmp_path_factory.mktemp("text"), objects=tuple(cluster_objects(time.time()))) as manager:
        manager.played.logs.append(LogMessage(task_id="t", service_id="s", data=f"{TEXT}\n".encode()))
        manager.played.answers["task.changes"] = [{"Kind": 0, "Path": TEXT}]
        yield manager


@pytest.mark.parametrize(
    "command",
    [
        "status",
        "status shop",
        "why",
        "why shop",
        "why shop_web",
        "ps -a --no-trunc",
        "service ps --no-trunc shop_web",
        "stack ps --no-trunc shop",
        "stack history shop",
        "notification ls",
        "container diff shop_up",
        "service inspect shop_web",
        "service inspect --pretty shop_web",
        "node inspect --pretty m1",
        "config inspect --pretty shop_conf",
        "volume ls --format table{{.Labels}}",
        'volume ls --format table{{"note"|.Label}}',
    ],
)
def test_a_view_shows_no_control_and_no_forged_line(swarm, command):
    assert_harmless(swarm(*command.split(), code=None).output)


def test_a_plan_shows_no_control_and_no_forged_line(swarm, tmp_path):
    file = tmp_path / "compose.yml"
    file.write_text("{name: shop, services: {web: {image: app}}}")
    assert_harmless(swarm("stack", "plan", "-p", "shop", str(file), code=None).output)


@pytest.mark.parametrize(
    ("format", "load"), [("json", json.loads), ("yaml", lambda text: yaml.safe_load(text)[0])]
)
def test_documents_keep_true_values(swarm, format, load):
    output = swarm("service", "inspect", "--format", format, "shop_web").stdout
    assert_harmless(output)
    assert load(output)["Spec"]["Labels"] == LABELS


def test_logs_and_piped_templates_keep_controls(swarm):
    assert TEXT.encode() in swarm("logs", "--raw", "shop_web").stdout_bytes
    assert "\rFORGED\x1b]52" in swarm("volume", "inspect", "--format", "{{.Labels.note}}", "shop_db").stdout


@pytest.mark.parametrize("encoding", ["utf-8", "ascii"])
@pytest.mark.parametrize("write", [print, click.echo])
def test_a_command_that_cleans_nothing_cannot_control_the_terminal(monkeypatch, write, encoding):
    screen = io.TextIOWrapper(io.BytesIO(), encoding)
    screen.isatty = lambda: True
    monkeypatch.setattr(sys, "stdout", screen)
    with terminal.guarded():
        write("\x1b[31mé\x1b[0m\x1b[8m\x1b[2J\x1b]0;a\x07\r\udc9b")
        terminal.control(sys.stdout, "\x1b[K")
    assert screen.buffer.getvalue().decode() == "\x1b[31mé\x1b[0m\\u001b]0;a\\u0007\\u000d\\udc9b\n\x1b[K"


def test_task_errors_and_dns_records_are_cleaned_for_every_client():
    status = sanitized(with_error(objects.TaskStatus(), reason(Code.UNHEALTHY, output=TEXT), 0))
    assert status.err == status.reason.text
    for text in (status.err, status.reason.arguments[0].value, str(Record("a.test", "TXT", TEXT))):
        assert_harmless(text)


@pytest.fixture
def notify(swarm, monkeypatch):
    """Yield a function that reports the failed deploy to a URL, and returns the payload that Apprise would post."""
    payloads = []

    def record(session, request, **options):
        payloads.append(json.loads(request.body))
        raise requests.ConnectionError

    def notify(url):
        notice = swarm.objects(lambda view: deploys.write_notice(view, *next(deploys.unreported(view, 0))))
        send.send(url, {"title": TEXT, "body": notice.body, "level": notice.level})
        return payloads[0]

    monkeypatch.setattr(requests.Session, "send", record)
    with only_loopback():
        yield notify


@pytest.mark.parametrize(
    "url",
    [
        "mmost://127.0.0.1/token",
        "slack://T1/B1/C1",
        f"discord://{'1' * 24}/{'t' * 64}",
        "gchat://space/key/token",
        "rocket://a/b@127.0.0.1",
        "workflow://127.0.0.1/flow/signature",
    ],
)
def test_a_chat_message_has_no_mention_or_disguised_link(notify, url):
    payload = json.dumps(notify(url)).replace("\\\\", "")
    assert "MARK" in payload
    assert not re.search(r"@[\w*]|&#64|<[!ah]|\]\(|u001b|u009b|u202e|\\nFORGED", payload)
    assert payload.count("```") == (2 if url.startswith(("mmost", "discord")) else 0)


def test_a_webhook_gets_markup_as_data(notify):
    message = notify("http://127.0.0.1/hook")["message"]
    assert_harmless(message)
    assert MARKUP in message
