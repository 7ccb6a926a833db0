"""Keeps one `Certificate` record per HTTPS host. When the host needs a new certificate, this reconciler adds an order
to the record, which `manager.domains.certificates.worker` then carries out. Does no I/O."""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import replace

from manager.core.state import Changed, Key, Plan, View
from manager.domains.routing import certificate_sources
from pyswarm.objects import Certificate, CertificateOrder, CertificateSource, Cluster, Secret, Service
from pyswarm.rules.backups.rehearsal import is_rehearsal
from pyswarm.specs import Route

_KEY: Key = ("certificates", "")
"""This reconciler's only work key (the unit of work that the control loop queues). All hosts are reconciled together,
because they share the CA's rate limits."""
MAX_OPEN_ORDERS = 4
"""The most ACME orders that are open at a time."""
PACE_ORDERS, PACE_PERIOD = 250, 3 * 3600.0
"""Certificates for at most `PACE_ORDERS` hosts are ordered from Let's Encrypt in `PACE_PERIOD` seconds. Let's Encrypt
allows 300 orders in that time; the remainder is reserved for retries."""


def due_at(certificate: Certificate) -> float | None:
    """Return the earliest time at which to request or renew this certificate, or None if no new request is needed."""
    if certificate.unused or certificate.order is not None:
        return None
    if certificate.issued_by != certificate.source or not certificate.renew_at:
        return certificate.retry_at
    return None if certificate.source.kind == "secret" else max(certificate.renew_at, certificate.retry_at)


def is_paused(view: View, certificate: Certificate) -> bool:
    """Return whether the certificate's CA must not be contacted. Its order then stays open until the takeover."""
    return certificate.source.kind == "acme" and is_rehearsal(view.cluster)


class CertificateReconciler:
    def keys(self, change: Changed, view: View) -> Iterable[Key]:
        match change.obj:
            case Service():
                before, after = change.of(Service)
                affected = _routes(before) != _routes(after)
            case Certificate():
                affected = True
            case Secret() | Cluster():
                affected = bool(view.settings.ui_domain) or next(view.all(Certificate), None) is not None
            case _:
                affected = False
        return (_KEY,) if affected else ()

    def everything(self, view: View) -> Iterable[Key]:
        return (_KEY,)

    def plan(self, view: View, keys: Collection[Key], now: float) -> Plan:
        plan, wanted = Plan(), certificate_sources.wanted(view)
        inputs = {source: certificate_sources.inputs(view, source) for source in set(wanted.values())}
        records = {
            host: _in_use(view.get(Certificate, host) or Certificate(id=host), source, inputs[source])
            for host, source in wanted.items()
        }
        for record in [each for each in view.all(Certificate) if each.id not in wanted]:
            if _worth_keeping(record, now):
                records[record.id] = replace(record, unused=True, order=None)
                plan.wake_at(_KEY, _kept_until(record))
            else:
                plan.delete(record)
        records |= _open_orders(records, plan, now)
        for host, record in sorted(records.items()):
            if record != view.get(Certificate, host):
                plan.put(record)
        return plan


def _routes(service: Service | None) -> tuple[Route, ...]:
    return service.routes if service is not None and not service.pending_delete else ()


def _in_use(record: Certificate, source: CertificateSource, inputs: str) -> Certificate:
    """Return a host's certificate record, marked as being used by a reverse proxy route.

    `inputs` is a digest of the settings and secrets that are used to obtain the certificate. If they have changed since
    the record was written, any certificate order in progress is dropped, and the retry delay is reset.
    """
    if record.inputs == inputs:
        return replace(record, unused=False) if record.unused else record
    return replace(
        record,
        source=source,
        inputs=inputs,
        unused=False,
        renew_at=0.0 if source.kind == "secret" else record.renew_at,
        order=None,
        interrupted=None,
        failures=0,
        failed_at=(),
        dns_retries=0,
        retry_at=0.0,
        reason=None,
    )


def _worth_keeping(record: Certificate, now: float) -> bool:
    """Return whether to keep the certificate record of a host that no reverse proxy route uses any more.

    An ACME CA limits how often it issues certificates for the same host, so an ACME record is kept in case the host is
    deployed again. It is kept until the certificate has expired and any retry delay after a failure has passed."""
    return record.source.kind == "acme" and _kept_until(record) > now


def _kept_until(record: Certificate) -> float:
    return max(record.not_after, record.retry_at if record.failures else 0.0)


def _open_orders(records: Mapping[str, Certificate], plan: Plan, now: float) -> dict[str, Certificate]:
    """Order each certificate that is due to be issued or renewed, by adding an order to its record. Returns the changed
    records. For a certificate that is due later, a wake-up is scheduled in `plan`.

    Some certificates may have to wait: only a limited number of ACME orders may be open at once, and orders to Let's
    Encrypt are also rate-limited. Renewals go before new certificates, and the certificate that expires soonest goes
    first.
    """
    from_acme = [each for each in records.values() if each.source.kind == "acme"]
    running = sum(each.order is not None for each in from_acme)
    recent = [each.ordered_at for each in from_acme if each.ordered_at + PACE_PERIOD > now]
    opened: dict[str, Certificate] = {}
    for record in sorted(records.values(), key=lambda each: (not each.chain, each.not_after, each.id)):
        due = due_at(record)
        if due is None:
            continue
        if due > now:
            plan.wake_at(_KEY, due)
            continue
        if record.source.kind == "acme":
            if running >= MAX_OPEN_ORDERS:
                continue  # the reconciler runs again when an order ends
            if (
                record.source.directory == certificate_sources.LETS_ENCRYPT
                and len(recent) + running >= PACE_ORDERS
            ):
                plan.wake_at(_KEY, min(recent, default=now) + PACE_PERIOD)
                continue
            running += 1
        order = replace(record.interrupted or CertificateOrder(), started_at=now, challenges=())
        opened[record.id] = replace(record, order=order, interrupted=None)
    return opened
