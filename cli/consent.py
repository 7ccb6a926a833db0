"""Shows the risks that the leader finds in a command's writes, asks about them at a terminal, and defines the options
that accept them. Every connection of the command line gets this."""

import sys
from collections.abc import Sequence
from dataclasses import replace

import click

from cli.lazy import option_set
from cli.reply import can_ask, current_reply
lazy from pyswarm.api import ALL_RISKS
lazy from pyswarm.client import Client
lazy from pyswarm.objects import Reason
lazy from pyswarm.status.risks import (
    FORMER_NAMES,
    LEFT_DATA,
    RISK_NAMES,
    describe_unknown_name,
    select_questions,
)
lazy from pyswarm.status.wording import text_before_change
lazy from pyswarm.transport.consent import Consent

_ACCEPTS_ALL, _ACCEPTED = "accepts_all_risks", "accepted_risks"
"""The keys in click's `Context.meta` under which the options store their values."""


def accept_all_risks() -> None:
    """Let this command show its risks beforehand without asking, as a dry run should."""
    click.get_current_context().meta[_ACCEPTS_ALL] = True


def skips_question(context: click.Context, _: click.Parameter, value: bool) -> bool:
    """The callback of a flag that accepts all risks."""
    context.meta[_ACCEPTS_ALL] = value or context.meta.get(_ACCEPTS_ALL, False)
    return value


def _store_accepted(context: click.Context, _: click.Parameter, values: Sequence[str]) -> None:
    if not values:
        return
    names = dict.fromkeys(name.strip() for value in values for name in value.split(","))
    for name in names:
        if name not in RISK_NAMES and not context.resilient_parsing:
            click.echo(f"warning: {describe_unknown_name(name)}", err=True)
    context.meta[_ACCEPTED] = tuple(name for name in names if name in RISK_NAMES | FORMER_NAMES)


accept_option = click.option(
    "--accept",
    _ACCEPTED,
    metavar="RISK",
    multiple=True,
    callback=_store_accepted,
    expose_value=False,
    help="Go ahead despite the risk that a refusal has named.",
)
risk_options = option_set(
    accept_option,
    click.option(
        "-y",
        "--yes",
        is_flag=True,
        callback=skips_question,
        expose_value=False,
        help="Accept every risk without asking.",
    ),
)


def with_consent(client: Client) -> Client:
    """Return a client whose writes tell this command's user about their risks.

    Only a command with `--yes` asks about a risk that merely warns, so that a user can always skip that question."""
    context = click.get_current_context(silent=True)
    meta = context.meta if context else {}
    accepted = (ALL_RISKS,) if meta.get(_ACCEPTS_ALL) else meta.get(_ACCEPTED, ())
    ask = _ask if _has_terminal() else None
    return client.with_consent(Consent(_warn, ask, accepted, checks_first=_ACCEPTS_ALL in meta))


def for_next_change(client: Client) -> Client:
    """Return a client for a later change of the same command, for which `--accept` and earlier answers do not count."""
    click.get_current_context().meta.pop(_ACCEPTED, None)
    return with_consent(client)


def for_dry_run(client: Client) -> Client:
    """Return a client that prints no risk and asks nothing, but refuses where the real command would."""
    assert client.consent is not None
    ask = client.consent.ask and _ignore
    return client.with_consent(replace(client.consent, warn=_ignore, ask=ask))


def accepts_all_risks() -> bool:
    return click.get_current_context().meta.get(_ACCEPTS_ALL, True)


def will_ask() -> bool:
    """Return whether this command stops for an answer if it meets a risk."""
    return not accepts_all_risks() and _has_terminal()


def confirm_plan(client: Client, risks: Sequence[Reason]) -> None:
    """Have the user accept the risks of a plan that was just shown. A terminal asks once, even if there is none."""
    assert client.consent is not None
    asks_about_risks = bool(select_questions(risks, client.consent.acceptances))
    client.consent.announce(risks)
    if will_ask() and not asks_about_risks:
        click.confirm("Are you sure you want to continue?", abort=True, err=True)


def confirm_loss(warnings: Sequence[str], *, force: bool) -> None:
    """Print what a command puts at risk. At a terminal, ask whether to continue unless `force` is set."""
    current_reply().warnings.extend(warnings)
    for text in warnings:
        click.echo(f"warning: {text}", err=True)
    if warnings and not force and can_ask():
        click.confirm("Are you sure you want to continue?", abort=True, err=True)


def _has_terminal() -> bool:
    return can_ask() and sys.stderr.isatty()


def _ask(risks: Sequence[Reason]) -> None:
    confirm_loss([text_before_change(risk) for risk in risks], force=False)


def show_risks(risks: Sequence[Reason]) -> None:
    """Print the risks of a change that is only planned."""
    current_reply().risks.extend(risks)
    for risk in risks:
        click.echo(f"warning: {risk.text}", err=True)


def _warn(risks: Sequence[Reason]) -> None:
    current_reply().risks.extend(risks)
    for risk in risks:
        if risk.code not in LEFT_DATA:  # reported when the rollout ends, since a rollback may undo it
            click.echo(f"warning: {risk.text}", err=True)


def _ignore(risks: Sequence[Reason]) -> None:
    pass
