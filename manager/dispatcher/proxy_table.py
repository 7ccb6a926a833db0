"""Computes the table that configures each node's reverse proxy (routes, backend tasks and certificates), and
incremental updates to it. Does no I/O."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace

from manager.core.state import Changed, View
from manager.domains.certificates.served import proxy_certificates, proxy_challenges
from manager.domains.routing import ui_domain
from manager.domains.routing.targets import proxy_service
from manager.networks.members import ingress_network
from manager.stacks.maintenance import Stop, find_page, find_stop
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import (
    Certificate,
    Cluster,
    Node,
    ProxyCertificate,
    ProxyChallenge,
    ProxyService,
    ProxyTable,
    Secret,
    Service,
    StackPreviews,
    Task,
    Volume,
)
from pyswarm.rules.domains.syntax import UI_SERVICE_ID


def unsealed(table: ProxyTable, unseal: Callable[[bytes], bytes]) -> ProxyTable:
    """Return the table with its private keys and passwords decrypted."""

    def decrypted(secret: Secret) -> Secret:
        return replace(secret, spec=replace(secret.spec, data=unseal(secret.spec.data)))

    def opened(service: ProxyService) -> ProxyService:
        link = service.link and replace(service.link, proxy=unseal(service.link.proxy))
        return replace(service, secrets=tuple(map(decrypted, service.secrets)), link=link)

    return replace(
        table,
        services=tuple(map(opened, table.services)),
        certificates=tuple(replace(each, key=unseal(each.key)) for each in table.certificates),
    )


class ProxyTracker:
    """Maintains the table that is sent to every node's reverse proxy: routes, TLS certificates and ACME challenges.

    Call `note` with each committed change to the cluster state, then `refresh` to update the table."""

    def __init__(self, view: View) -> None:
        self._services: dict[str, ProxyService] = {}
        self._certificates: dict[str, ProxyCertificate] = {}
        self._challenges: dict[str, ProxyChallenge] = {}
        self._stale: set[str] = set()
        """The ids of the services to read again."""
        self._private: set[str] = set()
        """The ids of the services that have a route with `sign_in`."""
        self._stops: dict[str, Stop] = {}
        """The services that pyswarm has stopped for their data, by id. They need not have domains."""
        self._stale_stops: set[str] = set()
        self._stale_tls = self._stale_previews = self._stale_volumes = False
        self._settings = view.settings.proxy
        self.note_all(view)
        self.refresh(view)

    def __bool__(self) -> bool:
        """Return whether any service has a domain."""
        return bool(self._services)

    def note(self, change: Changed) -> None:
        if isinstance(change.obj, Service):
            self._stale_stops.add(change.obj.id)
        if isinstance(change.obj, Task):
            self.note_task(change.obj)
        elif isinstance(change.obj, Volume):
            self._stale_volumes |= any(
                volume and (volume.move or volume.trouble) for volume in change.of(Volume)
            )
        elif isinstance(change.obj, (Cluster, Node)):
            self._stale.add(UI_SERVICE_ID)
            if isinstance(change.obj, Cluster):  # its users' roles decide whom a closed stack admits
                self._stale.update(self._private)
        elif isinstance(change.obj, Certificate):
            self._stale_tls = True
            self._stale.add(UI_SERVICE_ID)
        elif isinstance(change.obj, (Secret, StackPreviews)):
            self._stale_previews = True
        elif any(service is not None and service.routes for service in change.of(Service)):
            self._stale.add(change.obj.id)
            self._stale_previews = True  # they may inherit its guards
            if any(service is not None and service.outgoing_routes for service in change.of(Service)):
                self._stale.update(self._services)  # one of them may get the routes now

    def note_task(self, task: Task) -> None:
        self._stale_stops.add(task.service_id)
        if task.service_id in self._services:
            self._stale.add(task.service_id)

    def note_all(self, view: View) -> None:
        self._stale.add(UI_SERVICE_ID)
        self._stale.update(self._services, (service.id for service in view.services_with_domains()))
        self._stale_tls = self._stale_volumes = True

    def refresh(self, view: View) -> ProxyTable | None:
        """Bring the reverse proxies' routing table up to date with the cluster state in `view`. Only the entries
        affected by changes that were reported through `note` are recomputed. Returns a table with only the differences,
        or None if there are none."""
        self._refresh_stops(view)
        if self._stale_previews:
            self._stale.update(service.id for service in view.services_with_domains() if service.preview_of)
        if self._stale:  # an outgoing route has the guards of its successor
            self._stale.update(service.id for service in view.services_handing_over())
        current = self._read_services(view)
        was_gated = bool(self._private)
        self._private -= self._stale
        self._private |= {id for id, service in current.items() if any(r.sign_in for r in service.routes)}
        if bool(self._private) != was_gated:
            self._stale.add(UI_SERVICE_ID)
        if UI_SERVICE_ID in self._stale and (ui := ui_domain.proxy_service(view, gated=bool(self._private))):
            current[UI_SERVICE_ID] = ui
        services, removed_services = _update(self._services, current, self._stale)
        change = ProxyTable(services=services, removed_services=removed_services)
        if view.settings.proxy != self._settings:
            self._settings = view.settings.proxy
            change = replace(change, settings=self._settings)
        if self._stale_tls:
            change = self._refresh_tls(view, change)
        self._stale, self._stale_tls, self._stale_previews = set(), False, False
        return None if change == _NO_CHANGE else change

    def _refresh_stops(self, view: View) -> None:
        """Bring `_stops` up to date, and mark the sites as stale that may need one of those services."""
        if self._stale_volumes:
            self._stale_stops.update(self._stops, (service.id for service in view.services()))
        had_stops = bool(self._stops)
        stacks: set[str] = set()
        for id in self._stale_stops:
            self._stops.pop(id, None)
            if service := view.get(Service, id):
                stacks.add(stack_of(service))
                if stop := find_stop(view, service):
                    self._stops[id] = stop
        if had_stops or self._stops:
            self._stale.update(site.id for site in view.services_with_domains() if stack_of(site) in stacks)
            self._stale.update(id for id, site in self._services.items() if site.maintenance)
        self._stale_stops, self._stale_volumes = set(), False

    def _read_services(self, view: View) -> dict[str, ProxyService]:
        network = ingress_network(view) if self._stale else None
        return {
            id: replace(
                proxy_service(view, service, network.id if network is not None else ""),
                maintenance=find_page(view, service, lambda member: self._stops.get(member.id)),
            )
            for id in self._stale
            if (service := view.get(Service, id)) and service.routes and not service.pending_delete
        }

    def _refresh_tls(self, view: View, change: ProxyTable) -> ProxyTable:
        certificates = {each.id: each for each in proxy_certificates(view)}
        challenges = {each.token: each for each in proxy_challenges(view)}
        new_certificates, old_certificates = _update(self._certificates, certificates, self._certificates)
        new_challenges, old_challenges = _update(self._challenges, challenges, self._challenges)
        return replace(
            change,
            certificates=new_certificates,
            removed_certificates=old_certificates,
            challenges=new_challenges,
            removed_challenges=old_challenges,
        )

    @property
    def value(self) -> ProxyTable:
        """Return the whole table."""
        return ProxyTable(
            complete=True,
            services=_sorted(self._services),
            certificates=_sorted(self._certificates),
            challenges=_sorted(self._challenges),
            settings=self._settings,
        )


_NO_CHANGE = ProxyTable()


def _sorted[T](items: Mapping[str, T]) -> tuple[T, ...]:
    return tuple(items[key] for key in sorted(items))


def _update[T](
    known: dict[str, T], found: Mapping[str, T], checked: Iterable[str]
) -> tuple[tuple[T, ...], tuple[str, ...]]:
    """Copy the items of `found` into `known`, and return (changed items, removed keys).

    `checked` lists the keys that the caller looked up. Any of them that is missing from `found` is removed from
    `known`."""
    removed = tuple(sorted(key for key in checked if key in known and key not in found))
    changed = {key: item for key, item in found.items() if known.get(key) != item}
    known.update(changed)
    for key in removed:
        del known[key]
    return _sorted(changed), removed
