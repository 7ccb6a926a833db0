"""`pyswarm domain`: the services' domains, and the certificates for them."""

from dataclasses import replace
from typing import Annotated, Any, TypedDict

import click

from cli.app import connected, current_app, format_option, quiet_option, read_only
from cli.lazy import Entry, LazyGroup
from cli.output.answers import OwnCommand
from cli.output.domains import explain, record_problems, wait_until_settled
from cli.output.results import Listing, Result, Unhealthy, listing
from cli.output.table import Layout, row
from cli.parsing import text_input
from cli.parsing.parameters import DURATION
from pyswarm.objects import Secret
from pyswarm.plumbing.clock import rfc3339
from pyswarm.rules.domains import descriptions, dns_status
from pyswarm.rules.domains.syntax import canonical_host
lazy from pyswarm.client import Client
lazy from pyswarm.specs import AcmeSettings

LAYOUT = Layout(
    columns=("URL", "Service", "State", "Tasks", "Certificate", "Expires"),
    others=(
        "Host",
        "Path",
        "Stack",
        "TLS",
        "Issuer",
        "ExpiresAt",
        "Error",
        "Requests",
        "Errors",
        "DNS",
        "DNSZone",
        "DNSAddresses",
        "SignIn",
    ),
    headers={"SignIn": "SIGN-IN", "DNSZone": "DNS ZONE", "DNSAddresses": "DNS ADDRESSES"},
    quiet="URL",
)
DNS_LAYOUT = replace(
    LAYOUT.with_columns("URL", "Service", "State", "Tasks", "DNS", "Certificate", "Expires"),
    secondary=("Certificate", "Tasks", "Expires"),
)


@click.group(
    cls=LazyGroup,
    entries={
        "dns": Entry("cli.commands.domain_dns:dns", "Connect a DNS provider, or show its records"),
        "logs": Entry("cli.commands.domain_logs:logs", "Show the requests to some or all domains"),
    },
)
def domain() -> None:
    """Manage domains and their certificates."""


class RootCertificate(TypedDict):
    certificate: str


class Renewed(TypedDict):
    host: str
    expires_at: str


@domain.command("ls", cls=OwnCommand)
@format_option
@quiet_option("Only display URLs.")
@read_only
async def list_domains(client: Client, format: str, quiet: bool) -> Annotated[Result[Listing], LAYOUT]:
    """List domains, with their certificates and any problems."""
    now, found = current_app().now(), await client.domains()
    shown = [
        row(
            URL=each.url,
            Host=each.host,
            Path=each.path,
            Service=each.service,
            Stack=each.stack,
            State=each.state.capitalize(),
            Tasks=each.tasks,
            TLS=each.tls,
            Certificate=descriptions.certificate(each),
            Issuer=each.issuer,
            Expires=descriptions.expiry(each, now),
            ExpiresAt=rfc3339(each.not_after) if each.not_after else "",
            Error=descriptions.problem(each),
            Requests=each.requests,
            Errors=each.errors,
            DNS=dns_status.domain_state(each),
            SignIn=",".join(each.sign_in).replace("*", "any user"),
            DNSZone=each.dns_zone,
            DNSAddresses=",".join(each.dns_addresses),
        )
        for each in found
    ]
    layout = DNS_LAYOUT if any(each.dns_zone for each in found) else LAYOUT
    if any(each.sign_in for each in found):
        layout = layout.with_columns(*layout.columns, "SignIn")
    problems = record_problems(*filter(descriptions.needs_attention, found))
    return listing(shown, layout, format, quiet, () if format or quiet else problems)


@domain.command(cls=OwnCommand)
@connected
async def ca(client: Client) -> Result[RootCertificate]:
    """Print the root certificate of the cluster CA.

    The cluster CA signs the certificates of domains that no public CA would, such as shop.localhost or db.internal. To
    trust them, pass its root certificate to `curl --cacert`, or add it to a browser's trusted roots."""
    certificate = await client.domain_ca()
    return Result(data=RootCertificate(certificate=certificate), text=certificate)


