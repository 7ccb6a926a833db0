"""Decides what pyswarm may write to each of dns-lexicon's providers (ADR 0122). Does no I/O."""

from pyswarm.objects import Cluster, Reason
from pyswarm.specs import DnsSettings
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason

TESTED = ("cloudflare", "ddns", "desec", "digitalocean", "gandi", "hetzner", "porkbun", "powerdns", "route53")
"""The providers that pass the contract test in tests/integration/test_dns_providers.py."""
_HARM_OF_ANY_RECORD = {
    "duckdns": "any record overwrites the domain's only one of that type",
    "namecheap": "each change rewrites the whole zone without its mail setting, and a removal deletes similar names",
    "scaleway": "records are stored under a wrong name, although they are listed under the right one",
}
_HARM_OF_ADDRESSES = {
    **dict.fromkeys(
        ("linode", "linode4", "netcup"),
        "removing an address from the zone's own name removes it from all other names",
    ),
    "godaddy": "adding an address to the zone's own name can replace the addresses of all other names",
}
_LIMITS: dict[str, str] = dict.fromkeys(("azure", "vultr"), "the zone's own name cannot fail over")
"""Faults that cost no other record, and that show as the name's error."""


def harm(settings: DnsSettings, *, addresses: bool) -> Reason | None:
    """Return why pyswarm never writes challenges, or with `addresses` address records, to the provider."""
    if detail := _HARM_OF_ANY_RECORD.get(settings.provider):
        return reason(Code.DNS_PROVIDER_HARMFUL, provider=settings.provider, detail=detail)
    if addresses and (detail := _HARM_OF_ADDRESSES.get(settings.provider)):
        return reason(Code.DNS_ADDRESSES_HARMFUL, provider=settings.provider, detail=detail)
    return None


def stop_reason(cluster: Cluster | None, *, challenges: bool = False) -> Reason | None:
    """Return why the cluster does not write all that its settings ask for, or with `challenges`, not even those."""
    if cluster is None or (settings := cluster.spec.dns) is None:
        return None
    return cluster.dns_stop or harm(settings, addresses=not (challenges or settings.certificates_only))


def new_risk(current: DnsSettings | None, wanted: DnsSettings) -> Reason | None:
    """Return the risk that a user must accept if the wanted settings begin to give an untested provider addresses."""
    accepted = current is not None and current.provider == wanted.provider and not current.certificates_only
    if accepted or wanted.certificates_only or wanted.provider in TESTED or harm(wanted, addresses=True):
        return None
    detail = _LIMITS.get(wanted.provider, "a failover may fail, or delete other records")
    return reason(Code.DNS_PROVIDER_UNTESTED, provider=wanted.provider, detail=detail)
