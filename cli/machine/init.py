"""Chooses what `pyswarm init` does on this machine."""

from __future__ import annotations

from cli.machine.initializing import InitOptions, InitResult, create_cluster


def init(options: InitOptions) -> InitResult:
    """Create a cluster or, with `force_new_cluster` on an existing node, recover its cluster."""
    if options.force_new_cluster and (options.state_dir / "node.json").exists():
        from cli.machine.restoring import force_new_cluster

        return force_new_cluster(options)
    return create_cluster(options)
