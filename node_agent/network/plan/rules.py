"""nftables rules as values: chains, and the elements of named sets and maps."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field

TRANSIT = "up"
"""The name, in the overlay namespace, of the veth that leads to the host (the transit)."""
TO_HOST = "to_host"
"""The chain that forwards a connection to the host."""
TRANSIT_MARK = 1
"""The connection mark and routing table for connections that came in from the host."""
METADATA_MARK = 2
"""The mark of the packets that may go to a cloud's metadata service."""
_MAX_MAP = 0xFFFF


@dataclass(frozen=True, slots=True, kw_only=True)
class Ruleset:
    """The dynamic part of an nftables table: chains by name, and the elements of named sets and maps by key."""

    chains: Mapping[str, tuple[str, ...]] = field(default_factory=dict[str, tuple[str, ...]])
    elements: Mapping[str, Mapping[str, str]] = field(default_factory=dict[str, Mapping[str, str]])
    """Maps the name of each nftables set or map to its elements, as key and value ("" in a set)."""

    def with_elements(self, **elements: Mapping[str, str]) -> Ruleset:
        """Return a copy with these sets and maps, replacing any with the same names."""
        return Ruleset(chains=self.chains, elements={**self.elements, **elements})


def gateways_to_host(bridge: str, gateways: Iterable[str]) -> dict[str, str]:
    return {f'"{bridge}" . {gateway}': f"goto {TO_HOST}" for gateway in gateways}


def balance(targets: Sequence[str]) -> str:
    """Return the nftables expression that picks one of the addresses uniformly at random."""
    if len(targets) == 1:
        return targets[0]
    choices = ", ".join(f"{number} : {target}" for number, target in enumerate(targets[:_MAX_MAP]))
    return f"numgen random mod {min(len(targets), _MAX_MAP)} map {{ {choices} }}"


def merge(rulesets: Iterable[Ruleset]) -> Ruleset:
    """Merge the rulesets of all networks and ports into one."""
    chains: dict[str, tuple[str, ...]] = {}
    elements: dict[str, dict[str, str]] = {}
    for rules in rulesets:
        chains.update(rules.chains)
        for name, values in rules.elements.items():
            elements.setdefault(name, {}).update(values)
    return Ruleset(chains=chains, elements=elements)
