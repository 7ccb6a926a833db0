"""`pyswarm user sso`: connects an OpenID Connect provider, and maps its groups and addresses to roles."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any, BinaryIO, TypedDict

import click

from cli.app import current_app
from cli.output.answers import OwnCommand
from cli.output.results import Result
from cli.parsing import text_input
from cli.reply import can_ask
from pyswarm.api import SetUpSsoRequest
from pyswarm.errors import Invalid
from pyswarm.host import user_files
from pyswarm.plumbing import user_text
from pyswarm.rules.domains.sign_in import CALLBACK_PATH
from pyswarm.rules.users.sso import check_settings
from pyswarm.specs import SsoSettings
lazy from pyswarm.client import Client

Pairs = Sequence[tuple[str, str]]


class SingleSignOn(TypedDict):
    issuer: str | None
    client_id: str | None
    redirect_url: str | None
    groups: Mapping[str, str]
    emails: Mapping[str, str]


@click.command(cls=OwnCommand)
@click.option("--issuer", metavar="URL", help="The provider's issuer, such as https://accounts.google.com.")
@click.option("--client-id", help="The cluster's client id at the provider.")
@click.option(
    "--client-secret-file",
    type=click.File("rb"),
    help="Read the client secret from this file, or - for stdin.",
)
@click.option(
    "--group",
    "groups",
    nargs=2,
    multiple=True,
    metavar="GROUP ROLE",
    help="Give a group a role, such as operator=shop. guest opens only private domains; none removes the mapping.",
)
@click.option(
    "--email",
    "emails",
    nargs=2,
    multiple=True,
    metavar="ADDRESS ROLE",
    help="The same for a verified address or *@DOMAIN.",
)
@click.option(
    "--groups-claim", help="The claim with a person's groups, such as realm_access.roles. Default: groups."
)
@click.option(
    "--scope", "scopes", multiple=True, help="Request this scope instead of profile, email and groups."
)
@click.option("--cacert", type=click.File("rb"), help="Also trust the root certificates in this file.")
@click.option("--allow-http/--no-allow-http", default=None, help="Accept a provider without HTTPS.")
@click.option("--check", is_flag=True, help="Check the provider again.")
@click.option("--off", is_flag=True, help="Disconnect the provider, and sign its users out.")
def sso(
    client_secret_file: BinaryIO | None,
    groups: Pairs,
    emails: Pairs,
    cacert: BinaryIO | None,
    check: bool,
    off: bool,
    **provider: Any,  # `Any`: the values of SsoProvider's fields
) -> Result[SingleSignOn]:
    """Connect an OpenID Connect provider, for the web UI and for domains with `sign_in`.

    Without options, show the settings and the redirect address to register. Each option changes only its setting."""
    app = current_app()
    changes = {name: value for name, value in provider.items() if value not in (None, ())}
    if cacert:
        changes["cacert"] = text_input.decode_pem(user_files.read_stream(cacert, "--cacert"), "--cacert")
    is_change = bool(changes or groups or emails or client_secret_file or check)
    if off and is_change:
        raise click.UsageError("--off cannot be combined with other options")
    settings = app.run(lambda client: client.sso())
    request = SetUpSsoRequest()
    if is_change:
        old = settings or SsoSettings()
        wanted = SsoSettings(
            provider=replace(old.provider, **changes),
            groups=_mapped(old.groups, groups),
            emails=_mapped(old.emails, [(address.lower(), role) for address, role in emails]),
        )
        if not (wanted.provider.issuer and wanted.provider.client_id):
            raise click.UsageError("connect a provider first, with --issuer and --client-id")
        check_settings(wanted)
        is_new = (old.provider.issuer, old.provider.client_id) != (
            wanted.provider.issuer,
            wanted.provider.client_id,
        )
        secret = _client_secret(client_secret_file, needed=is_new)
        request = SetUpSsoRequest(settings=wanted, client_secret=secret, check=check)
    if is_change or off:
        settings = app.run(lambda client: client.set_up_sso(request)).sso
    return app.run(lambda client: _describe(client, settings))


def _mapped(current: Mapping[str, str], given: Pairs) -> dict[str, str]:
    """Return the mapping in which each given name has exactly the roles given for it."""
    roles: dict[str, list[str]] = {}
    for name, role in given:
        roles.setdefault(name, []).extend(role.split())
    changed = {**current, **{name: " ".join(listed) for name, listed in roles.items()}}
    return {name: text for name, text in changed.items() if text != "none"}


def _client_secret(file: BinaryIO | None, *, needed: bool) -> str:
    if file is None and needed and can_ask():
        return click.prompt("Client secret", hide_input=True, err=True).strip()
    option = "--client-secret-file"
    secret = user_text.decode(user_files.read_stream(file, option), option).strip() if file else ""
    if (file or needed) and not secret:
        raise Invalid("the client secret is missing: give it with --client-secret-file FILE, or - for stdin")
    return secret


async def _describe(client: Client, settings: SsoSettings | None) -> Result[SingleSignOn]:
    cluster = (await client.info()).cluster
    host = cluster.spec.ui_domain if cluster else None
    shown = settings or SsoSettings()
    data = SingleSignOn(
        issuer=shown.provider.issuer or None,
        client_id=shown.provider.client_id or None,
        redirect_url=f"https://{host}{CALLBACK_PATH}" if host else None,
        groups=shown.groups,
        emails=shown.emails,
    )
    message = f"Single sign-on is {'on' if settings else 'off'}."
    lines = (
        [f"Provider:          {data['issuer']}", f"Client id:         {data['client_id']}"]
        if settings
        else [message]
    )
    notes: list[str] = []
    if host:
        lines.append(f"Redirect address:  {data['redirect_url']}")
    else:
        notes.append("It needs a domain for the web UI: run `pyswarm swarm update --ui-domain HOST`.")
    for label, mapping in (("Group:", shown.groups), ("Address:", shown.emails)):
        lines += (f"{label:19}{name} -> {mapping[name]}" for name in sorted(mapping))
    if settings and not (settings.groups or settings.emails):
        notes.append("Nobody can sign in through it yet: add --group GROUP ROLE or --email ADDRESS ROLE.")
    return Result(message, data, "\n".join(lines), notes=notes)