@domain.command(cls=OwnCommand)
@click.argument("host")
@click.option("-d", "--detach", is_flag=True, help="Do not wait for the certificate.")
@connected
async def renew(client: Client, host: str, detach: bool) -> Result[Renewed] | Result:
    """Get a new certificate for a domain now.

    Certificates are renewed automatically. After a failed attempt, fix the cause and use this to retry immediately.
    Let's Encrypt issues at most five certificates a week for one name."""
    host = canonical_host(host)
    await client.renew_certificate(host)
    requested = Result(f"A new certificate for {host} is requested", text="")
    if detach:
        return requested
    found = (await wait_until_settled(client, lambda each: each.host == host and each.tls != "off"))[:1]
    for renewed in found:
        if renewed.attempt_failed or renewed.state == "pending":
            explain(renewed)
            return Result(f"{host} has no new certificate", text="", error=Unhealthy())
        return Result(
            f"{host} has a new certificate, which expires {descriptions.expiry(renewed, current_app().now())}",
            Renewed(host=host, expires_at=rfc3339(renewed.not_after)),
        )
    return requested


@domain.command(cls=OwnCommand)
@click.option("--directory", metavar="URL", help="URL of the CA's ACME directory; \"\" is Let's Encrypt.")
@click.option(
    "--cacert",
    metavar="FILE",
    help='PEM file with the root certificates for HTTPS to the directory; "" uses the system\'s.',
)
@click.option("--email", help="Contact address for the ACME account.")
@click.option("--eab-key-id", metavar="ID", help="Key id for external account binding.")
@click.option("--eab-secret", metavar="SECRET", help="Secret with the HMAC key for external account binding.")
@click.option("--profile", help="Certificate profile to order, if the CA offers several.")
@click.option(
    "--dns-command",
    metavar="PATH",
    help="Program on the managers that sets DNS-01 TXT records. It is run as PATH present|cleanup NAME VALUE.",
)
@click.option(
    "--dns-wait", type=DURATION, help="Extra time to wait for a new TXT record to reach all name servers."
)
@click.option(
    "--dns-always/--no-dns-always", default=None, help="Use DNS-01 for all names, not only for wildcards."
)
@connected
async def acme(client: Client, cacert: str | None, **given: Any) -> Result[AcmeSettings]:
    """Show or change the ACME CA that issues certificates.

    The default is Let's Encrypt, which needs no settings. Changing --directory reissues all ACME certificates."""
    changes = {name: value for name, value in given.items() if value is not None}
    if cacert is not None:
        changes["roots"] = text_input.read_pem(cacert, "--cacert") if cacert else ""
    if changes.get("eab_secret"):
        changes["eab_secret"] = (await client.get(Secret, changes["eab_secret"])).spec.name
    cluster = await client.cluster()
    settings = replace(cluster.spec.acme, **changes)
    if changes:
        await client.update(cluster, replace(cluster.spec, acme=settings))
    text = "\n".join(f"{name + ':':<13}{value}" for name, value in _settings(settings) if value)
    return Result(data=settings, text=text)


def _settings(settings: AcmeSettings) -> list[tuple[str, str]]:
    used_for = "all names" if settings.dns_always else "wildcards"
    return [
        ("Directory", settings.directory or "Let's Encrypt"),
        ("Roots", "from --cacert" if settings.roots else ""),
        ("Email", settings.email),
        ("Binding", settings.eab_key_id and f"{settings.eab_key_id}, with the secret {settings.eab_secret}"),
        ("Profile", settings.profile),
        ("DNS command", settings.dns_command and f"{settings.dns_command}, for {used_for}"),
        ("DNS wait", f"{settings.dns_wait:g}s" if settings.dns_wait else ""),
    ]
