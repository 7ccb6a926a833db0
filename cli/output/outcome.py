"""Makes the result of a command that has changed a stack: its revision and its addresses."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import TypedDict

from cli.app import show_warning
from cli.output import domains, screen
from cli.output.results import Result
from cli.output.wrap import paragraph
from cli.reply import wants_json
from cli.summaries import fetch_summary
from pyswarm.diagnosis.stacks import PreviewSummary, StackSummary, State
from pyswarm.errors import PyswarmError
from pyswarm.identity.stack_names import member_key
from pyswarm.plumbing.concurrency import both
lazy from deployer.events import Rehearsed
lazy from pyswarm.api import Domain
lazy from pyswarm.client import Client
lazy from pyswarm.objects import Reason
lazy from pyswarm.rules.domains.addresses import Address


class ChangedStack(TypedDict):
    stack: str
    revision: int | None
    state: State | None
    """None if it could not be read after the change."""
    preview: PreviewSummary | None
    url: str | None
    """The first of `urls`."""
    urls: Sequence[str]
    services: Mapping[str, Sequence[str]]
    """The URLs of each service."""


class Deployed(ChangedStack):
    rehearsal: Rehearsed | None


async def conclude(
    client: Client,
    stack: str,
    headline: str,
    *,
    revision: int | None = None,
    wait: bool = False,
    brief: bool = False,
    docker_form: bool = False,
    known_notes: Sequence[Reason] = (),
    notes: Sequence[str] = (),
) -> Result[ChangedStack]:
    """Return `headline` with every address. With `wait`, first wait a limited time until no domain is pending.

    `brief` leaves out hints, and puts the addresses on the headline. Otherwise a pipe and Docker's form get a sentence
    for each address."""
    summary, stack_domains = await both(_summary(client, stack), _domains(client, stack, wait))
    domains.explain_all(stack_domains, waited=wait, hints=not brief, known_notes=known_notes)
    addresses = summary.addresses if summary else ()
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
    return Result(headline, _describe(stack, revision, summary), text="\n".join(lines), notes=notes)


async def conclude_briefly(
    client: Client,
    stack: str,
    headline: str,
    *,
    revision: int | None = None,
    quiet: bool = False,
    notes: Sequence[str] = (),
) -> Result[ChangedStack]:
    """Like `conclude`, but a terminal gets only the headline, and with `quiet` nothing."""
    summary = await _summary(client, stack) if wants_json() else None
    return Result(headline, _describe(stack, revision, summary), text="" if quiet else None, notes=notes)


def _describe(stack: str, revision: int | None, summary: StackSummary | None) -> ChangedStack:
    urls = [address.url for address in (summary.addresses if summary else ())]
    services = summary.services if summary else ()
    newest = summary.revision.number if summary and summary.revision else None
    return ChangedStack(
        stack=stack,
        revision=revision or newest,
        state=summary.state if summary else None,
        preview=summary.preview if summary else None,
        url=next(iter(urls), None),
        urls=urls,
        services={service.short_name: [each.url for each in service.addresses] for service in services},
    )


def _aligned(stack: str, addresses: Sequence[Address]) -> list[str]:
    names = [member_key(stack, address.service) for address in addresses]
    width = max(map(len, names), default=0)
    return [f"  {name:<{width}}  {address}" for name, address in zip(names, addresses, strict=True)]


async def _summary(client: Client, stack: str) -> StackSummary | None:
    try:
        return await fetch_summary(client, stack)
    except PyswarmError as error:  # the deploy has succeeded all the same
        show_warning(f"cannot list the stack's addresses: {error}")
        return None


async def _domains(client: Client, stack: str, wait: bool) -> Sequence[Domain]:
    seconds = domains.WAIT if wait else 0.0
    with suppress(PyswarmError):  # the deploy has succeeded, even if its domains cannot be read
        return await domains.wait_until_settled(client, lambda domain: domain.stack == stack, seconds)
    return ()
