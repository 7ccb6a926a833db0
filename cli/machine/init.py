"""Chooses what `pyswarm init` does on this machine."""

from collections.abc import Sequence

from cli.app import show_warning, warn, warn_of_ignored
from cli.consent import confirm_loss
from cli.machine.unlock_key import read_unlock_key
from node_admin.initializing import InitOptions, InitResult, create_cluster
from pyswarm.host import presence
lazy from node_admin.restoring import force_new_cluster


def init(options: InitOptions, flags: Sequence[str] = ()) -> InitResult:
    """Create a cluster or, with `force_new_cluster` on an existing node, recover its cluster, ignoring `flags`."""
    if options.force_new_cluster and presence.exists(options.state_dir / "node.json"):
        warn_of_ignored("this machine", flags)
        return recover(options)
    if options.force_new_cluster:
        show_warning(f"{options.state_dir} has no cluster to recover: creating an empty one")
    return create_cluster(options)


def recover(options: InitOptions) -> InitResult:
    """Run `force_new_cluster` with its notices and questions on the terminal."""
    return force_new_cluster(
        options,
        lambda notice: warn(notice.text),
        ask_unlock_key=read_unlock_key,
        confirm=lambda warning: confirm_loss([warning], force=False),
    )
