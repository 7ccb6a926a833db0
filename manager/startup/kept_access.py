"""Carries today's access into the records of a restore in place, which must let nobody back in. Does no I/O.

Users and the cluster's own entrances stay as they are. The restored stacks keep their guards, as in a rollback."""

from collections.abc import Iterable, Iterator
from dataclasses import replace

from manager.core.planner import Transaction
from manager.core.state import State, View
from manager.domains.routing.previews import read_routed_specs
from manager.nodes.changes import forget_node
from manager.notifications.incidents import forget_channel
from manager.query import cluster_of
from pyswarm.docker.labels import LENT_TO
from pyswarm.objects import (
    Channel,
    Cluster,
    Config,
    GitSource,
    Network,
    Node,
    Object,
    Secret,
    Service,
    StackPreviews,
    Volume,
    kind_of,
)
from pyswarm.plumbing.clock import RandomIds
from pyswarm.rules.domains.exposure import keep_in_rollback


def keep_access(saved: Iterable[Object], current: Iterable[Object], now: float) -> tuple[Object, ...]:
    """Return a backup's records with the revocations and guards of the `current` ones."""
    live = _load(current).view
    tx = Transaction(_load(_keep_in_record(obj, live.get(kind_of(obj), obj.id)) for obj in saved), now)
    _keep_guards(tx, live)
    _keep_secrets(tx, live)
    for channel in [each for each in tx.view.all(Channel) if live.get(Channel, each.id) is None]:
        tx.delete(channel)
        forget_channel(channel.id, tx)
    for node in list(_list_removed_nodes(tx.view, live, now)):
        forget_node(tx, node)
    return tuple(tx.view.objects())


def _load(objects: Iterable[Object]) -> State:
    state = State(RandomIds())
    state.load(objects, 0)
    return state


def _keep_in_record(saved: Object, live: Object | None) -> Object:
    match saved, live:
        case Cluster(), Cluster():
            return _keep_in_cluster(saved, live)
        case Channel(), Channel():
            return live
        case GitSource(), GitSource():
            settings = replace(
                saved.settings, privileged=saved.settings.privileged and live.settings.privileged
            )
            is_paused = saved.paused or live.paused or saved.settings.url != live.settings.url
            return replace(saved, settings=settings, webhook_key=live.webhook_key, paused=is_paused)
        case GitSource(), None:
            return replace(saved, paused=True)
        case StackPreviews(), StackPreviews():
            settings = saved.settings
            if settings and live.settings and live.settings.is_private:
                settings = settings.with_guards(live.settings.route)
            return replace(saved, settings=settings, allowed=live.allowed)
        case (Network() | Volume() | Secret() | Config(), Network() | Volume() | Secret() | Config()):
            labels = {key: value for key, value in saved.spec.labels.items() if key != LENT_TO}
            labels |= {key: value for key, value in live.spec.labels.items() if key == LENT_TO}
            return replace(saved, spec=replace(saved.spec, labels=labels))
        case _:
            return saved


def _keep_in_cluster(saved: Cluster, live: Cluster) -> Cluster:
    spec = replace(
        saved.spec,
        sso=live.spec.sso,
        ui_addr=live.spec.ui_addr,
        ui_cert=live.spec.ui_cert,
        ui_key=live.spec.ui_key,
        ui_domain=live.spec.ui_domain,
        proxy=live.spec.proxy,
        data_path_encryption=live.spec.data_path_encryption,
        plain_text_accepted=live.spec.plain_text_accepted,
    )
    return replace(
        saved,
        spec=spec,
        root_ca=replace(saved.root_ca, join_tokens=live.root_ca.join_tokens, revoked=live.root_ca.revoked),
        users=live.users,
        contexts=live.contexts,
        ui_link=live.ui_link,
        encryption=live.encryption,
        schema_version=max(saved.schema_version, live.schema_version),
    )


def _keep_guards(tx: Transaction, live: View) -> None:
    running, services = read_routed_specs(live), [s for s in tx.view.all(Service) if not s.pending_delete]
    removed = running.keys() - {service.spec.name for service in services}
    guarded = keep_in_rollback(running, [service.spec for service in services], removed)
    for service, spec in zip(services, guarded, strict=True):
        if spec != service.spec:
            tx.put(replace(service, spec=spec))


def _keep_secrets(tx: Transaction, live: View) -> None:
    """Give the guards today's passwords, and add the other secrets that they and the provider's settings name."""
    routes = [route for service in tx.view.services_with_domains() for route in service.routes]
    passwords = {route.passwords for route in routes}
    for record in tx.view.all(StackPreviews):
        if record.settings:
            passwords |= {secret.spec.name for secret in live.versions(Secret, record.settings.basic_auth)}
    if sso := tx.view.settings.sso:
        passwords.add(sso.provider.secret)
    needed = passwords | {name for route in routes for name in (route.certificate, route.key)}
    for secret in live.all(Secret):
        name, saved = secret.spec.name, tx.view.by_name(Secret, secret.spec.name)
        if saved is None and name in needed:
            tx.put(secret)
        elif saved is not None and name in passwords:
            tx.put(replace(saved, spec=replace(saved.spec, data=secret.spec.data)))


def _list_removed_nodes(restored: View, live: View, now: float) -> Iterator[Node]:
    """Yield the nodes that `node rm` has removed. With a record, a revoked certificate would still be a worker's.

    A node that an earlier restore has dropped keeps a valid certificate, and returns."""
    revoked = {entry.serial for entry in cluster_of(live).root_ca.revoked}
    for node in restored.nodes():
        is_valid = any(each.until > now and each.serial not in revoked for each in node.certificates)
        if live.get(Node, node.id) is None and not is_valid:
            yield node
