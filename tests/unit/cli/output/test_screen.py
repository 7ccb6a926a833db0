"""Tables fit the terminal's width."""

from __future__ import annotations

import pytest

from cli.output.screen import coloured, fit_to_width
from cli.output.table import aligned

NODES = [
    "ID\tHOSTNAME\tSTATUS\tAVAILABILITY\tMANAGER STATUS",
    "2zn1cddex0pybys866qip25js *\tm1\tDown\tActive\tLeader",
]


def test_ids_are_shortened_first() -> None:
    wide, narrow = aligned(NODES), aligned(fit_to_width(NODES, 70))
    assert max(map(len, wide.splitlines())) > 70 >= max(map(len, narrow.splitlines()))
    assert "2zn1cddex0py * " in narrow
    assert fit_to_width(NODES, 200) == NODES


def test_long_texts_are_truncated_and_names_are_kept() -> None:
    name = "a_long_name_of_a_service"
    table = ["ID\tNAME\tIMAGE\tERROR\tPORTS", f"1\t{name}\t{'i' * 60}\t{'e' * 50}\t", "2\tweb\timage\t\t"]
    shown = aligned(fit_to_width(table, 80), 1).splitlines()
    assert max(map(len, shown)) <= 80
    assert shown[0].split() == ["ID", "NAME", "IMAGE", "ERROR"], "there are no ports"
    assert name in shown[1]
    assert shown[1].count("…") == 2


def test_a_row_that_does_not_fit_is_wrapped() -> None:
    image, name = f"registry.example.com/{'i' * 40}:1.4", "analytics-production_event-gateway.1"
    table = [
        "ID\tNAME\tIMAGE\tNODE\tDESIRED STATE\tCURRENT STATE\tERROR",
        f"{'1' * 25}\t{name}\t{image}\tworker-eu-central-1a-07\tRunning\tRunning 2 minutes ago\t",
        f"{'2' * 25}\t{name}\t{image}\tworker-eu-central-1a-07\tShutdown\tFailed 3 minutes ago\tnon-zero exit (1)",
    ]
    shown = aligned(fit_to_width(table, 80), 1).splitlines()
    assert max(map(len, shown)) <= 80
    assert any(line.startswith(f"{'1' * 12} {name}") for line in shown), "names are not truncated"
    text = " ".join(shown)
    assert all(
        word in text for word in (":1.4", "worker-eu-central-1a-07", "Failed 3 minutes ago", "exit (1)")
    )


def test_bad_states_are_red(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("NO_COLOR", raising=False)
    assert coloured("m1  Down  Ready") == "m1  \x1b[31mDown\x1b[0m  Ready"
    monkeypatch.setenv("NO_COLOR", "1")
    assert coloured("m1  Down") == "m1  Down"
