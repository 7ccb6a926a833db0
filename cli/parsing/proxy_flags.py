"""Parses the flags of `swarm update` that name CDNs and load balancers."""

import ipaddress
from collections.abc import Iterator, Mapping, Sequence

from pyswarm.errors import Invalid
from pyswarm.specs import ProxySettings


def apply(current: ProxySettings | None, flags: Mapping[str, Sequence[str]]) -> ProxySettings:
    """Return the settings with the flags' ranges removed and then added. Raises Invalid."""
    current = current or ProxySettings()
    return ProxySettings(
        trusted_proxies=_edit(current.trusted_proxies, "trusted_proxy", flags),
        proxy_protocol_from=_edit(current.proxy_protocol_from, "proxy_protocol", flags),
    )


def _edit(current: Sequence[str], name: str, flags: Mapping[str, Sequence[str]]) -> tuple[str, ...]:
    flag = "--" + name.replace("_", "-")
    listed, removed = list(_ranges(flag, current)), set(_ranges(f"{flag}-rm", flags[f"{name}_rm"]))
    if unknown := removed.difference(listed):
        raise Invalid(t"{flag}-rm: {min(unknown)} is not in the list, which `pyswarm info` shows")
    kept = (cidr for cidr in listed if cidr not in removed)
    return tuple(dict.fromkeys((*kept, *_ranges(flag, flags[name]))))


def _ranges(flag: str, values: Sequence[str]) -> Iterator[str]:
    """Yield canonical CIDR ranges. A value may hold several, separated by commas or white space."""
    for value in values:
        for entry in value.removeprefix("\ufeff").replace(",", " ").split() or [value]:
            try:
                yield str(ipaddress.ip_network(entry, strict=False))
            except ValueError:
                raise Invalid(
                    f"{flag}: {entry[:64]!r} is not an IP address or a range such as 192.0.2.0/24"
                ) from None
