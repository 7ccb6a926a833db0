"""`pyswarm ui`: serve the web UI locally for as long as the command runs."""

import asyncio
import getpass
import os
import signal
import socket
import sys
import webbrowser
from collections.abc import Callable
from typing import TypedDict

import click
lazy from aiohttp import web

from cli.app import connected, current_app
from cli.interrupts import omit_interrupt_note
from cli.output.answers import OwnCommand, emit
from cli.reply import can_ask, wants_json
from pyswarm.errors import Conflict
lazy from cli.summaries import entrance
lazy from pyswarm.client import Client
lazy from web.app import application, serving
lazy from web.auth.authenticator import TokenAuth
lazy from web.routes import state


class Link(TypedDict):
    url: str
    """It works only once."""


@click.command(cls=OwnCommand, events=lambda: Link)
@click.option(
    "--port",
    default=0,
    type=click.IntRange(0, 65535),
    help="Port to listen on, on loopback (default: any free port).",
)
@click.option("--open/--no-open", "opens", default=True, help="Open a browser if one is available.")
@connected
async def ui(client: Client, port: int, opens: bool) -> None:
    """Open the cluster's web UI. It is served only to this machine, until you press Ctrl-C."""
    omit_interrupt_note()
    info = await client.info()  # fail early if the cluster is unreachable
    user, domain = info.user, info.cluster.spec.ui_domain if info.cluster else None
    listening = _listen(port)
    auth = TokenAuth(client, user.name, user.grants) if user else TokenAuth(client, getpass.getuser())
    web_app = application(auth, current_app().clock, entrance=entrance(info))
    runner = await serving(web_app)
    ended = asyncio.Event()
    loop = asyncio.get_running_loop()
    for number in (signal.SIGINT, signal.SIGTERM):
        loop.add_signal_handler(number, ended.set)
    try:
        await web.SockSite(runner, listening).start()
        number = listening.getsockname()[1]

        def invite() -> str:
            address = f"http://127.0.0.1:{number}/#token={auth.token()}"
            if wants_json():
                emit([Link(url=address)])
            else:
                click.echo(f"Web UI: {address}")
            state.invite(web_app, auth.owner)
            return address

        address = invite()
        _explain(number)
        if domain:
            click.echo(f"Users with a password can sign in at https://{domain}", err=True)
        if opens and not wants_json() and _has_browser():  # a browser would use up the script's link
            loop.run_in_executor(None, webbrowser.open, address)
        if can_ask():
            loop.add_reader(0, _on_enter, invite)
        await ended.wait()
    finally:
        await runner.cleanup()


def _listen(port: int) -> socket.socket:
    try:
        return socket.create_server(("127.0.0.1", port))
    except OSError as error:
        raise Conflict(f"cannot listen on port {port}: {error.strerror}") from None


def _explain(port: int) -> None:
    """Print usage hints, including an SSH tunnel command if the user is logged in remotely."""
    if os.environ.get("SSH_CONNECTION"):
        click.echo(f"From your own machine: ssh -L {port}:127.0.0.1:{port} {socket.gethostname()}", err=True)
    renew_hint = "Press Enter for a new link. " if can_ask() else ""
    click.echo(f"The link works only once. {renew_hint}Press Ctrl-C to stop.", err=True)


def _has_browser() -> bool:
    if sys.platform == "linux" and not (os.environ.get("DISPLAY") or os.environ.get("WAYLAND_DISPLAY")):
        return False
    try:
        webbrowser.get()
    except webbrowser.Error:
        return False
    return True


def _on_enter(invite: Callable[[], str]) -> None:
    """When the user presses Enter, call `invite` to print a new login URL for the web UI."""
    if os.read(0, 4096):
        invite()
    else:
        asyncio.get_running_loop().remove_reader(0)
