"""Prints the URLs of services' domains and any problems with them, and can wait until the domains are ready."""

from collections.abc import Callable, Iterable, Sequence

import click

from cli.app import current_app, warn
from cli.output.wrap import paragraph
from cli.reply import current_reply
from pyswarm.next_steps import steps_of
from pyswarm.rules.domains import descriptions, dns_status, domain_choices
from pyswarm.status.codes import Code
from pyswarm.status.notes import select_new
lazy from pyswarm.api import Domain
lazy from pyswarm.client import Client
lazy from pyswarm.objects import Reason
lazy from pyswarm.remote.changes import changes, read_until
lazy from pyswarm.specs import ServiceSpec

WAIT = 60.0
"""Seconds for which a command waits for certificates and proxies. The cluster keeps trying afterwards."""
_POLL = 0.1
_ABOUT_HOST = (Code.DNS_FOREIGN_RECORDS, Code.DNS_UNKNOWN_SETTINGS, Code.DNS_BLOCKED, Code.DNS_NAME_IN_USE)
"""The DNS problems whose text has the host as its subject."""


def explain(*domains: Domain) -> None:
    """Print why the domains are not ready, and what to do."""
    for line in record_problems(*domains):
        warn(line)


def record_problems(*domains: Domain) -> list[str]:
    """Add the domains' problems and remedies to the reply, and return their lines for a terminal. Domains with the
    same DNS problem share one explanation."""
    now, lines = current_app().now(), list[str]()
    groups: dict[tuple[str, str, str], list[Domain]] = {}
    for domain in domains:
        scope = "" if dns_status.domain_problem(domain) else domain.url + domain.service
        key = scope, descriptions.problem(domain), descriptions.remedy(domain, now)
        groups.setdefault(key, []).append(domain)
    for (_, problem, remedy), affected in groups.items():
        subject = ", ".join(domain.address for domain in affected)
        names_itself = len(affected) == 1 and _is_named_by_problem(affected[0])
        lines.append(paragraph(problem if names_itself else f"{subject}: {problem}", rest="  "))
        if remedy:
            lines.append(paragraph(remedy, "  > ", "    "))
        current_reply().warnings.append(f"{subject}: {problem}")
        current_reply().next_steps.extend(steps_of(remedy))
    return lines


def _is_named_by_problem(domain: Domain) -> bool:
    """Return whether the domain's DNS problem is about its whole address, which then needs no second mention."""
    problem = dns_status.domain_problem(domain)
    return problem is not None and problem.code in _ABOUT_HOST and problem.argument("host") == domain.address


def _is_pending(domain: Domain) -> bool:
    if domain.tls == "acme" and dns_status.is_blocked(domain):  # its certificate may never come
        return domain.probing or any(why.code == Code.PROXY_PENDING for why in domain.reasons)
    return domain.state == "pending" or domain.probing


async def wait_until_settled(
    client: Client,
    chosen: Callable[[Domain], bool],
    seconds: float = WAIT,
    *,
    pending: Callable[[Domain], bool] = _is_pending,
) -> Sequence[Domain]:
    """Return the chosen domains once none is pending or being probed, or after `seconds`."""
    listings = changes(client, client.domains, poll=_POLL, timeout=seconds, connected=False)
    domains = await read_until(listings, lambda domains: not any(map(pending, filter(chosen, domains))))
    return list(filter(chosen, domains))


async def show_addresses(
    client: Client,
    specs: Iterable[ServiceSpec],
    *,
    wait: bool,
    write: Callable[[str], None] = click.echo,
    known_notes: Sequence[Reason] = (),
) -> None:
    """Print the URLs of the services' domains. With `wait`, first wait a limited time until no domain is pending.

    A problem with a domain is printed as a warning rather than raised, because the services are running and the cluster
    keeps retrying.
    """
    names = {spec.name for spec in specs if spec.domains}
    if not names:
        return
    found = await wait_until_settled(client, lambda each: each.service in names, WAIT if wait else 0.0)
    explain_all(found, waited=wait, known_notes=known_notes)
    for domain in found:
        write(sentence(domain.service, domain.url, is_served(domain)))


def explain_all(
    domains: Sequence[Domain], *, waited: bool, hints: bool = True, known_notes: Sequence[Reason] = ()
) -> None:
    """Print the domains' problems and, with `hints`, the new choices that the cluster has made for them."""
    explain(
        *(
            each
            for each in domains
            if descriptions.needs_attention(each) or (waited and each.state == "pending")
        )
    )
    if not hints:
        return
    notes = [
        domain_choices.describe_port(domain.service, domain.address, domain.chosen_port)
        for domain in domains
        if waited and domain.chosen_port
    ]
    if any(domain.tls == "cluster" for domain in domains):
        notes.append(domain_choices.describe_cluster_ca())
    for note in select_new(notes, known_notes):
        warn(paragraph(f"note: {note.text}", rest="  "))


def is_served(domain: Domain) -> bool:
    return domain.state in ("ready", "warning") and dns_status.may_resolve(domain)


def sentence(service: str, address: str, served: bool) -> str:
    return f"{service} {'is' if served else 'will be'} at {address}"
