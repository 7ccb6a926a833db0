"""X.509 operations for the domains' certificates: validates a chain with its key, and issues certificates from the
cluster CA.

The *cluster CA* signs only domains' certificates. It is separate from the root CA that signs the nodes' certificates. A
browser that trusts the cluster CA therefore does not trust the nodes' certificates, and a domain's key gives no access
to the cluster."""

import re
import ssl
from collections.abc import Callable
from datetime import UTC, datetime

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from manager.core.planner import Transaction
from manager.domains.certificates.schedule import DAY, HOUR, Issued
from pyswarm.errors import Invalid
from pyswarm.objects import Certificate, Issuer
from pyswarm.rules.domains.descriptions import utc
from pyswarm.rules.domains.syntax import wildcard_for
from pyswarm.transport import pki

CLUSTER_CA = "cluster"
"""The id of the `Issuer` record that stores the cluster CA, which is the built-in CA for domains' certificates."""
LIFETIME = 90 * DAY
"""Seconds for which a certificate from the cluster CA is valid."""
_PEM = serialization.Encoding.PEM
_TLS_CURVES = ("secp256r1", "secp384r1", "secp521r1")
_BLOCK = re.compile(rb"-----BEGIN ([A-Z ]+)-----.*?-----END \1-----", re.DOTALL)


def cluster_ca(tx: Transaction, seal: Callable[[bytes], bytes]) -> Issuer:
    """Return the cluster CA, which is created on first use."""
    found = tx.view.get(Issuer, CLUSTER_CA)
    if found is None:
        cluster = tx.view.cluster
        root = pki.create_root(tx.now, f"pyswarm cluster CA {cluster.id[:12] if cluster else ''}".strip())
        found = Issuer(id=CLUSTER_CA, key=seal(root.key), root=root.cert.decode())
        tx.put(found)
    return found


def sign(root: pki.KeyPair, host: str, now: float) -> Issued:
    """Return a server certificate for the host, with a new key."""
    authority, signer = pki.load_certificates(root.cert)[0], _private_key(root.key)
    assert isinstance(signer, ec.EllipticCurvePrivateKey), "`cluster_ca` created it"
    key = ec.generate_private_key(ec.SECP256R1())
    leaf = (
        x509.CertificateBuilder()
        .subject_name(x509.Name([x509.NameAttribute(NameOID.ORGANIZATION_NAME, "pyswarm")]))
        .issuer_name(authority.subject)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(datetime.fromtimestamp(int(now - HOUR), UTC))  # for clients whose clock is behind
        .not_valid_after(datetime.fromtimestamp(int(now + LIFETIME), UTC))
        .add_extension(x509.SubjectAlternativeName([x509.DNSName(host)]), critical=False)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), critical=False)
        .add_extension(
            x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key()), critical=False
        )
        .sign(signer, hashes.SHA256())
    )
    return _issued([leaf], key)


def checked(text: bytes, host: str, now: float) -> Issued:
    """Read a private key and its certificate chain from PEM text, in which the blocks may come in any order. Raises
    Invalid unless the key matches an unexpired certificate for `host`.

    The key and chain are returned re-encoded, so that any comments or unusual line endings in `text` are not passed on
    to the reverse proxy."""
    blocks = [(match[1], match[0]) for match in _BLOCK.finditer(text)]
    chain = [pki.load_certificates(block)[0] for label, block in blocks if label == b"CERTIFICATE"]
    keys = [block for label, block in blocks if label.endswith(b"PRIVATE KEY")]
    if not chain:
        raise Invalid("there is no certificate in PEM form")
    if not keys:
        raise Invalid("there is no private key in PEM form")
    key = _private_key(keys[0])
    leaves = [leaf for leaf in chain if leaf.public_key() == key.public_key()]
    leaf = max(
        leaves, key=lambda c: (c.not_valid_before_utc.timestamp() <= now, c.not_valid_after_utc), default=None
    )
    if leaf is None:
        raise Invalid("the private key does not belong to the certificate")
    if not is_valid_for(leaf, host):
        raise Invalid(f"the certificate is for {', '.join(_names(leaf)) or 'no DNS name'}, not for {host}")
    if leaf.not_valid_after_utc.timestamp() <= now:
        raise Invalid(f"the certificate expired at {utc(leaf.not_valid_after_utc.timestamp())}")
    issued = _issued([leaf, *(other for other in chain if other not in leaves)], key)
    if problem := pki.openssl_problem(issued.chain + issued.key.decode()):
        raise Invalid(f"OpenSSL refuses it ({problem}): look for SHA-1 or an RSA key below 2048 bits")
    return issued


