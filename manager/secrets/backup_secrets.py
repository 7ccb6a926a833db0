"""Finds the secrets that hold the credentials of backups. Does no I/O."""

from manager.core.state import View
from manager.secrets.collector import versions
from pyswarm.errors import Invalid
from pyswarm.identity.stack_names import has_stack_label, member_name, stack_of
from pyswarm.objects import Secret, Volume
from pyswarm.specs import VERSION_OF_LABEL


def cluster_backup_secret(view: View, name: str) -> Secret:
    """Return the secret for the cluster's backups. Raises Invalid if it is missing or unsuitable."""
    secret = view.by_name(Secret, name)
    if secret is None or has_stack_label(secret.spec.labels):  # a stack's users could replace it
        raise Invalid(
            f"the backups' secret {name} does not exist, or belongs to a stack: "
            "create one with `pyswarm secret create`"
        )
    return secret


def backup_secret(view: View, volume: Volume) -> Secret | None:
    """Return the secret that holds the credentials in a volume's own backup settings. They may give its full name,
    or its key in the Compose file of the volume's stack. For the stack's own secrets, the newest version is used."""
    backup, stack = volume.spec.backup, stack_of(volume)
    if backup is None:
        return None
    named = view.by_name(Secret, backup.secret)
    if not stack or (named is not None and not has_stack_label(named.spec.labels)):
        return named
    for name in (backup.secret, member_name(stack, backup.secret)):
        if in_stack := [each for each in versions(view, Secret, name) if stack_of(each) == stack]:
            return in_stack[-1]
    return named


def meant_for_backups(secret: Secret, volume: Volume) -> bool:
    """Return whether `secret` matches the name of the credentials secret in the volume's backup settings.

    Several secrets can match, such as the old and new versions of one secret. `backup_secret` picks the one to use.
    """
    backup, stack = volume.spec.backup, stack_of(volume)
    names = {secret.spec.name, secret.spec.labels.get(VERSION_OF_LABEL)}
    return backup is not None and bool(names & {backup.secret, member_name(stack, backup.secret)})
