"""A DNS provider's secret, from the user's file to lexicon's provider. Nothing here makes a request."""

from pathlib import Path

import pytest
from lexicon._private import discovery

from manager.domains.dns_records.process import adapters, catalog
from manager.domains.dns_records.process.errors import Refused, describe
from pyswarm.errors import Invalid
from pyswarm.rules.domains.dns_providers import TESTED, harm
from pyswarm.rules.domains.dns_settings import provider_options
from pyswarm.specs import DnsSettings

TOKEN = "Abc-123_def#456/ghi+789=="
TSIG = "hmac-sha256:key:c2VjcmV0c2VjcmV0cw=="


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
@pytest.mark.parametrize(
    "text",
    [
        f"auth_token={TOKEN}",
        f"# for the shop\r\n\r\n auth_token = {TOKEN} \r\n",
        f"auth_token={TOKEN}  # expires in May",
        f'auth_token="{TOKEN}" # the "shop" one',
        f"export LEXICON_CLOUDFLARE_AUTH_TOKEN='{TOKEN}'\n",
        f"--auth-token={TOKEN}",
        f"---\ncloudflare:\n  auth_token: {TOKEN}\n",
        f"{TOKEN}\r\n",
        f'"{TOKEN}" \r\n',
    ],
)
def test_a_file_is_read_as_users_save_it(text: str, encoding: str) -> None:
    assert provider_options("cloudflare", text.encode(encoding)) == {"auth_token": TOKEN}


def test_a_tsig_key_needs_no_name() -> None:
    options = provider_options("ddns", f"{TSIG}\nddns_server=2001:db8::53".encode())
    assert options == {"auth_token": TSIG, "ddns_server": "2001:db8::53"}


@pytest.mark.parametrize(
    ("data", "message"),
    [
        (b"# nothing\n", "is empty"),
        (b"LEXICON_CLOUDFLARE_AUTH_TOKEN=\n", "line 1 .* has no value"),
        (b'zone_id=1\nauth_token=""', "line 2 .* has no value"),
        (b"auth_token:hunter2hunter2", "line 1 .* is not NAME=VALUE"),
        (b'{"auth_token": "hunter2"}', "line 1 .* is not NAME=VALUE"),
        (b"auth_token=hunter2\xe9", "not UTF-8"),
        (b"hunter2" * 10_000, "more than 65536 bytes"),
    ],
    ids=lambda value: str(value)[:30],
)
def test_a_bad_file_is_refused_without_quoting_it(data: bytes, message: str) -> None:
    with pytest.raises(Invalid, match=message) as raised:
        provider_options("cloudflare", data)
    assert "hunter2" not in str(raised.value)


def test_every_provider_loads_or_names_its_missing_library() -> None:
    lacking = {}
    for name in catalog.names():
        try:
            assert catalog.typed_options(name, {}), name
        except Refused as error:
            lacking[name] = str(error)
    assert lacking.keys() <= {"gransy", "oci", "qcloud", "softlayer"}
    assert all(f"install dns-lexicon[{name}]" in text for name, text in lacking.items())
    guide = Path(__file__).parents[5] / "docs/guides/dns.md"
    assert f"The {len(catalog.names()) - len(adapters.ADAPTERS)} other providers" in guide.read_text()


@pytest.mark.parametrize(
    ("name", "options", "option", "expected"),
    [
        ("namecheap", {"auth_sandbox": "False"}, "auth_sandbox", False),
        ("namecheap", {"auth_sandbox": "true"}, "auth_sandbox", True),
        ("namecheap", {}, "auth_client_ip", "127.0.0.1"),
        ("rackspace", {"sleep_time": "0.5"}, "sleep_time", 0.5),
    ],
)
def test_an_option_reaches_its_provider_with_its_type(name, options, option, expected) -> None:
    provider = catalog.provider(name, catalog.typed_options(name, options), "example.com", 60)
    assert provider._get_provider_option(option) == expected


@pytest.mark.parametrize(
    ("length", "protocol", "expected"),
    [(24, None, "Untested"), (24, "rest", "Gandi"), (40, None, "Gandi"), (40, "rpc", "Untested")],
)
def test_a_connection_to_gandis_older_api_stays_with_it(
    length: int, protocol: str | None, expected: str
) -> None:
    assert (
        adapters.choose("gandi", {"auth_token": "x" * length, "api_protocol": protocol}).__name__ == expected
    )


@pytest.mark.parametrize(
    ("name", "options", "message"),
    [
        ("cloudflair", {}, "no such provider: did you mean cloudflare"),
        ("rfc2136", {}, "did you mean ddns"),
        ("auto", {}, "no such provider"),
        ("cloudflare", {"hunter2": "x"}, "unknown option: use auth_username, auth_token, zone_id$"),
        ("cloudflare", {"zone_id": "x"}, "needs a line auth_token="),
        ("ddns", {"auth_token": TSIG}, "needs a line ddns_server="),
        ("ddns", {"auth_token": "hunter2", "ddns_server": "::1"}, "hmac-sha256:KEYNAME:SECRET"),
        ("ddns", {"auth_token": TSIG, "ddns_server": "ns1.example.com"}, "must be an IP address"),
        ("powerdns", {"auth_token": "x", "pdns_server": "192.0.2.53:8081"}, "must be a URL"),
        ("hetzner", {"auth_token": "x" * 32}, "old DNS Console"),
        ("namecheap", {"auth_sandbox": "hunter2"}, "must be true or false"),
        ("rackspace", {"sleep_time": "hunter2"}, "must be a number"),
        ("ovh", {"auth_entrypoint": "hunter2"}, "must be one of ovh-eu, "),
    ],
)
def test_bad_options_get_a_clear_error(name: str, options: dict[str, str], message: str) -> None:
    with pytest.raises(Refused, match=message) as raised:
        catalog.typed_options(name, options)
        adapters.ADAPTERS[name].check(options)
    assert "hunter2" not in str(raised.value)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ('bad password pass?w/"rd', "bad password ***"),
        ('{"got": "pass?w\\/\\"rd"}', '{"got": "***"}'),
        ("GET /login/pass%3Fw%2F%22rd/1 gave 401", "GET /login/***/1 gave 401"),
        ("https://me:other@example.com/list?signature=abc\nfailed", "https://example.com/list failed"),
    ],
)
def test_an_error_hides_the_credentials_in_any_form(text: str, expected: str) -> None:
    assert describe(Refused(text), {"auth_password": 'pass?w/"rd', "sleep_time": "1"}) == expected


def test_the_tested_providers_have_adapters_and_no_alias_hides_a_harmful_one() -> None:
    def is_harmful(name: str) -> bool:
        return harm(DnsSettings(provider=name), addresses=True) is not None

    assert {*TESTED} == {*adapters.ADAPTERS} and "auto" not in catalog.names()
    for name in catalog.names():
        classes = discovery.load_provider_module(name).Provider.__mro__
        assert is_harmful(name) == any(is_harmful(cls.__module__.rpartition(".")[2]) for cls in classes), name
