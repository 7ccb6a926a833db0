"""Determines which root CA signs node certificates and which root CAs nodes trust, including during a CA rotation.

Also tracks the node certificates that were issued and revoked. Does no I/O."""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any

from pyswarm.objects import Cluster, IssuedCertificate, Node, Revoked, RootCA
from pyswarm.transport import pki


@dataclass(frozen=True, slots=True)
class Signer:
    """The root CA that currently signs node certificates. During a CA rotation, this is the new root."""

    cert: str
    key: bytes
    """The root's private key, encrypted. Empty if an external CA has the key."""
    chain: str = ""
    """This root's certificate, cross-signed by the previous root. It is appended to each issued certificate."""


def signer_of(ca: RootCA) -> Signer:
    """Return the root CA that signs node certificates. During a CA rotation, this is the new root."""
    if ca.rotation is not None:
        return Signer(ca.rotation.cert, ca.rotation.key, ca.rotation.cross_signed)
    return Signer(ca.cert, ca.key)


def trust_of(ca: RootCA) -> str:
    """Return the root CA certificates (PEM) that nodes must trust. During a CA rotation, both the old and the new root
    are included."""
    return ca.cert if ca.rotation is None else pki.bundle([ca.cert, ca.rotation.cert])


NO_CERTIFICATE: Mapping[str, Any] = {"certificate_serial": "", "certificates": ()}
"""The field values with which to clear the certificates from a node's record after those certificates were revoked.
When the node's agent sees the cleared fields, it requests a new certificate. The values are typed `Any` because their
types differ."""


def issued(node: Node, identity: pki.Identity, now: float) -> Node:
    """Return the node's record with this newly issued certificate."""
    unexpired = [c for c in node.certificates if c.until > now and c.serial != identity.serial]
    given = IssuedCertificate(serial=identity.serial, until=identity.not_after)
    return replace(node, certificate_serial=identity.serial, certificates=(*unexpired, given))


def revoked(cluster: Cluster, node: Node, now: float) -> Cluster:
    """Return the cluster record with a demoted or removed node's certificates added to the revocation list.
    Certificates that have expired are dropped from the list."""
    revoking = {c.serial: c.until for c in node.certificates if c.until > now}
    if node.certificate_serial:
        lifetime = max(cluster.spec.node_cert_expiry, pki.MIN_NODE_LIFE)
        revoking.setdefault(node.certificate_serial, now + lifetime)
    kept = [r for r in cluster.root_ca.revoked if r.until > now and r.serial not in revoking]
    kept += [Revoked(serial=serial, until=until) for serial, until in revoking.items()]
    return replace(cluster, root_ca=replace(cluster.root_ca, revoked=tuple(kept)))
