"""`pyswarm domain dns`: connects a DNS provider, and shows the records that the cluster keeps there."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any, BinaryIO, TypedDict

import click

from cli.app import connected, warn
from cli.output.answers import OwnCommand
from cli.output.domains import explain, wait_until_settled
from cli.output.results import Result, Unhealthy
from cli.output.table import Layout, formatted, row
from cli.output.wrap import paragraph
from cli.parsing.parameters import DURATION
from cli.reply import current_reply
from pyswarm.api import DnsResponse, SetUpDnsRequest
from pyswarm.host import user_files
from pyswarm.next_steps import advised, steps_of
from pyswarm.rules.backups.rehearsal import is_rehearsal
from pyswarm.rules.domains import dns_status
from pyswarm.rules.domains.dns_providers import new_risk
from pyswarm.rules.domains.dns_settings import MAX_SECRET_BYTES
from pyswarm.rules.domains.syntax import canonical_host, wildcard_for
from pyswarm.specs import DnsSettings
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason
from pyswarm.status.wording import advice
lazy from pyswarm.client import Client
lazy from pyswarm.objects import Reason
lazy from pyswarm.remote.changes import changes, read_until

ADDRESSES = Layout(columns=("Node", "Address", "State"))
NAMES = Layout(columns=("Name", "State", "Addresses"))
WAIT = 20.0
"""Seconds for which the command waits for the first visit to the provider with new settings."""
_POLL = 0.2


class DnsState(TypedDict):
    settings: DnsSettings | None
    addresses: Sequence[Mapping[str, str]]
    names: Sequence[Mapping[str, str]]
    """These two have the rows of the tables."""


class TakenOver(TypedDict):
    records: Mapping[str, Sequence[str]]
    """The addresses that each name now points at."""


@click.command("dns", cls=OwnCommand)
@click.argument("provider", required=False)
@click.option(
    "--zone", "zones", multiple=True, help="Zone that pyswarm may change. Replaces the earlier ones."
)
@click.option("--secret", help="Secret with the provider's options, such as auth_token=TOKEN.")
@click.option(
    "--secret-file", type=click.File("rb"), help="File from which to create that secret; - is standard input."
)
@click.option("--ttl", type=DURATION, help="TTL of the records (default: 60s).")
@click.option(
    "--private-addresses/--public-addresses",
    default=None,
    help="Which of the nodes' addresses to publish (default: public).",
)
@click.option(
    "--certificates-only/--records",
    default=None,
    help="Use the provider only for DNS-01, or keep records too (default).",
)
@click.option(
    "--take-over", metavar="HOST", multiple=True, help="Replace the existing A and AAAA records of a domain."
)
@click.option(
    "--allow-untested", is_flag=True, help="Keep records at an untested provider, which may damage the zone."
)
@click.option("--resume", is_flag=True, help="Write again after other records were lost during a change.")
@click.option("--off", is_flag=True, help="Disconnect the provider. The records stay as they are.")
@connected
async def dns(
    client: Client,
    secret_file: BinaryIO | None,
    take_over: tuple[str, ...],
    off: bool,
    allow_untested: bool,
    resume: bool,
    **given: Any,
) -> Result[DnsState] | Result[TakenOver]:
    """Connect a DNS provider, or show its records.

    pyswarm then points each domain in the zones at the nodes that serve it, removes nodes that fail, and gets wildcard
    certificates. PROVIDER is a name from dns-lexicon. Tested are cloudflare, desec, digitalocean, gandi, hetzner,
    porkbun, powerdns, route53 and ddns (RFC 2136). Others serve only certificates unless you add --allow-untested, and
    those that are known to do harm are refused.

    Options that you leave out keep their values."""
    changes = {name: value for name, value in given.items() if value not in (None, ())}
    if allow_untested:
        changes.setdefault("certificates_only", False)
    sets_up = changes or secret_file or resume
    if off and (sets_up or take_over):
        raise click.UsageError("--off takes no other options")
    if take_over and sets_up:
        raise click.UsageError("use --take-over on its own, after changing the settings")
    state = await client.dns()
    if off:
        await client.set_up_dns(SetUpDnsRequest())
        message = "No DNS provider is connected. Existing records stay, and no longer follow the nodes."
        return Result(message, DnsState(settings=None, addresses=(), names=()))
    paused = is_rehearsal((await client.info()).cluster)
    if sets_up:
        request = _request(state.settings, changes, secret_file)
        risk = None if "certificates_only" in changes else new_risk(state.settings, request.settings)
        settings = replace(request.settings, certificates_only=True) if risk else request.settings
        state = await client.set_up_dns(
            replace(request, settings=settings, allow_untested=allow_untested, resume=resume)
        )
        if risk:
            current_reply().warnings.append(f"it is connected only for certificates, because {risk}")
            warn(
                paragraph(
                    f"warning: it is connected only for certificates, because {risk}. {advice(risk)}",
                    rest="  ",
                )
            )
        state = state if paused else await _settled(client)
    if not take_over:
        return await _describe(client, state, paused=paused)
    records: dict[str, Sequence[str]] = {}
    for host in map(canonical_host, take_over):
        records |= await _take_over(client, host)
    return Result(data=TakenOver(records=records))


def _request(
    current: DnsSettings | None, changes: dict[str, Any], secret_file: BinaryIO | None
) -> SetUpDnsRequest:
    if "provider" in changes:
        changes["provider"] = changes["provider"].lower()
    if "zones" in changes:
        changes["zones"] = tuple(
            canonical_host(z.strip()) for text in changes["zones"] for z in text.split(",")
        )
    if "ttl" in changes:
        changes["ttl"] = int(min(changes["ttl"], 1 << 30))
    settings = replace(current or DnsSettings(), **changes)
    if not settings.provider:
        raise click.UsageError(
            "name the provider, as in `pyswarm domain dns cloudflare --zone example.com --secret-file FILE`"
        )
    new = current is None or current.provider != settings.provider
    sources = ("secret" in changes) + (secret_file is not None)
    if sources > 1 or (new and not sources):
        raise click.UsageError("the provider needs either --secret or --secret-file")
    data = user_files.read_stream(secret_file, "--secret-file", MAX_SECRET_BYTES) if secret_file else b""
    if secret_file is not None and not data:
        raise click.UsageError("--secret-file is empty: it needs lines such as auth_token=TOKEN")
    return SetUpDnsRequest(settings=settings, secret_data=data)


async def _settled(client: Client) -> DnsResponse:
    """Return the state once each name has its records or a conflict. An error may be that of the old settings."""

    def is_settled(state: DnsResponse) -> bool:
        states = set(map(dns_status.name_state, state.names))
        return (
            bool(state.stopped) or not state.addresses or states.isdisjoint(("pending", "failed", "stopped"))
        )

    return await read_until(changes(client, client.dns, poll=_POLL, timeout=WAIT), is_settled)


async def _take_over(client: Client, host: str) -> dict[str, Sequence[str]]:
    """Return the name that has got records, with its addresses. Raises Unhealthy after it has explained a failure."""
    conflicts = {name.id: name.reason for name in (await client.dns()).names if not name.unused_since}
    name = host if host in conflicts else wildcard_for(host)
    conflict = conflicts.get(name)
    await client.take_over_dns_name(host)
    if name != host:
        warn(f"Taking over {name}, because {host} shares its records with all previews there")
    found = await wait_until_settled(client, lambda each: each.host == host, pending=dns_status.is_publishing)
    for domain in found[:1]:
        if any(why.code in dns_status.NAME_PROBLEMS for why in domain.reasons):
            explain(domain)
            raise Unhealthy
        click.echo(f"{name} points at {', '.join(domain.dns_addresses)}")
        if conflict is not None and conflict.code == Code.DNS_FOREIGN_RECORDS:
            warn(f"It had these records: {conflict.argument('records')}")
    return {name: found[0].dns_addresses} if found else {}


async def _describe(client: Client, state: DnsResponse, *, paused: bool) -> Result[DnsState]:
    data = DnsState(settings=state.settings, addresses=(), names=())
    if (settings := state.settings) is None:
        return Result(advised(t"No DNS provider is connected: see `pyswarm domain dns --help`."), data)
    kind = "private" if settings.private_addresses else "public"
    ttl = dns_status.ttl_text(settings.ttl, state.names)
    records = "only for certificates" if settings.certificates_only else f"{kind} addresses, {ttl}"
    text = (
        f"Provider: {settings.provider}, with the secret {settings.secret}\n"
        f"Zones:    {', '.join(settings.zones)}\n"
        f"Records:  {records}\n"
    )
    stopped = reason(Code.DNS_PAUSED) if paused else state.stopped
    notes = _record(stopped) if stopped else []
    # While it is paused, the stored names and addresses are those of the original cluster.
    if paused or settings.certificates_only:
        return Result(data=data, text=text, notes=notes)
    nodes = {node.id: node.hostname_or_id for node in await client.nodes()}
    addresses = [
        row(Node=nodes.get(each.node_id, ""), Address=each.id, State=dns_status.address_state(each, state))
        for each in state.addresses
    ]
    names = [
        row(Name=each.id, State=dns_status.name_state(each), Addresses=", ".join(each.published))
        for each in state.names
    ]
    for rows, layout in ((addresses, ADDRESSES), (names, NAMES)):
        if rows:
            text += f"\n{formatted(rows, layout)}"
    if not addresses:
        notes += _record(reason(Code.DNS_NO_ADDRESS))
    elif without := sorted(nodes[id] for id in nodes.keys() - {each.node_id for each in state.addresses}):
        notes.append(
            paragraph(
                f"These nodes have no {kind} address, run no proxy or are excluded: {', '.join(without)}"
            )
        )
    problems = ((dns_status.name_problem(name), name.id) for name in state.names if not state.stopped)
    for problem, host in {why.text: (why, host) for why, host in problems if why}.values():
        notes += _record(problem, host)
    for address in dns_status.unreachable_addresses(state):
        notes.append(paragraph(f"{address.id}: {advice(address.reason)}", rest="  "))
    return Result(data=DnsState(settings=settings, addresses=addresses, names=names), text=text, notes=notes)


def _record(problem: Reason, host: str = "") -> list[str]:
    """Add a problem and its remedy to the reply, and return their lines for a terminal."""
    remedy = advice(problem, name=host)
    current_reply().warnings.append(problem.text)
    current_reply().next_steps.extend(steps_of(remedy))
    return [paragraph(f"warning: {problem}", rest="  "), paragraph(remedy, "  > ", "    ")]
