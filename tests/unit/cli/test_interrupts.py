"""The note after Ctrl-C names only work that the cluster may have begun."""

import asyncio
import io
from contextlib import suppress

import click
import pytest

from cli.app import App
from cli.commands import upgrade
from cli.interrupts import interrupt_note
from cli.output.status_line import StatusLine
from pyswarm.api import DeployRequest, DeployResponse, RemoveStackRequest, methods
from pyswarm.errors import Conflict, Disconnected, PermissionDenied, PyswarmError
from pyswarm.objects import Node
from pyswarm.operations.events import NodeUpgrading, UpgradeStage


async def answer(error=None):
    if error:
        raise error
    return DeployResponse()


@pytest.mark.parametrize(
    ("dry_run", "error", "note"),
    [
        (False, None, "The deploy continues in the cluster: see `pyswarm status shop`"),
        (False, asyncio.CancelledError(), "The deploy may continue"),
        (False, Disconnected(), "The deploy may continue"),
        (False, Conflict("busy"), "The removal continues"),
        (False, PermissionDenied("a viewer"), "The removal continues"),
        (True, None, "The removal continues"),
    ],
    ids=["accepted", "unanswered", "cut off", "conflict", "denied", "dry run"],
)
async def test_a_request_replaces_the_note_unless_it_started_nothing(dry_run, error, note):
    app = App()
    await app.started_work.record(methods.REMOVE_STACK, RemoveStackRequest(stack="blog"), answer())
    with suppress(PyswarmError, asyncio.CancelledError):
        await app.started_work.record(
            methods.DEPLOY, DeployRequest(stack="shop", dry_run=dry_run), answer(error)
        )
    assert note in interrupt_note(app)


def test_an_interrupted_installation_warns_that_it_rolls_back():
    app = App()
    event = NodeUpgrading(Node(id="n1"), UpgradeStage.INSTALLING)
    with click.Context(click.Command("upgrade"), obj=app):
        upgrade._render(StatusLine(io.StringIO(), app.clock), event, check=False)
    assert "or it rolls back" in interrupt_note(app)
