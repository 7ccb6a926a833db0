"""Asks for the unlock key of a cluster with autolock."""

import sys

import click

from cli.parsing import text_input
from cli.reply import can_ask
from pyswarm.errors import Invalid


def read_unlock_key() -> str:
    if can_ask():
        return click.prompt("Unlock key", hide_input=True, err=True).strip()
    if not sys.stdin.isatty() and (key := text_input.read_stdin_line().strip()):
        return key
    raise Invalid(
        "autolock is on, so this needs the unlock key: run the command on the manager, at a terminal or with the "
        "key on standard input"
    )
