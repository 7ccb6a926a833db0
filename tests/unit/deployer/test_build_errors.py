"""A failed build's error quotes its output."""

import pytest

from compose.builds import Build
from deployer.builds.images import build_images
from node_agent.command_exchange import on
from pyswarm.api import BuildEvent, BuildStep
from pyswarm.api.node_commands import BuildImage
from pyswarm.errors import Invalid
from tests.unit.node_link import NodeLink

FAILING = BuildStep(id=1, stage="1/3", position="2/2", instruction="RUN npm ci")
NOISY = BuildStep(id=2, stage="2/3", position="2/2", instruction="RUN make")


async def test_another_stages_output_does_not_hide_the_cause() -> None:
    async def fail(request, exchange):
        for step, text in ((FAILING, "no lock file"), (NOISY, "\n".join(["cc"] * 20))):
            exchange.report(BuildEvent(kind="started", step=step))
            exchange.report(BuildEvent(kind="output", step=step, text=text))
        exchange.report(BuildEvent(kind="failed", step=FAILING))
        raise Invalid("exit status 1")

    empty = {"args": {}, "labels": {}, "additional_contexts": {}, "secrets": {}}
    build = Build(service="web", image="web", context="https://example.invalid/web.git", **empty)
    with pytest.raises(Invalid) as raised:
        await build_images(NodeLink(on(BuildImage, fail)).client, [build], print, logins={})
    assert (
        str(raised.value) == "services.web.build: exit status 1\n  [1/3] STEP 2/2: RUN npm ci\n  no lock file"
    )


async def test_neither_the_output_nor_the_error_repeats_a_secret() -> None:
    async def fail(request, exchange):
        step = BuildStep(id=1, instruction="RUN login stored-value")
        exchange.report(BuildEvent(kind="started", step=step))
        exchange.report(BuildEvent(kind="output", step=step, text="npm-token is refused"))
        exchange.report(BuildEvent(kind="failed", step=step))
        raise Invalid("login stored-value: exit status 1")

    inputs = {"args": {}, "labels": {}, "additional_contexts": {}, "secrets": {"npm": b"npm-token\n"}}
    build = Build(service="web", image="web", context="https://example.invalid/web.git", **inputs)
    client, events = NodeLink(on(BuildImage, fail)).client, []
    with pytest.raises(Invalid, match=r"\*\*\* is refused") as raised:
        await build_images(client, [build], events.append, logins={}, confidential=["stored-value"])
    shown = f"{events} {raised.value}"
    assert "npm-token" not in shown and "stored-value" not in shown
