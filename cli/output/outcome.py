"""Prints the closing lines of a successful deploy: its revision and the stack's addresses."""

import json
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import asdict, replace

import click

from cli.app import warn
from cli.output import domains, screen
from cli.output.wrap import paragraph
from cli.summaries import fetch_summary
from deployer.events import Rehearsed
from pyswarm.errors import PyswarmError
from pyswarm.identity.stack_names import member_key
from pyswarm.plumbing.concurrency import both
lazy from pyswarm.api import DeployResponse, Domain
lazy from pyswarm.client import Client
lazy from pyswarm.objects import Reason
lazy from pyswarm.rules.domains.addresses import Address


async def show_outcome(
    client: Client,
    stack: str,
    headline: str,
    *,
    wait: bool = False,
    brief: bool = False,
    docker_form: bool = False,
    known_notes: Sequence[Reason] = (),
) -> None:
    """Print `headline` and every address. With `wait`, first wait a limited time until no domain is pending.

    `brief` leaves out hints, and puts the addresses on the headline. Otherwise a pipe and Docker's form get a sentence
    for each address."""
    addresses, stack_domains = await both(_addresses(client, stack), _domains(client, stack, wait))
    domains.explain_all(stack_domains, waited=wait, hints=not brief, known_notes=known_notes)
    unready = {domain.url for domain in stack_domains if not domains.is_served(domain)}
    shown = [replace(a, note="not ready yet") if a.url in unready else a for a in addresses]
    columns = screen.width()
    if shown and brief and not docker_form:
        text = f"{headline}: {' '.join(map(str, shown))}"
        lines = [paragraph(text, rest="  ") if columns else text]
    elif columns and not docker_form:
        lines = [headline, *_aligned(stack, shown)]
    else:
        lines = [headline, *(domains.sentence(a.service, str(a), a.url not in unready) for a in addresses)]
    click.echo("\n".join(lines))


async def outcome_json(
    client: Client, stack: str, response: DeployResponse, rehearsed: Rehearsed | None
) -> str:
    """Return a deploy's outcome for programs. `url` is the first of `urls`, or None."""
    summary, revision = await fetch_summary(client, stack), response.stack_revision
    by_service = {
        service.short_name: [each.url for each in service.addresses] for service in summary.services
    }
    urls = [address.url for address in summary.addresses]
    outcome = {
        "stack": stack,
        "revision": revision.number if revision else None,
        "state": summary.state,
        "preview": summary.preview and asdict(summary.preview),
        "url": next(iter(urls), None),
        "urls": urls,
        "services": by_service,
        "rehearsal": rehearsed and asdict(rehearsed),
    }
    return json.dumps(outcome, indent=2)


def _aligned(stack: str, addresses: Sequence[Address]) -> list[str]:
    names = [member_key(stack, address.service) for address in addresses]
    width = max(map(len, names), default=0)
    return [f"  {name:<{width}}  {address}" for name, address in zip(names, addresses, strict=True)]


async def _addresses(client: Client, stack: str) -> Sequence[Address]:
    try:
        return (await fetch_summary(client, stack)).addresses
    except PyswarmError as error:  # the deploy has succeeded all the same
        warn(f"warning: cannot list the stack's addresses: {error}")
        return ()


async def _domains(client: Client, stack: str, wait: bool) -> Sequence[Domain]:
    seconds = domains.WAIT if wait else 0.0
    with suppress(PyswarmError):  # the deploy has succeeded, even if its domains cannot be read
        return await domains.wait_until_settled(client, lambda domain: domain.stack == stack, seconds)
    return ()
