"""Service specs with domains."""

from dataclasses import replace

from pyswarm.specs import Route


def routed(spec, *addresses, **options):
    pairs = (address.partition("/") for address in addresses)
    return replace(
        spec, domains=tuple(Route(host=host, path=f"/{path}", **options) for host, _, path in pairs)
    )
