"""Classifies another firewall's rules, and finds its default refusal: the first rule that refuses every new connection.

It reads nft's text, because the JSON output omits the arguments of iptables' matches, such as connection states."""

import re
from collections import Counter
from collections.abc import Iterator
from typing import NamedTuple

from node_agent.network.nft import Chains
from node_agent.network.plan.rules import TRANSIT

DOCKER_USER = "DOCKER-USER"
"""The chain in which administrators filter containers' packets."""
Place = tuple[str, int | None]
"""A chain and a rule's handle. None stands for the end of the chain."""
_EXTENSION = r'(?:xt (?:match|target) |# xt_)"?(?:NF)?(LOG|REJECT|comment)\b"?'
_ANNOTATION = (
    r' (comment|prefix|counter name) ".*?"(?= |$)| (comment|counter( packets \d+ bytes \d+)?)(?= |$)'
)
_RULE = re.compile(
    r"(?: ct state (?:\w+,|{ (?:\w+, )*)*new(?:, ?\w+)*(?: })?)?"  # holds for every new connection
    r"(?P<conditions>.*?)"
    r"(?P<log> log(?: (?:level|group|snaplen|queue-threshold|flags(?: tcp| ip)?) \S+)*)?"
    r"(?: (?P<verdict>accept|drop|reject|return|jump|goto)(?: with .*| (?P<target>[^\s}]+))?)?"
)


class Rule(NamedTuple):
    conditions: str
    """Includes all that is not understood, so that an unknown rule still applies to containers."""
    verdict: str | None
    """As nft names it, or `log` for a rule that only logs."""
    target: str | None


def classify_rule(text: str) -> Rule:
    text = re.sub(_EXTENSION, lambda name: name[1].lower(), text.removeprefix("policy "))
    parts = _RULE.fullmatch(re.sub(_ANNOTATION, "", " " + " ".join(text.split())))
    assert parts is not None  # any text can be the conditions
    return Rule(parts["conditions"].strip(), parts["verdict"] or (parts["log"] and "log"), parts["target"])


def is_exception(text: str, link: str = rf"\w+-{TRANSIT}") -> bool:
    return bool(re.fullmatch(rf'[io]ifname "{link}" (counter.* )?accept', text))


def is_docker_user_jump(text: str, link: str = rf"\w+-{TRANSIT}") -> bool:
    return bool(re.fullmatch(rf'[io]ifname "{link}" (counter.* )?jump {DOCKER_USER}', text))


def _walk_rules(chains: Chains, chain: str, jumps: list[Place]) -> Iterator[tuple[list[Place], Rule]]:
    for handle, text in chains.get(chain, {}).items():
        path, rule = [*jumps, (chain, handle)], classify_rule(text)
        if rule.target and not rule.conditions and rule.target != DOCKER_USER:
            yield from _walk_rules(chains, rule.target, path)
        elif text and not is_exception(text):
            yield path, rule
        if jumps and rule.verdict in ("return", "goto"):
            return  # only some packets see the rest, so a refusal there is a ban, as in an allow list


def trace_refusal(chains: Chains, base: str) -> list[tuple[list[Place], Rule]]:
    """Return the rules from `base` to its default refusal, if any, each with its path of unconditional jumps."""
    steps = list(_walk_rules(chains, base, []))
    for count, (_, rule) in enumerate(steps, 1):
        if rule.verdict in ("drop", "reject") and not rule.conditions:
            return steps[:count]
    return []


def _is_prelude(rule: Rule, in_shared_refusal: bool) -> bool:
    """Return whether `rule` only decides how the refusal after it logs or answers."""
    condition = re.sub(r"^(meta l4proto|ip protocol) \w+ ?", "", rule.conditions)
    if in_shared_refusal and rule.verdict == "drop":  # keeps noisy ports out of the log
        return bool(re.fullmatch(r"(tcp|udp) dport [-\d{}, ]+", condition))
    return rule.verdict == "log" or (rule.verdict == "reject" and not condition)


def place_exception(chains: Chains, base: str) -> Place | None:
    """Return where the default refusal begins. None if there is none, or if an exception could lift a ban."""
    rules = {(chain, classify_rule(text)) for chain, listed in chains.items() for text in listed.values()}
    callers = Counter(rule.target for chain, rule in rules if rule.conditions or chain != "INPUT")
    steps, place = trace_refusal(chains, base), None
    refusing = steps[-1][0][-1][0] if steps else None
    while steps:
        path, _ = steps.pop()
        previous_path, previous = steps[-1] if steps else ([], None)
        for chain, handle in path:
            if callers[chain] > 1:  # the other caller may be a ban
                break
            if (chain, handle) not in previous_path:
                place = chain, handle
                break
        if previous and not _is_prelude(previous, place is None and previous_path[-1][0] == refusing):
            break
    return place
