"""Relabels and removes secrets and configs. Does no I/O."""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace

from manager.core.planner import Transaction
from manager.core.state import View
from manager.mounts.volume_affinity import writers
from manager.secrets.backup_secrets import backup_secret
from pyswarm.errors import InUse, Invalid
from pyswarm.identity.mentions import mention
from pyswarm.objects import Config, Secret
from pyswarm.status.phrases import join, phrase


def update_labels(
    tx: Transaction, obj: Secret | Config, labels: Mapping[str, str], same: bool
) -> Secret | Config:
    """Update the labels of a secret or config, which is the only change that Swarm allows. `same` says whether the
    request leaves all other fields unchanged."""
    if not same:
        kind_name = type(obj).__name__.lower()
        raise Invalid(
            f"{kind_name} {obj.spec.name}: only updates to Labels are allowed: "
            f"to change the content, create a new {kind_name}"
        )
    changed = replace(obj, spec=replace(obj.spec, labels=labels))
    tx.put(changed)
    return changed


def remove(tx: Transaction, obj: Secret | Config) -> None:
    """Remove a secret or config. Raises InUse, naming what still uses it."""
    view = tx.view
    services = (
        view.services_with_secret(obj.id) if isinstance(obj, Secret) else view.services_with_config(obj.id)
    )
    if users := sorted({mention(service) for service in services if not service.pending_delete}):
        # Docker's wording, which its clients show unchanged
        kind_name, noun = type(obj).__name__.lower(), "services" if len(users) > 1 else "service"
        raise InUse(
            phrase(
                "{} '{}' is in use by the following {}: {}", kind_name, obj.spec.name, noun, join(", ", users)
            )
        )
    if isinstance(obj, Secret):
        _refuse_in_settings(view, obj)
    tx.delete(obj)


def remove_if_unused(tx: Transaction, secret: Secret) -> None:
    with suppress(InUse):
        remove(tx, secret)


def _refuse_in_settings(view: View, secret: Secret) -> None:
    name, settings = secret.spec.name, view.settings
    if settings.backup is not None and settings.backup.to and settings.backup.secret == name:
        raise InUse(f"secret {name} is in use by the backups of the cluster's state")
    if settings.dns is not None and settings.dns.secret == name:
        raise InUse(t"secret {name} is in use by the DNS provider: see `pyswarm domain dns`")
    if settings.sso is not None and settings.sso.provider.secret == name:
        raise InUse(t"secret {name} is in use by single sign-on: see `pyswarm user sso`")
    needed = (v for v in view.volumes() if backup_secret(view, v) == secret and writers(view, v.spec.name))
    if names := join(", ", map(mention, needed)):
        raise InUse(phrase("secret {} is in use by the backups of the following volume(s): {}", name, names))
