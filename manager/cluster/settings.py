"""Stages a change of the cluster's settings. Does no I/O."""

from collections.abc import Callable
from dataclasses import replace

from manager.auth import reserved_hosts, reserved_secrets
from manager.core.factory import ObjectFactory
from manager.core.manager_info import ManagerInfo
from manager.core.planner import Transaction
from manager.domains.ui_certificate import with_ui_key
from manager.domains.ui_domain import with_ui_link
from manager.networks.data_path import steps as encryption_steps
from manager.secrets.backup_secrets import cluster_backup_secret
from pyswarm.objects import Cluster, Verification
from pyswarm.rules import validate
from pyswarm.specs import ClusterSpec


def update_cluster(
    tx: Transaction, cluster: Cluster, spec: ClusterSpec, locked: Callable[[Cluster], Cluster]
) -> Cluster:
    """Update the cluster's settings. The `locked` callback adds or removes the unlock key to match the spec's autolock
    setting."""
    backup, data = spec.backup or cluster.spec.backup, spec.data_backup or cluster.spec.data_backup
    enabled = backup is not None and backup.to and data is not None and data.every
    spec = replace(spec, backup=backup, data_backup=data if enabled else None)
    validate.cluster(spec)
    if spec.backup is not None and spec.backup.to and spec.backup != cluster.spec.backup:
        cluster_backup_secret(tx.view, spec.backup.secret)
    if spec.backup is not None and (cluster.spec.backup is None or spec.backup.to != cluster.spec.backup.to):
        cluster = replace(
            cluster, new_backup_repository=bool(spec.backup.to), state_verification=Verification()
        )
    changed = locked(replace(cluster, spec=spec))
    tx.put(changed)
    return changed


def change_settings(
    tx: Transaction, cluster: Cluster, spec: ClusterSpec, factory: ObjectFactory, manager: ManagerInfo
) -> Cluster:
    """Apply a user's spec. Settings that it omits, or that have a method of their own, stay."""
    spec = with_ui_key(cluster.spec, spec, factory.seal)
    host = cluster.spec.ui_domain if spec.ui_domain is None else spec.ui_domain
    spec = replace(spec, proxy=spec.proxy or cluster.spec.proxy, ui_domain=host)
    spec = replace(spec, dns=cluster.spec.dns, sso=cluster.spec.sso)
    if spec.data_path_encryption is None:
        mode, accepted = cluster.spec.data_path_encryption, cluster.spec.plain_text_accepted
        spec = replace(spec, data_path_encryption=mode, plain_text_accepted=accepted)
    cluster = encryption_steps.begin(tx.view, cluster, spec.data_path_encryption)
    cluster = with_ui_link(tx, cluster, host, factory.seal)
    changed = update_cluster(tx, cluster, spec, lambda c: manager.locked(c, False))
    reserved_secrets.check_new(tx.view, cluster.spec, changed.spec)
    reserved_hosts.check_new(tx.view, cluster.spec, changed.spec)
    return changed
