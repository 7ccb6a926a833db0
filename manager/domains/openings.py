"""Finds what a transaction opens to strangers, whoever wrote it. See `pyswarm.rules.domains.exposure`."""

from collections.abc import Iterable, Iterator
from dataclasses import replace

from manager.core.planner import Transaction
from manager.core.staged import Staged
from manager.domains.routing.previews import guard_preview
from pyswarm.identity.mentions import mention
from pyswarm.identity.stack_names import stack_of
from pyswarm.identity.workloads import is_project_service
from pyswarm.objects import Object, PreviewSettings, Reason, Service, StackPreviews
from pyswarm.rules.databases.database_ports import find_new_ports
from pyswarm.rules.domains.exposure import Specs
from pyswarm.rules.domains.private_domains import describe_openings
from pyswarm.rules.domains.traefik_labels import list_ignored_guards
from pyswarm.specs import ServiceSpec
from pyswarm.status.codes import Code
from pyswarm.status.phrases import phrase
from pyswarm.status.reasons import reason
from pyswarm.status.risks import RiskCode, new_risk


def find_opened(staged: Staged) -> Iterable[Reason]:
    return find_staged(staged.tx)


def find_kept_guards(staged: Staged) -> Iterable[Reason]:
    return staged.tx.kept_guards


def find_database_ports(staged: Staged) -> Iterator[Reason]:
    """Find the database ports that services begin to publish. As in Docker, a container may do so unasked."""
    for before, after in staged.changed(Service):
        if after and after.spec.endpoint.ports and not (after.pending_delete or _is_container(after.spec)):
            nodes, is_first = list(staged.view.nodes()), before is None and not _joins_stack(staged, after)
            earlier = [before] if before else _list_removed_beside(staged, after)
            old_ports = [port for service in earlier for port in service.spec.endpoint.ports]
            yield from find_new_ports(old_ports, after.spec, nodes, only_public=is_first)


def _list_removed_beside(staged: Staged, service: Service) -> list[Service]:
    """Return the services that the change removes from a new service's stack. It may be one of them, renamed."""
    return [
        before
        for before, after in staged.updated(Service)
        if (after.pending_delete or after.retiring) and stack_of(before) == stack_of(service)
    ]


def find_ignored_traefik_guards(staged: Staged) -> Iterator[Reason]:
    """Find the services that begin to serve everyone at a domain, although their labels ask Traefik for a guard."""
    for before, after in staged.changed(Service):
        if after is None or after.pending_delete or (before and list_ignored_guards(before.spec)):
            continue
        if middlewares := ", ".join(list_ignored_guards(after.spec)):
            name = after.spec.name
            text = (
                f"the domains of {name} are public: Traefik's middleware {middlewares} does not protect them. Give "
                "them `sign_in`, `basic_auth` or `allow`, or remove the middleware from the labels"
            )
            yield new_risk(RiskCode.TRAEFIK_GUARD_IGNORED, text, service=name)


def _joins_stack(staged: Staged, service: Service) -> bool:
    """Return whether a deploy adds the service to a stack that had services, not counting those that its own
    `pre_deploy` commands needed."""
    stack = stack_of(service)
    if not stack or not staged.deployed:  # Docker's client creates even a new stack one service at a time
        return False
    waiting = (revision for revision in staged.view.revisions(stack) if revision.state == "pre_deploy")
    early = {id for revision in waiting for id in revision.started_early}
    members = staged.view.stack(stack).members(Service)
    return any(staged.tx.original(member) for member in members if member.id not in early)


def _is_container(spec: ServiceSpec) -> bool:
    return bool(spec.standalone) or is_project_service(spec)


def _list_addresses(service: Service) -> set[str]:
    routes = service.spec.domains
    open_addresses = (f"{route.host}{path}" for route in routes for path in route.open_paths)
    return {*(route.address for route in routes), *open_addresses}


def find_staged(tx: Transaction) -> list[Reason]:
    changed = [
        change.obj
        for change in tx.changes
        if isinstance(change.obj, StackPreviews) or any(s and s.routes for s in change.of(Service))
    ]
    if not changed:
        return []
    after = [*tx.view.services_with_domains(), *tx.view.all(StackPreviews)]
    openings = describe_openings(
        _read_specs(tx, map(tx.original, (*after, *changed))), _read_specs(tx, after)
    )
    for record in tx.view.all(StackPreviews):
        if record.active:
            continue  # its previews were compared above; otherwise the settings stand for those to come
        earlier = tx.original(record)
        if isinstance(earlier, StackPreviews) and earlier.settings and (settings := record.settings):
            openings += describe_openings(
                as_specs(earlier.settings, settings.domain), as_specs(settings, settings.domain)
            )
    return [
        opening if opening.code == Code.GUARD_BYPASSED else _with_owner(tx, opening) for opening in openings
    ]


def _with_owner(tx: Transaction, opening: Reason) -> Reason:
    """Return the opening with a reference to the service that has its path, which may be another team's."""
    address = opening.argument("address")
    host, slash, path = address.partition("/")
    changed = (change.before for change in tx.changes if isinstance(change.before, Service))
    owners = (s for s in (*changed, *tx.view.services_at_host(host)) if address in _list_addresses(s))
    owner = next(owners, None)
    arguments = {argument.name: argument.value for argument in opening.arguments}
    arguments["address"] = phrase("{}{}{}", host, slash, mention(owner, path) if owner else path)
    return reason(Code(opening.code), **arguments)


def as_specs(settings: PreviewSettings, domain: str) -> Specs:
    """Return a service that stands for all previews below `domain`, with the guards of these settings."""
    return {"": ServiceSpec(domains=(replace(settings, domain=domain).route,))}


def _read_specs(tx: Transaction, objects: Iterable[Object | None]) -> Specs:
    """Return the specs of the services, with the guards that they have as previews."""
    objects = list(objects)
    previews = {p.stack: p for obj in objects if isinstance(obj, StackPreviews) for p in obj.previews}
    services = [obj for obj in objects if isinstance(obj, Service) and not obj.pending_delete]
    claimed = {route.address for service in services for route in service.spec.domains}
    written: dict[str, ServiceSpec] = {}
    for service in services:
        # Without its successor, a route stays with the service that was handing it over.
        returning = (route for route in service.outgoing_routes if route.address not in claimed)
        written[service.spec.name] = replace(service.spec, domains=(*service.spec.domains, *returning))
    specs = dict(written)
    for name, spec in written.items():
        if preview := previews.get(stack_of(spec)):
            routes = (guard_preview(tx.view, preview, written, name, route) for route in spec.domains)
            specs[name] = replace(spec, domains=tuple(routes))
    return specs
