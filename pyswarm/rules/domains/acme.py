"""Validates the cluster's ACME settings."""

import re
from collections.abc import Iterator

from pyswarm.errors import FieldProblem, Invalid
from pyswarm.specs import AcmeSettings
lazy from pyswarm.transport.pki import load_certificates

MAX_DNS_WAIT = 3600.0


def acme_problems(settings: AcmeSettings, *, has_dns_provider: bool = False) -> Iterator[FieldProblem]:
    def problem(name: str, text: str) -> FieldProblem:
        return FieldProblem(("acme", name), text)

    if settings.directory and not re.fullmatch(r"https://[^\s/@]+(/\S*)?", settings.directory):
        yield problem("directory", f"{settings.directory!r} is not an https:// URL")
    if settings.email and not re.fullmatch(r"[^\s@,?]+@[^\s@,?]+", settings.email):
        yield problem("email", f"{settings.email!r} is not an email address")
    if settings.roots and not _has_certificates(settings.roots):
        yield problem("roots", "the --cacert file has no certificate in PEM form")
    if bool(settings.eab_key_id) != bool(settings.eab_secret):
        yield problem("eab_key_id", "external account binding needs both --eab-key-id and --eab-secret")
    if settings.dns_command and (not settings.dns_command.startswith("/") or "\0" in settings.dns_command):
        yield problem("dns_command", "must be the absolute path of a program on the managers")
    if settings.dns_always and not (settings.dns_command or has_dns_provider):
        yield problem(
            "dns_always", "DNS-01 challenges need --dns-command or a DNS provider (`pyswarm domain dns`)"
        )
    if not 0 <= settings.dns_wait <= MAX_DNS_WAIT:
        yield problem("dns_wait", "must be from 0s to 1h")


def _has_certificates(text: str) -> bool:
    try:
        return bool(load_certificates(text))
    except Invalid:
        return False
