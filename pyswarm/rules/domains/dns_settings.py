"""Validates the DNS provider's settings and its secret, and the node label that chooses a node's addresses."""

import re
from collections.abc import Iterator, Mapping
from ipaddress import ip_address

from pyswarm.errors import FieldProblem, Invalid
from pyswarm.plumbing import user_text
from pyswarm.rules.domains.syntax import is_plain_host
from pyswarm.specs import DnsSettings

ADDRESS_LABEL = "pyswarm.dns"
"""The node label that overrides which addresses of a node are published: `off`, `nat`, or a list of addresses."""
MAX_ZONES, MAX_TTL, MAX_SECRET_BYTES = 50, 86_400, 64 * 1024
_OPTION = re.compile(r"(?:export\s+|--)?([A-Za-z][A-Za-z0-9_-]*)\s*(?:=|:\s)\s*(.*)")
_TOKEN = re.compile(r"(?!(?i:.*auth[_-]token[=:]))[^\s=]{16,}=*")
_TSIG_KEY = re.compile(r"hmac-[\w.-]+:[^:\s]+:[^:\s]+")


def dns_problems(settings: DnsSettings) -> Iterator[FieldProblem]:
    def problem(name: str, text: str) -> FieldProblem:
        return FieldProblem(("dns", name), text)

    if not re.fullmatch(r"[a-z0-9]{1,32}", settings.provider):
        yield problem("provider", f"{settings.provider[:40]!r} is not a provider's name, such as cloudflare")
    if not 1 <= len(settings.zones) <= MAX_ZONES:
        yield problem("zones", f"name 1 to {MAX_ZONES} zones with --zone")
    for zone in settings.zones[:MAX_ZONES]:
        if not is_plain_host(zone):
            yield problem("zones", f"{zone[:253]!r} is not a zone: write a name such as example.com")
    if not 1 <= settings.ttl <= MAX_TTL:
        yield problem("ttl", "must be from 1s to 24h")


def provider_options(provider: str, data: bytes) -> Mapping[str, str]:
    """Parse the secret's lines, such as `auth_token=VALUE`. Lexicon's flags (`--auth-token=`), variables
    (`LEXICON_PROVIDER_AUTH_TOKEN=`) and YAML keys work too, and so does a token alone, or a TSIG key on a line
    of its own. Raises Invalid, without quoting the secret."""
    if len(data) > MAX_SECRET_BYTES:
        raise Invalid(f"the DNS provider's secret has more than {MAX_SECRET_BYTES} bytes")
    text = user_text.decode(data, "the DNS provider's secret")
    lines = {
        number: line
        for number, line in enumerate(map(str.strip, text.splitlines()), 1)
        if line not in ("", "---", f"{provider}:") and not line.startswith("#")
    }
    if not lines:
        raise Invalid("the DNS provider's secret is empty: it needs lines such as auth_token=TOKEN")
    options: dict[str, str] = {}
    for number, line in lines.items():
        if _TSIG_KEY.fullmatch(bare := _value(line)) or (len(lines) == 1 and _TOKEN.fullmatch(bare)):
            name, value = "auth_token", bare
        elif found := _OPTION.fullmatch(line):
            name, value = found[1].lower().replace("-", "_"), _value(found[2])
        else:
            raise Invalid(f"line {number} of the DNS provider's secret is not NAME=VALUE")
        if not value:
            raise Invalid(f"line {number} of the DNS provider's secret has no value")
        options[name.removeprefix(f"lexicon_{provider}_")] = value
    return options


def _value(text: str) -> str:
    """Remove a value's quotes, and a comment after it."""
    if quoted := re.fullmatch(r"""(["'])(.*?)\1(?:\s+#.*)?""", text):
        return quoted[2]
    return re.split(r"\s#", text)[0].rstrip()


def labelled_addresses(value: str) -> list[str]:
    """Parse the addresses in a node's ADDRESS_LABEL. Raises Invalid."""
    try:
        found = [ip_address(text) for text in re.split(r"[\s,]+", value.strip())]
    except ValueError:
        found = []
    if not found or "%" in value or any(ip.is_unspecified or ip.is_multicast for ip in found):
        raise Invalid(f"the label {ADDRESS_LABEL} must be off, nat, or IP addresses with commas between them")
    return [str(ip) for ip in found]


def zone_of(settings: DnsSettings | None, host: str) -> str:
    """Return the most specific of the provider's zones that contains the host, or ""."""
    zones = settings.zones if settings is not None else ()
    return max((zone for zone in zones if f".{host}".endswith(f".{zone}")), key=len, default="")
