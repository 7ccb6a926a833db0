"""Chooses the candidates that can be published without opening a way around a restriction.

Traefik picks the matching router with the highest priority, and compares prefixes letter by letter. The proxy picks the
longest prefix of whole segments, so restricted prefixes get a final `*`.
Where variables leave the outcome open, the worse one counts."""

import math
import re
from collections import Counter
from collections.abc import Sequence

from compose.importing.traefik.routers import Candidate
from compose.importing.traefik.rules import EXACT_PATH
from compose.importing.traefik.settings import VARIABLE, canonical, has_variable

_LONGEST_VALUE = 253


def select(candidates: Sequence[Candidate]) -> list[Candidate]:
    """Return one candidate for each address, with its TLS options. Those that are refused get a `problem`."""
    live = [candidate for candidate in candidates if not _mark_if_hidden(candidate, candidates)]
    guards = [
        candidate
        for candidate in live
        if candidate.restrictions and not candidate.internal and not candidate.upgrades
    ]
    for candidate in live:
        if candidate.match.condition == EXACT_PATH and not candidate.problem:
            _widen_exact_path(candidate, live)
    serving = [candidate for candidate in live if not candidate.problem and not candidate.upgrades]
    chosen = _one_per_address(serving)
    # A refused route's requests fall to a shorter path, so the longer paths are decided first.
    for candidate in sorted(chosen.values(), key=lambda candidate: -len(candidate.match.path)):
        reasons = (_bypass(candidate, guard, chosen.get(guard.address)) for guard in guards)
        candidate.problem = next(filter(None, reasons), "") or _diversion(candidate, live)
    published = [candidate for candidate in chosen.values() if not candidate.problem]
    for plain in serving:
        if not plain.tls and not plain.problem:
            first = chosen[plain.address]
            if first is plain:
                first.options["tls"] = "off"
            elif first.tls and not any(_bypass(plain, guard, chosen.get(guard.address)) for guard in guards):
                first.options["https_redirect"] = False
    return published


def _widen_exact_path(exact: Candidate, live: Sequence[Candidate]) -> None:
    """Accept an exact path as a prefix if it only adds options to the routers that serve the paths below it."""
    others = [
        other
        for other in live
        if other is not exact and other.tls == exact.tls
        if other.match.may_share_host(exact.match) and other.match.may_share_path(exact.match)
    ]
    only_adds = not exact.options.keys() & {"redirect", "strip_prefix"} and all(
        not (other.problem or other.upgrades)
        and other.address != exact.address
        and (other.service, other.options.get("port")) == (exact.service, exact.options.get("port"))
        and other.restrictions <= exact.restrictions
        and other.options.items() <= exact.options.items()
        for other in others
    )
    if only_adds and any(other.match.covers(exact.match) for other in others):
        exact.dropped.append(f"{EXACT_PATH}: its options also apply below {exact.match.path}")
    else:
        exact.problem = f"it depends on {EXACT_PATH}, and a domain would also serve the paths below it"


def _one_per_address(serving: Sequence[Candidate]) -> dict[tuple[str, str], Candidate]:
    """Choose among the candidates of each address: HTTPS first, then the most restricted."""
    chosen: dict[tuple[str, str], Candidate] = {}
    for candidate in sorted(serving, key=lambda candidate: (not candidate.tls, -len(candidate.restrictions))):
        first = chosen.setdefault(candidate.address, candidate)
        if first is not candidate and (first.service, first.options) != (
            candidate.service,
            candidate.options,
        ):
            candidate.problem = f"router {first.router} has the same address"
            candidate.upgrades = first.tls and not candidate.tls
            if candidate.upgrades:
                first.dropped.append("its different route for plain HTTP, which now redirects to HTTPS")
    return chosen


def _mark_if_hidden(candidate: Candidate, candidates: Sequence[Candidate]) -> bool:
    """Return whether another router takes all of a candidate's requests, and if so record that as its problem."""
    for other in candidates:
        if other.public and other.match.covers(candidate.match) and _outranks(other, candidate):
            if other.upgrades:
                candidate.upgrades = True
            elif candidate.restrictions <= other.restrictions:
                candidate.problem = f"router {other.router} has a higher priority, and takes all its requests"
            else:
                continue  # a restriction is kept, even if Traefik never got to it
            return True
    return False


def _bypass(route: Candidate, guard: Candidate, replacement: Candidate | None) -> str:
    """Explain how `route` would get requests that `guard` restricts, or return "".

    `replacement` is the candidate that was chosen for the guard's address."""
    if (
        guard.restrictions <= route.restrictions
        or "redirect" in route.options
        or (route.tls and not guard.tls and guard.public)
    ):
        return ""
    same_service = route.service == guard.service
    same_host = guard.address[0] in ("", route.address[0])
    if not (
        same_host
        or (same_service and "redirect" not in guard.options and route.match.may_share_host(guard.match))
    ):
        return ""
    if not route.match.may_share_path(guard.match):
        return ""
    path, reason = guard.match.path, f"which router {guard.router} restricts"
    if not same_host:
        reason += " (a variable could make their hosts equal, so write its value in the rule)"
    if route.match.path.startswith(path) and _outranks(route, guard):
        widened = route.address[1] != route.match.path and route.address[1].startswith(path)
        return (
            f"it would also serve {route.address[1]}, {reason}: remove the final / of its prefix"
            if widened
            else ""
        )
    if replacement and not replacement.problem and guard.restrictions <= replacement.restrictions:
        if not same_host and guard.address[1] == route.address[1]:
            return ""  # a deploy refuses two domains with one address
        longer = guard.address[1] != route.address[1] and guard.address[1].startswith(route.address[1])
        if longer and (replacement.needs_wildcard or not guard.needs_wildcard):
            return ""
    return f"it would serve requests for {path}, {reason}"


def _diversion(route: Candidate, live: Sequence[Candidate]) -> str:
    """Explain how `route` would get another service's requests, or return "". That service may be a sign-in proxy."""
    for other in live:
        lost = other.problem and other.public and not other.internal and not other.upgrades
        overlaps = other.address[0] in ("", route.address[0]) and route.match.may_share_path(other.match)
        rival = other.service != route.service and other.tls == route.tls
        if lost and overlaps and rival and not _outranks(route, other):
            return f"it would get the requests that router {other.router} sends to {other.service}"
    return ""


def _outranks(one: Candidate, other: Candidate) -> bool:
    """Return whether Traefik prefers `one`, whatever values the variables have."""
    if one.tls != other.tls:
        return False
    return _priorities(one, other)[0] > _priorities(other, one)[1]


def _priorities(candidate: Candidate, rival: Candidate) -> tuple[float, float]:
    """Return the lowest and highest possible priority. The default is the length of the rule."""
    if candidate.priority != "0":
        known = re.fullmatch(r"-?[0-9]{1,19}", candidate.priority)
        return (int(known[0]), int(known[0])) if known else (-math.inf, math.inf)
    if not has_variable(candidate.rule):
        return len(candidate.rule), len(candidate.rule)
    variables = Counter(VARIABLE.findall(canonical(candidate.rule)))
    if rival.priority == "0":
        variables -= Counter(VARIABLE.findall(canonical(rival.rule)))
    shortest = len(VARIABLE.sub("x", candidate.rule))
    return shortest, shortest + variables.total() * _LONGEST_VALUE
