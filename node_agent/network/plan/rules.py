"""Packet rules as values: chains, and elements of named sets and maps."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field

TRANSIT = "up"
"""Name of the transit's end in the fabric."""
TO_HOST = "to_host"
"""The chain that sends a connection on to the host."""
TRANSIT_MARK = 1
"""Connection mark, and routing table, of what came in through the transit."""
_MAX_MAP = 0xFFFF


@dataclass(frozen=True, slots=True, kw_only=True)
class Ruleset:
    """The changing part of a packet rule table: chains by name, elements of named sets and maps by key."""

    chains: Mapping[str, tuple[str, ...]] = field(default_factory=dict[str, tuple[str, ...]])
    elements: Mapping[str, Mapping[str, str]] = field(default_factory=dict[str, Mapping[str, str]])
    """Set or map -> key -> value ("" in a set)."""

    def with_elements(self, **elements: Mapping[str, str]) -> Ruleset:
        """The same with these sets and maps, in place of those that it has of their names."""
        return Ruleset(chains=self.chains, elements={**self.elements, **elements})


def gateways_to_host(bridge: str, gateways: Iterable[str]) -> dict[str, str]:
    return {f'"{bridge}" . {gateway}': f"goto {TO_HOST}" for gateway in gateways}


def balance(targets: Sequence[str]) -> str:
    """The nftables expression that picks one of the addresses, each as often as the others."""
    if len(targets) == 1:
        return targets[0]
    choices = ", ".join(f"{number} : {target}" for number, target in enumerate(targets[:_MAX_MAP]))
    return f"numgen random mod {min(len(targets), _MAX_MAP)} map {{ {choices} }}"


def merge(rulesets: Iterable[Ruleset]) -> Ruleset:
    """One table out of the parts of all networks and ports."""
    chains: dict[str, tuple[str, ...]] = {}
    elements: dict[str, dict[str, str]] = {}
    for rules in rulesets:
        chains.update(rules.chains)
        for name, values in rules.elements.items():
            elements.setdefault(name, {}).update(values)
    return Ruleset(chains=chains, elements=elements)
