"""Checks the settings for single sign-on. Does no I/O."""

import re
from urllib.parse import urlsplit

from pyswarm.errors import Invalid
from pyswarm.rules.domains.syntax import is_group_name
from pyswarm.rules.users.roles import check_grants, grants
from pyswarm.specs import SsoProvider, SsoSettings

MAX_MAPPINGS, MAX_TEXT, MAX_CACERT = 1000, 2048, 256 * 1024
_URL = re.compile(r"https?://[A-Za-z0-9.:\[\]_-]+(?:[/?][!-~]*)?")
_EMAIL = re.compile(r"(?:\*|[^\s*@]{1,64})@[^\s*@]{1,253}")


def check_settings(settings: SsoSettings) -> None:
    """Raise Invalid for the first problem."""
    _check_provider(settings.provider)
    if len(settings.groups) + len(settings.emails) > MAX_MAPPINGS:
        raise Invalid(f"at most {MAX_MAPPINGS} groups and addresses can be mapped")
    for group in (group for group in settings.groups if not is_group_name(group)):
        raise Invalid(f"{group[:64]!r} is not a group's name: use 1 to 255 printable characters")
    for email in settings.emails:
        if not (_EMAIL.fullmatch(email) and email.isprintable() and email == email.lower()):
            raise Invalid(f"{email[:64]!r} is not an address: write ann@mycompany.com or *@mycompany.com")
    for roles in (*settings.groups.values(), *settings.emails.values()):
        if not roles.split():
            raise Invalid("a mapping needs a role")
        check_grants(grants(roles.split()))


def _check_provider(provider: SsoProvider) -> None:
    check_url(provider.issuer, provider, "the issuer")
    if urlsplit(provider.issuer).query or "#" in provider.issuer:
        raise Invalid("the issuer cannot have a query or a fragment")
    scopes = " ".join(("openid", *provider.scopes))
    for name, text in (
        ("client id", provider.client_id),
        ("groups claim", provider.groups_claim),
        ("scope", scopes),
    ):
        if not (0 < len(text) <= MAX_TEXT and text.isprintable()):
            raise Invalid(f"the {name} must have 1 to {MAX_TEXT} printable characters")
    if len(provider.cacert) > MAX_CACERT:
        raise Invalid(f"--cacert must be at most {MAX_CACERT >> 10} KiB")


def check_url(url: str, provider: SsoProvider, subject: str) -> None:
    """Raise Invalid unless the leader may send the client secret to the URL, and a browser may be sent there."""
    try:
        is_valid = len(url) <= MAX_TEXT and _URL.fullmatch(url) and urlsplit(url).port != 0
    except ValueError:
        is_valid = False
    if not is_valid:
        raise Invalid(f"{subject} {url[:200]!r} is not a URL such as https://id.mycompany.com")
    if url.startswith("http:") and not provider.allow_http:
        raise Invalid(
            f"{subject} {url} does not use HTTPS, so anyone on the network could sign in as anyone: use https://, "
            "or accept that with --allow-http"
        )
