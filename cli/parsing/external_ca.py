"""Parses the `--external-ca` flag."""

from collections.abc import Sequence

import click

from cli.parsing import text_input
from pyswarm.errors import Invalid
lazy from pyswarm.specs import ExternalCA
lazy from pyswarm.transport import pki

external_ca_option = click.option(
    "--external-ca",
    multiple=True,
    help="External CA that signs certificates: protocol=cfssl,url=https://...,cacert=FILE.",
)


def parse(text: str) -> ExternalCA:
    """Parse `protocol=cfssl,url=https://host:port/api/v1/cfssl/sign[,cacert=FILE]`, as in Docker. Raises Invalid."""
    given: dict[str, str] = {}
    for part in text.split(","):
        key, equals, value = part.partition("=")
        if not equals or key.strip().lower() not in ("protocol", "url", "cacert"):
            raise Invalid(
                f"--external-ca: {part!r} is not one of protocol=cfssl, url=https://..., cacert=FILE"
            )
        given[key.strip().lower()] = value.strip()
    if given.get("protocol", "") != "cfssl":
        raise Invalid(f"--external-ca {text}: specify protocol=cfssl, the only supported protocol")
    if not given.get("url", "").startswith("https://"):
        raise Invalid(f"--external-ca {text}: url= must begin with https://")
    cert = ""
    if file := given.get("cacert"):
        cert = text_input.read_pem(file, "--external-ca")
        pki.load_certificates(cert)
    return ExternalCA(url=given["url"], ca_cert=cert)


def external_cas(texts: Sequence[str]) -> tuple[ExternalCA, ...]:
    """Parse the values of `--external-ca`. Raises Invalid."""
    return tuple(map(parse, texts))
