"""Decides whether a node has completed its part of a root CA rotation."""

from pyswarm.objects import Node
from pyswarm.transport import pki


def settled(node: Node, root: str, wanted: str) -> bool:
    """Return whether the node has fully switched to the root CA certificate `root`, whose key id is `wanted`.

    The node must report that `root` signed its certificate, and that it trusts `root`. A manager's etcd must trust
    `root` too; otherwise that etcd would refuse the other managers once the previous root CA is dropped."""
    description = node.description
    trusted = pki.trusts(description.root_ca, root) and (
        not description.store_roots or pki.trusts(description.store_roots, root)
    )
    return description.certificate_issuer == wanted and trusted
