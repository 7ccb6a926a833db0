"""The progress display of builds and pulls."""

import asyncio
import os
import pty
import sys

import click
import pytest

from cli.app import App
from cli.output import deploy
from cli.output.activity import Activity, build_activity
from deployer import events
from pyswarm.api import BuildStep
from pyswarm.plumbing.clock import SystemClock
from tests.unit.build_events import event


def step(id: int, position: str, instruction: str, stage: str = "") -> BuildStep:
    return BuildStep(id=id, stage=stage, position=position, instruction=instruction)


def test_the_display_shows_the_current_step_its_last_line_and_the_time() -> None:
    state = Activity("Building web")
    first, make = step(1, "1/2", "FROM a"), step(2, "2/4", "RUN make everything", "2/3")
    for each in (
        event("started", first),
        event("output", first, "old"),
        event("started", make),
        event("output", make, "\x1b[31mcc\ta.c\x07"),
        event("output", make, ""),
    ):
        state.current.update(each)
    assert state.lines(75.9, 30) == ["Building web (1:15)", "  stage 2/3, step 2/4: RUN ma…", "  cc a.c"]
    state.current.update(event("started", step(3, "3/4", "USER app")))
    assert state.lines(0, 80)[1:] == ["  step 3/4: USER app"]


def test_the_display_returns_to_a_step_that_still_runs() -> None:
    state = Activity("Building web")
    slow, fast = step(1, "2/2", "RUN slow", "1/2"), step(2, "2/2", "RUN fast", "2/2")
    for each in (
        event("started", slow),
        event("started", fast),
        event("done", fast),
        event("stage_done", fast),
    ):
        state.current.update(each)
    assert state.lines(0, 80)[1:] == ["  stage 1/2, step 2/2: RUN slow"]


async def test_a_log_gets_one_line_per_step(capsys: pytest.CaptureFixture[str]) -> None:
    async with build_activity("Building web", SystemClock()) as show:
        first, second = step(1, "1/2", "FROM a"), step(2, "2/2", "RUN b")
        show(event("started", first))
        show(event("output", first, "output"))
        show(event("done", first))
        show(event("started", second))
        show(event("output", second, "STEP 1/2: x"))
    assert capsys.readouterr().err == "  step 1/2: FROM a\n  step 2/2: RUN b\n"


@pytest.mark.parametrize("slow", [True, False])
async def test_a_deploys_log_shows_a_slow_build_while_its_step_is_silent(capsys, monkeypatch, slow) -> None:
    monkeypatch.setattr(deploy, "_SLOW_BUILD", 0.01)
    monkeypatch.setattr("cli.output.activity._CACHE_DELAY", 0.01)
    with click.Context(click.Command("deploy"), obj=App()):
        async with deploy.deploy_display(hold_routine=True) as show:
            show(events.BuildStarted("web"))
            show(events.BuildProgress("web", event("started", step(1, "2/2", "RUN make -s")), ()))
            if not slow:
                show(events.BuildFinished("web"))
            await asyncio.sleep(0.02)
            assert capsys.readouterr().err == ("Building web\n  step 2/2: RUN make -s\n" if slow else "")


async def test_a_deploys_log_names_each_executed_step_once(capsys) -> None:
    base, install = step(1, "1/3", "FROM a", "1/2"), step(2, "2/3", "RUN install", "1/2")
    make, env = step(3, "3/3", "RUN make", "1/2"), step(4, "2/3", "ENV A=1", "2/2")
    output = [
        *(event("started", base), event("done", base), event("started", install), event("cached", install)),
        *(event("started", make), event("started", env), event("output", make, "cc a.c")),
        *(event("done", make), event("stage_done", make), event("done", env)),
        event("started", step(5, "3/3", "COPY --from=0 a /", "2/2")),
    ]
    with click.Context(click.Command("deploy"), obj=App()):
        async with deploy.deploy_display() as show:
            show(events.BuildStarted("web"))
            for each in output:
                show(events.BuildProgress("web", each, ()))
    assert capsys.readouterr().err.splitlines() == [
        "Building web",
        "  stage 1/2, step 3/3: RUN make",
        "  stage 2/2, step 3/3: COPY --from=0 a /",
    ]


async def test_a_terminal_is_redrawn_while_a_step_is_silent(monkeypatch: pytest.MonkeyPatch) -> None:
    screen, device = pty.openpty()
    monkeypatch.setenv("TERM", "xterm")
    with (
        os.fdopen(device, "w") as terminal,
        os.fdopen(screen, "rb", buffering=0),
        monkeypatch.context() as patch,
    ):
        patch.setattr(sys, "stderr", terminal)
        drawn = b""
        async with build_activity("Building web", SystemClock()) as show:
            show(event("started", step(1, "1/1", "RUN sleep 9")))
            while drawn.count(b"step 1/1: RUN sleep 9") < 2:
                drawn += await asyncio.to_thread(os.read, screen, 4096)
    assert b"Building web (0:" in drawn
