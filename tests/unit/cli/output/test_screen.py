"""Tables, log prefixes and live views on a terminal."""

import pytest

from cli.commands.volume import REPLICA_LAYOUT
from cli.output import live, screen
from cli.output.screen import coloured, fit_to_width
from cli.output.table import formatted, row
from pyswarm.api import LogMessage
from pyswarm.objects import Task
from pyswarm.remote.log_lines import ShortPrefix
from pyswarm.specs import STACK_LABEL
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason
from tests.unit import stack_releases
from tests.unit.stack_releases import service, write

NODES = [
    "ID  \tHOSTNAME\tSTATUS\tAVAILABILITY\tMANAGER STATUS",
    "2zn1cddex0pybys866qip25js *\tm1\tDown\tActive\tLeader",
]
CAUSE = "port 8080/tcp of this node is in use by nginx (pid 812), so the container cannot be given its ports"


@pytest.mark.parametrize(
    ("columns", "start"),
    [(80, "2zn1cddex0pybys866qip25js *  m1"), (70, "2zn1cddex0py *  m1"), (50, "m1 *  ")],
)
def test_ids_are_shortened_and_then_dropped(columns: int, start: str) -> None:
    header, row = fit_to_width(NODES, columns)
    assert row.startswith(start) and row.split()[-3:] == ["Down", "Active", "Leader"]
    assert len(header) <= columns


def test_a_containers_name_loses_its_task_id() -> None:
    table = ["CONTAINER ID\tSTATUS\tNAMES", f"{'a' * 12}\tUp 2 minutes\tshop_web.2.{'a' * 25}"]
    assert fit_to_width(table, 50)[1].split() == ["a" * 12, "Up", "2", "minutes", "shop_web.2"]


def test_long_texts_are_truncated_but_names_and_causes_are_whole() -> None:
    name = "a_long_name_of_a_service"
    table = ["ID\tNAME\tIMAGE\tERROR\tPORTS", f"1\t{name}\t{'i' * 60}\t{CAUSE}\t", "2\tweb\timage\t\t"]
    header, first, *cause, second = shown = fit_to_width(table, 80)
    assert max(map(len, shown)) <= 80
    assert header.split() == ["NAME", "IMAGE"], "there are no ports"
    assert first.startswith(name) and first.count("…") == 1
    assert " ".join(map(str.strip, cause)) == CAUSE
    assert second.split() == ["web", "image"]


def test_a_row_that_does_not_fit_is_wrapped() -> None:
    image, name = f"registry.example.com/{'i' * 40}:1.4", "analytics-production_event-gateway.1"
    table = [
        "ID\tNAME\tIMAGE\tNODE\tDESIRED STATE\tCURRENT STATE\tERROR",
        f"{'1' * 25}\t{name}\t{image}\tworker-eu-central-1a-07\tRunning\tRunning 2 minutes ago\t",
        f"{'2' * 25}\t{name}\t{image}\tworker-eu-central-1a-07\tShutdown\tFailed 3 minutes ago\tnon-zero exit (1)",
    ]
    shown = fit_to_width(table, 80)
    assert max(map(len, shown)) <= 80
    assert any(line.startswith(name) for line in shown), "names are not truncated"
    text = " ".join(shown)
    assert all(
        word in text for word in (":1.4", "worker-eu-central-1a-07", "Failed 3 minutes ago", "exit (1)")
    )


@pytest.mark.parametrize(("length", "last"), [(20, "BY"), (44, "BY"), (64, "SIZE")])
def test_a_volume_takes_one_line(length, last, monkeypatch) -> None:
    name = "a" * length
    rows = [row(Driver="local", Name=name, Node="m1", Size="41.3MB", LastWriter="shop_db.1 (running)")]
    assert "local" in formatted(rows, REPLICA_LAYOUT)
    monkeypatch.setattr(screen, "width", lambda: 80)
    header, line = formatted(rows, REPLICA_LAYOUT).splitlines()
    assert header.endswith(last) and name in line and len(line) <= 80 and "…" not in line


def test_bad_states_are_red(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("NO_COLOR", raising=False)
    assert coloured("m1  Down  Ready") == "m1  \x1b[31mDown\x1b[0m  Ready"
    monkeypatch.setenv("NO_COLOR", "1")
    assert coloured("m1  Down") == "m1  Down"


@pytest.mark.parametrize("command", ["ps", "history"])
def test_a_cause_is_clipped_only_for_scripts(swarm, project, monkeypatch, command) -> None:
    write(project, {"web": service()})
    swarm("stack", "deploy")
    monkeypatch.setattr(stack_releases, "reason", lambda *_, **__: reason(Code.PORT_IN_USE, detail=CAUSE))
    write(project, {"web": service(command="CRASH")})
    swarm("stack", "deploy", code=1)
    assert CAUSE not in swarm("stack", command, "project").stdout
    monkeypatch.setattr(screen, "width", lambda: 80)
    assert CAUSE not in swarm("stack", command, "project", "--format", "{{.Error}}").stdout
    shown = swarm("stack", command, "project").stdout
    assert CAUSE in " ".join(shown.split()) and max(map(len, shown.splitlines())) <= 80


@pytest.mark.parametrize(
    ("other_stack", "expected"),
    [("shop", ["web.1    | ", "agent.m1 | "]), ("blog", ["shop_web.1    | ", "blog_agent.m1 | "])],
)
def test_log_prefixes_are_short_and_aligned(other_stack: str, expected: list[str]) -> None:
    tasks = [
        Task(
            id=name,
            service_name=f"{stack}_{name}",
            service_labels={STACK_LABEL: stack},
            slot=slot,
            node_id="n",
        )
        for stack, name, slot in (("shop", "web", 1), (other_stack, "agent", 0))
    ]
    prefix = ShortPrefix([], tasks, {"n": "m1"})
    messages = [LogMessage(service_name=task.service_name, slot=task.slot, node_id="n") for task in tasks]
    assert list(map(prefix.of, messages)) == expected


def test_a_live_view_leaves_the_alternate_screen_when_interrupted(monkeypatch, capsys) -> None:
    monkeypatch.setattr(live, "is_terminal", lambda: True)
    monkeypatch.setattr("sys.stdout.isatty", lambda: True)
    with pytest.raises(KeyboardInterrupt), live.frames(once=False) as show:
        show("frame")
        raise KeyboardInterrupt
    assert capsys.readouterr().out == "\x1b[?1049h\x1b[H\x1b[Jframe\x1b[?1049l"
