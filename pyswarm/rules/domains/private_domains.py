"""Describes what lets visitors past a domain's guards, and which guards stay. See `pyswarm.rules.domains.exposure`."""

from collections.abc import Collection, Iterable, Iterator, Sequence

from pyswarm.identity.mentions import mention_stack
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import PreviewSettings, Reason
from pyswarm.rules.domains.exposure import Specs, find_bypasses, find_openings, list_guards, match_routes
from pyswarm.rules.domains.exposure.openings import Opening, all_routes
from pyswarm.specs import Route, ServiceSpec
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason

_ENDINGS = {
    "allow": "allow: []",
    "basic_auth": "basic_auth: false",
    "sign_in": "sign_in: false",
    "open_paths": "open_paths",
}


def describe_bypasses(services: Iterable[ServiceSpec]) -> Iterator[Reason]:
    for spec in services:
        for port, route in find_bypasses(spec):
            published = f"port {port.published_port}" if port.published_port else "a port"
            guard = list_guards(route)[0]
            name, address = (mention_stack(stack_of(spec), text) for text in (spec.name, route.address))
            yield reason(Code.GUARD_BYPASSED, service=name, port=published, guard=guard, address=address)


def describe_openings(before: Specs, after: Specs) -> list[Reason]:
    """Return a risk for each address that the change opens, and for each port that now bypasses a guard."""
    unchanged = all_routes(before)
    opened = (_describe(opening, unchanged) for opening in find_openings(before, after))
    known = set(describe_bypasses(before.values()))
    return [
        notice
        for notice in dict.fromkeys((*opened, *describe_bypasses(after.values())))
        if notice not in known
    ]


def _describe(opening: Opening, old_routes: Collection[Route]) -> Reason:
    subject = {"address": opening.address, "guard": opening.guard}
    # A route that the change leaves as it is only gets the requests of another.
    if opening.is_stated and opening.new not in old_routes:
        return reason(Code.GUARD_EDITED, **subject, public="yes" if opening.is_public else "")
    if opening.is_public:
        return reason(Code.DOMAIN_OPENED, **subject, ending=_ENDINGS[opening.guard])
    return reason(Code.GUARD_LOWERED, **subject)


def describe_kept_guards(
    running: Specs, wanted: Sequence[ServiceSpec], kept: Sequence[ServiceSpec], removed: Collection[str] = ()
) -> list[Reason]:
    """Return a notice for each guard and closed port that the `kept` services have, and the `wanted` ones lack."""
    others = {name: spec for name, spec in running.items() if name not in removed}
    with_kept, with_wanted = (others | {spec.name: spec for spec in specs} for specs in (kept, wanted))
    notices: list[Reason] = []
    for opening in find_openings(with_kept, with_wanted):
        old, guard = opening.old, opening.guard
        if old not in match_routes(all_routes(with_kept), opening.host, opening.prefix):
            continue  # the guard is another address's
        if old.address == opening.new.address and opening.is_stated:
            what, ending = f"stricter `{guard}`", "change it with `pyswarm service update --domain-add`"
        else:
            flag = f"--domain-add {old.address},{guard.replace('_', '-')}=false"
            what, ending = f"`{guard}`", f"give that domain `{_ENDINGS[guard]}`, or use `{flag}`"
        notices.append(_kept(old.address, what, ending, address=old.address))
    for spec in wanted:
        still_open = set(with_kept[spec.name].endpoint.ports)
        for port in spec.endpoint.ports:
            if port not in still_open:
                what = f"port {port.published_port or port.target_port} closed"
                ending = "use `pyswarm service update --publish-add`"
                notices.append(_kept(f"service {spec.name}", f"guard with {what}", ending))
    return list(dict.fromkeys(notices))


def describe_kept_preview_guards(wanted: PreviewSettings, kept: PreviewSettings) -> list[Reason]:
    return [
        _kept(kept.route.host, f"`{guard}`", f"write `{_ENDINGS[guard]}` under `x-pyswarm.previews`")
        for guard in list_guards(kept.route)
        if guard not in list_guards(wanted.route)
    ]


def _kept(subject: str, kept: str, ending: str, address: str = "") -> Reason:
    return reason(Code.PROTECTION_KEPT, subject=subject, kept=kept, ending=ending, address=address)
