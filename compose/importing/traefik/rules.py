"""Parses a router's rule into the hosts and paths that it can match."""

import re
from collections import deque
from dataclasses import dataclass
from functools import cached_property
from itertools import takewhile
from operator import eq

from compose.importing.traefik.settings import VARIABLE, canonical, has_variable

MAX_LENGTH, MAX_MATCHES, MAX_DEPTH = 8192, 200, 20
EXACT_PATH = "an exact Path"
_STRING = r'`[^`]*`|"[^"]*"'
_TOKEN = re.compile(rf"\w++\s*\((?:{_STRING}|[\s,])*\)|&&|\|\||\w+|\S")
_ANY_HOST = re.compile(r"\^?\.[*+]\$*|\{\w+:\.[*+]\}")


@dataclass(frozen=True)
class Match:
    """One alternative of a rule. It matches no request outside its host and path prefix."""

    host: str = ""
    """Empty for any host."""
    path: str = "/"
    condition: str = ""
    """A further condition, which a domain cannot express."""

    @cached_property
    def host_key(self) -> str:
        return canonical(self.host).rstrip(".")

    def covers(self, other: Match) -> bool:
        """Return whether this is certain to match all the requests of `other`."""
        return (
            self.host_key in ("", other.host_key) and not self.condition and other.path.startswith(self.path)
        )

    def may_share_host(self, other: Match) -> bool:
        """Return whether some values of the variables make the hosts equal."""
        if not self.host or not other.host:
            return True
        if "$" not in self.host + other.host:
            return self.host_key == other.host_key
        hosts = [re.findall(r"\$\{\w+\}|.", match.host_key) for match in (self, other)]
        for _end in ("left", "right"):
            shared = sum(takewhile(bool, map(eq, hosts[0], hosts[1], strict=False)))
            hosts = [host[shared:][::-1] for host in hosts]
        if not all(hosts):
            return not any(hosts)
        return all(any(has_variable(host[end]) for host in hosts) for end in (0, -1))

    def may_share_path(self, other: Match) -> bool:
        paths = [match.path.partition("$")[0] for match in (self, other)]
        return max(paths).startswith(min(paths))


def parse_rule(rule: str) -> list[Match]:
    """Return a rule's alternatives. A rule that cannot be read may match any request."""
    tokens = deque[str](_TOKEN.findall(rule) if len(rule) <= MAX_LENGTH else ())
    try:
        matches = _alternatives(tokens, 0)
    except IndexError, ValueError:
        matches = []
    return matches if matches and not tokens else [Match(condition="a missing, variable or unreadable rule")]


def _alternatives(tokens: deque[str], depth: int) -> list[Match]:
    finished: list[Match] = []
    current = _operand(tokens, depth)
    while tokens and tokens[0] in ("&&", "||"):
        operator, operand = tokens.popleft(), _operand(tokens, depth)
        if len(finished) + len(current) * len(operand) > MAX_MATCHES:
            raise ValueError("too many alternatives")
        if operator == "&&":
            current = [_both(left, right) for left in current for right in operand]
        else:
            finished, current = finished + current, operand
    return finished + current


def _operand(tokens: deque[str], depth: int) -> list[Match]:
    token = tokens.popleft()
    if depth > MAX_DEPTH:
        raise ValueError("nested too deep")
    if token == "!":
        _operand(tokens, depth + 1)
        return [Match(condition="a negation")]
    if token == "(":
        matches = _alternatives(tokens, depth + 1)
        if tokens.popleft() == ")":
            return matches
    elif arguments := re.findall(_STRING, token):
        return [_matcher(token.partition("(")[0].strip(), argument[1:-1]) for argument in arguments]
    raise ValueError("expected a matcher")


def _matcher(name: str, argument: str) -> Match:
    kind, literal = name.lower(), VARIABLE.sub("", argument)
    if kind in ("host", "hostheader") and "*" not in literal:
        return Match(host=argument)
    if kind == "hostregexp" and _ANY_HOST.fullmatch(argument):
        return Match()
    if kind in ("path", "pathprefix"):
        if "{" in literal:
            return Match(path=argument.partition("{")[0], condition="a path pattern")
        return Match(path=argument, condition=EXACT_PATH if kind == "path" else "")
    return Match(condition=name)


def _both(left: Match, right: Match) -> Match:
    shorter, longer = sorted((left.path, right.path), key=len)
    conflict = (left.host and right.host) or not (shorter == "/" or longer.startswith(shorter))
    conditions = [left.condition, right.condition, "two hosts or paths at once" if conflict else ""]
    condition = min(filter(None, conditions), key=lambda text: text == EXACT_PATH, default="")
    return Match(left.host or right.host, longer, condition)