def check_replacement(old: Certificate, new: Issued, now: float) -> None:
    """Raise Invalid if clients that accept the `old` certificate would refuse the `new` one."""
    if now < new.not_before:
        raise Invalid(f"the certificate is not valid before {utc(new.not_before)}, and takes over then")
    chain = pki.load_certificates(new.chain.encode())
    key = chain[0].public_key()
    if isinstance(key, ec.EllipticCurvePublicKey) and key.curve.name not in _TLS_CURVES:
        raise Invalid(f"clients do not support the curve {key.curve.name}")
    issuers = [other for other in chain if other.subject == chain[0].issuer]
    if issuers and all(issuer.not_valid_after_utc.timestamp() <= now for issuer in issuers):
        raise Invalid("its issuer's certificate has expired")
    path, previous = _trace_path(chain), _trace_path(pki.load_certificates(old.chain.encode()))
    top = path[-1].issuer
    roots = ssl.create_default_context().get_ca_certs(binary_form=True)
    if top in (path[-1].subject, previous[-1].issuer) or any(top.public_bytes() in root for root in roots):
        return
    # It may end at a new private root, so only unrelated certificates or the old chain show a gap.
    lone_leaf = len(path) == 1 < len(previous) and old.issuer == new.issuer
    if lone_leaf or any(c not in path for c in chain) or any(c.subject == top for c in previous):
        raise Invalid(
            "an issuer's certificate is missing: use the full chain that came with this certificate"
        )


def _trace_path(chain: list[x509.Certificate]) -> list[x509.Certificate]:
    """Return the leaf and the certificates that sign it in turn."""
    path = chain[:1]
    while signers := [c for c in chain if c not in path and pki.signed_by(path[-1], c)]:
        path += signers
    return path


def _private_key(pem: bytes) -> PrivateKeyTypes:
    try:
        return serialization.load_pem_private_key(pem, password=None)
    except TypeError:
        raise Invalid("the private key has a passphrase: remove it with `openssl pkey`") from None
    except ValueError, UnsupportedAlgorithm:
        raise Invalid("the private key is damaged, or of an unknown type") from None


def is_valid_for(leaf: x509.Certificate, host: str) -> bool:
    return not {host, wildcard_for(host)}.isdisjoint(_names(leaf))


def _names(leaf: x509.Certificate) -> list[str]:
    try:
        found = leaf.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        return []
    return [name.lower() for name in found.get_values_for_type(x509.DNSName)]


def _issued(chain: list[x509.Certificate], key: PrivateKeyTypes) -> Issued:
    leaf = chain[0]
    parts = (NameOID.ORGANIZATION_NAME, NameOID.COMMON_NAME)
    names = [str(each.value) for oid in parts for each in leaf.issuer.get_attributes_for_oid(oid)]
    return Issued(
        chain=b"".join(each.public_bytes(_PEM) for each in chain).decode(),
        key=key.private_bytes(_PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()),
        issuer="".join(filter(str.isprintable, next(iter(names), ""))),
        not_before=leaf.not_valid_before_utc.timestamp(),
        not_after=leaf.not_valid_after_utc.timestamp(),
    )
