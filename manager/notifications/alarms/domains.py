"""The alarms of domains, their certificates and their DNS records."""

from collections.abc import Iterator
from dataclasses import replace

from manager.core.state import View
from manager.domains.routing.reachability import UNREACHABLE
from manager.notifications.alarms.alarm import MINOR_GRACE, Alarm, is_reported, notice_of
from manager.notifications.alarms.services import is_switched_off, outage_of
from manager.notifications.quoting import body_of
from pyswarm.api import Domain
from pyswarm.diagnosis import explanations
from pyswarm.diagnosis.explanations import Answer, Snapshot
from pyswarm.objects import (
    DnsName,
    Notice,
)
from pyswarm.rules.domains import descriptions as domain_descriptions
from pyswarm.rules.domains import dns_status
from pyswarm.rules.domains.dns_providers import stop_reason
from pyswarm.status.codes import Code
from pyswarm.status.wording import advice

_EXPIRY = (Code.CERTIFICATE_EXPIRING, Code.CERTIFICATE_EXPIRED)
_REPORTED_ELSEWHERE = (
    *dns_status.NAME_PROBLEMS,
    Code.GUARD_UNCONFIRMED,
    Code.NO_HEALTHY_TASK,
    Code.REQUESTS_FAIL,
)
"""The reasons that follow from a problem of the DNS records, a node or the service."""
_PENDING = (Code.CERTIFICATE_PENDING, Code.PROXY_PENDING)


def domain_alarms(view: View, cluster: Snapshot) -> Iterator[Alarm]:
    for domain in cluster.domains:
        answer, codes = explanations.domain(domain, cluster), {why.code for why in domain.reasons}
        title = _certificate_title(domain, cluster.now)
        if title is not None:
            yield Alarm(f"certificate/{domain.host}", notice_of("certificate", title, answer, domain.stack))
        elif Code.CERTIFICATE_PENDING in codes:
            yield Alarm(f"certificate/{domain.host}")
        service = cluster.known.services.get(domain.service_id)
        if codes == {Code.OVERLAY_BLOCKED} and cluster.paths.blocked_paths_to(
            view.tasks_of_service(domain.service_id)
        ):
            yield outage_of(domain.service_id)  # the alarm of the paths names its service
        elif service is None or not is_switched_off(service):
            for alarm in _route_alarms(domain, answer, lacks_certificate=title is not None):
                yield replace(alarm, subject_id=service.id if service else "")  # the web UI is no service


def _certificate_title(domain: Domain, now: float) -> str | None:
    if any(why.code in _EXPIRY for why in domain.reasons):
        verb = "expires" if domain.not_after > now else "expired"
        return f"The certificate of {domain.host} {verb} {domain_descriptions.expiry(domain, now)}"
    return f"The certificate of {domain.host} could not be obtained" if domain.attempt_failed else None


def _route_alarms(domain: Domain, answer: Answer, *, lacks_certificate: bool) -> Iterator[Alarm]:
    """Yield alarms under the service's keys, so that it gets one message however many domains it has."""
    outage, codes = outage_of(domain.service_id), {why.code for why in domain.reasons}
    minor = Alarm(f"{outage.key}/domains", extra_grace=MINOR_GRACE)
    if codes & {*UNREACHABLE, Code.UI_UNREACHABLE}:
        title = f"Requests for {domain.address} cannot reach a task of {domain.service}"
        yield replace(outage, notice=notice_of("service", title, answer, domain.stack))
    elif not answer.well and not lacks_certificate and codes - {*_REPORTED_ELSEWHERE, *_PENDING}:
        notice = notice_of(
            "service", f"Domain {domain.address} of {domain.service} needs attention", answer, domain.stack
        )
        if domain.state == "failed":
            # Without a ready task, the service's own alarm decides whether it is only slow to start.
            yield replace(outage, notice=notice if domain.tasks else None)
        else:
            yield replace(minor, notice=replace(notice, level="warning"))
    if domain.probing or Code.PROXY_PENDING in codes:  # the proxies have not reported yet
        yield from (outage, minor)


def dns_alarms(view: View) -> Iterator[Alarm]:
    yield from _record_alarms(view)
    yield from _dns_stop(view)


def _dns_stop(view: View) -> Iterator[Alarm]:
    if stop := stop_reason(view.cluster):
        title = "pyswarm has stopped writing to the DNS provider"
        notice = Notice(topic="certificate", title=title, body=f"{stop}\n{advice(stop)}")
        stacks = sorted({name.stack for name in view.all(DnsName)})
        yield Alarm(
            "dns/stopped", notice, other_stacks=tuple(replace(notice, stack=stack) for stack in stacks)
        )


def _record_alarms(view: View) -> Iterator[Alarm]:
    """Yield one problem for each name's conflict, and one for each zone at which the provider fails."""
    failures_by_zone: dict[str, dict[str, Notice]] = {}
    for name in sorted((n for n in view.all(DnsName) if is_reported(view, n.stack)), key=lambda n: n.id):
        key, state = f"dns/name/{name.id}", dns_status.name_state(name)
        body = body_of(str(name.reason), advice(name.reason, name=name.id))
        notice = Notice(topic="certificate", stack=name.stack, body=body)
        if state == "conflict" and not name.unused_since:
            yield Alarm(key, replace(notice, title=f"The DNS records of {name.id} are in conflict"))
        elif state in ("failed", "pending", "stopped"):  # a conflict may still exist
            yield Alarm(key)
        if state == "failed":
            notice = replace(notice, title=f"The DNS provider fails for zone {name.zone}")
            failures_by_zone.setdefault(name.zone, {}).setdefault(name.stack, notice)
    for zone, by_stack in failures_by_zone.items():
        first, *others = by_stack.values()
        yield Alarm(f"dns/zone/{zone}", first, other_stacks=tuple(others))
