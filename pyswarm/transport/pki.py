"""The cluster's public key infrastructure (PKI): the root CA, node certificates, requests, join tokens and identities.

Nodes and clients use these certificates for mutual TLS (mTLS). Keys are ECDSA P-256. As in Swarm, a certificate's
subject identifies its owner:

- CN is the node's id or, in a named user's certificate, the user's id.
- O is the cluster's id.
- OU is the role: `swarm-manager`, `swarm-worker`, `swarm-client` (an administrator's command line) or `swarm-user`
  (a named user's command line).

Nothing here reads the clock; the caller passes the time.
"""

import contextlib
import hashlib
import hmac
import os
import re
import secrets
import ssl
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import lru_cache
from typing import Literal

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from pyswarm.errors import Invalid, PermissionDenied
from pyswarm.host import syscalls
from pyswarm.plumbing.clock import base36
from pyswarm.plumbing.hostport import parse_ip

Role = Literal["worker", "manager", "client", "user"]

ROOT_LIFE = 20 * 365 * 86_400.0
"""Lifetime of a generated root, in seconds."""
LEAST_ROOT_LIFE = 365 * 86_400.0
"""Minimum remaining lifetime of a root that a user supplies, as in SwarmKit."""
NODE_LIFE = 90 * 86_400.0
MIN_NODE_LIFE = 3600.0
LEAST_BACKDATE, BACKDATE = 3600.0, 86_400.0
"""The minimum and maximum seconds by which a certificate is backdated, to allow for clock skew. The skew can be large:
a machine that mistakes its local time for UTC at boot is up to 14 hours ahead until its clock is set.
"""
RENEW_FROM, RENEW_TO = 0.5, 0.8
"""A certificate is renewed at a random point between these fractions of its lifetime."""

MANAGER_NAME = "swarm-manager"
"""The DNS name that every manager's certificate carries and every client of a manager expects."""
WORKER_NAME = "swarm-worker"
ETCD_NAME = "pyswarm-etcd"
"""A name only in managers' certificates. etcd refuses clients and peers without it."""

UNITS: Mapping[Role, str] = {
    "manager": "swarm-manager",
    "worker": "swarm-worker",
    "client": "swarm-client",
    "user": "swarm-user",
}
PEOPLE: frozenset[Role] = frozenset({"client", "user"})
"""The certificate roles for command-line clients. Their certificates are never used by a server."""
_ROLES: Mapping[str, Role] = {unit: role for role, unit in UNITS.items()}
_TOKEN_PREFIX = "SWMTKN"
_TOKEN_VERSION = "1"
_DIGEST_LENGTH = 50
"""The length of a join token's CA digest: 256 bits in base 36."""
_SECRET_LENGTH = 25
"""The length of a join token's secret: 128 bits in base 36."""


# --------------------------------------------------------------------------------------- keys and names


@dataclass(frozen=True, slots=True)
class KeyPair:
    """A certificate (PEM, followed by any intermediates) and its private key (PEM, PKCS #8, unencrypted)."""

    cert: bytes
    key: bytes


def new_key() -> bytes:
    """Generate a private key in PEM."""
    return _key_pem(ec.generate_private_key(ec.SECP256R1()))


def _key_pem(key: ec.EllipticCurvePrivateKey) -> bytes:
    return key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )


def _load_key(pem: bytes) -> ec.EllipticCurvePrivateKey:
    try:
        key = serialization.load_pem_private_key(pem, password=None)
    except (ValueError, TypeError) as error:
        raise Invalid(f"not a private key in PEM form: {error}") from None
    if not isinstance(key, ec.EllipticCurvePrivateKey):
        raise Invalid("the private key is not an ECDSA key: only ECDSA keys are supported")
    return key


def load_certificates(pem: bytes | str) -> list[x509.Certificate]:
    """Parse all certificates in a PEM text. Raises Invalid if there is none."""
    try:
        return x509.load_pem_x509_certificates(pem.encode() if isinstance(pem, str) else pem)
    except ValueError as error:
        raise Invalid(f"not a certificate in PEM form: {error}") from None


def _pem(certificate: x509.Certificate) -> bytes:
    return certificate.public_bytes(serialization.Encoding.PEM)


def _time(seconds: float) -> datetime:
    return datetime.fromtimestamp(int(seconds), UTC)


def _not_before(now: float, lifetime: float) -> datetime:
    """Return the start of a new certificate's validity, which is backdated to allow for clock skew.

    A short-lived certificate is backdated less. Renewal is due after a fraction of the validity period, so a long
    backdating would make it due immediately."""
    return _time(now - min(BACKDATE, max(LEAST_BACKDATE, lifetime / 10)))


def _subject(common_name: str, unit: str = "", organization: str = "") -> x509.Name:
    parts = [(NameOID.ORGANIZATION_NAME, organization), (NameOID.ORGANIZATIONAL_UNIT_NAME, unit)]
    parts.append((NameOID.COMMON_NAME, common_name))
    return x509.Name([x509.NameAttribute(oid, value) for oid, value in parts if value])


# ---------------------------------------------------------------------------------------------- the CA


def create_root(now: float, name: str = "swarm-ca", life: float = ROOT_LIFE) -> KeyPair:
    """Create a self-signed root that can sign end-entity certificates and, for a rotation, one other root."""
    key = ec.generate_private_key(ec.SECP256R1())
    subject = _subject(name)
    builder = _authority(subject, subject, key.public_key(), now, life, path_length=1)
    return KeyPair(_pem(builder.sign(key, hashes.SHA256())), _key_pem(key))


def _authority(
    subject: x509.Name,
    issuer: x509.Name,
    public: ec.EllipticCurvePublicKey,
    now: float,
    lifetime: float,
    path_length: int,
    key_id: bytes = b"",
) -> x509.CertificateBuilder:
    """Return a builder for a CA certificate. `key_id` is the subject key identifier, which by default is derived from
    the key `public`."""
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(public)
        .serial_number(x509.random_serial_number())
        .not_valid_before(_not_before(now, lifetime))
        .not_valid_after(_time(now + lifetime))
        .add_extension(x509.BasicConstraints(ca=True, path_length=path_length), critical=True)
        .add_extension(_key_usage(authority=True), critical=True)
        .add_extension(
            x509.SubjectKeyIdentifier(key_id)
            if key_id
            else x509.SubjectKeyIdentifier.from_public_key(public),
            critical=False,
        )
    )


def cross_sign(new_root: bytes, old: KeyPair, now: float) -> bytes:
    """Return a certificate (PEM) for the new root's key, signed by the old root. Raises Invalid if the old root cannot
    sign another CA.

    During a CA rotation, nodes present this certificate as an intermediate. Peers that still trust only the old root
    then accept certificates that the new root has issued.
    """
    target = load_certificates(new_root)[0]
    issuer = load_certificates(old.cert)[0]
    if not _can_sign_ca(issuer):
        raise Invalid(
            "the current root CA can sign only node certificates (its path length is 0), so it cannot "
            "cross-sign another root: back up the cluster and create a new one with `pyswarm init`"
        )
    public = target.public_key()
    if not isinstance(public, ec.EllipticCurvePublicKey):
        raise Invalid("the new root's key is not an ECDSA key: only ECDSA keys are supported")
    lifetime = min(target.not_valid_after_utc, issuer.not_valid_after_utc).timestamp() - now
    name = _subject_key_id(target)
    builder = _authority(target.subject, issuer.subject, public, now, lifetime, path_length=0, key_id=name)
    builder = builder.add_extension(_authority_key_id(issuer), critical=False)
    return _pem(builder.sign(_load_key(old.key), hashes.SHA256()))


def _authority_key_id(issuer: x509.Certificate) -> x509.AuthorityKeyIdentifier:
    return x509.AuthorityKeyIdentifier(_subject_key_id(issuer), None, None)


def _subject_key_id(certificate: x509.Certificate) -> bytes:
    """Return the certificate's subject key id, or derive one from its key as RFC 5280 (4.2.1.2) recommends."""
    try:
        return certificate.extensions.get_extension_for_class(x509.SubjectKeyIdentifier).value.digest
    except x509.ExtensionNotFound:
        public = certificate.public_key()
        if not isinstance(public, ec.EllipticCurvePublicKey):
            raise Invalid("the CA's key is not an ECDSA key: only ECDSA keys are supported") from None
        return x509.SubjectKeyIdentifier.from_public_key(public).digest


def _can_sign_ca(root: x509.Certificate) -> bool:
    """Return whether a root can sign another CA's certificate."""
    length = root.extensions.get_extension_for_class(x509.BasicConstraints).value.path_length
    return length is None or length > 0


@lru_cache(16)
def key_id(root: bytes | str) -> str:
    """Return the key id (hexadecimal) by which certificates refer to this root as their issuer."""
    return _subject_key_id(load_certificates(root)[0]).hex()


def issuer_id(certificate: bytes | str, trust: bytes | str) -> str:
    """Return the key id of the CA that signed a certificate (PEM). That is the authority key id in the certificate or,
    if it has none, the id of the trusted root that signed it. Returns "" if neither is found."""
    leaf = load_certificates(certificate)[0]
    with contextlib.suppress(x509.ExtensionNotFound):
        declared = leaf.extensions.get_extension_for_class(x509.AuthorityKeyIdentifier).value.key_identifier
        if declared is not None:
            return declared.hex()
    signers = (root for root in load_certificates(trust) if signed_by(leaf, root))
    return next((_subject_key_id(root).hex() for root in signers), "")


@lru_cache(256)
def trusts(bundle: str, root: str) -> bool:
    """Return whether a bundle contains this root (PEM)."""
    if not bundle:
        return False
    return load_certificates(root)[0] in load_certificates(bundle)


def root_digest(root: bytes | str) -> str:
    """Return a root's digest as Docker shows it: `sha256:` and the hexadecimal hash."""
    return f"sha256:{load_certificates(root)[0].fingerprint(hashes.SHA256()).hex()}"


def check_root(root: KeyPair, now: float) -> None:
    """Check that a user-supplied CA is usable. Raises Invalid with the reason."""
    check_root_certificate(root.cert, now)
    if load_certificates(root.cert)[0].public_key() != _load_key(root.key).public_key():
        raise Invalid("the CA's certificate and key do not belong together")


def check_root_certificate(root: bytes | str, now: float) -> None:
    """Check that a CA certificate can be the nodes' trusted root. Raises Invalid with the reason."""
    certificates = load_certificates(root)
    if len(certificates) > 1:
        raise Invalid("the file has several certificates: supply only the root")
    certificate = certificates[0]
    _check_authority(certificate)
    if not signed_by(certificate, certificate):
        raise Invalid(
            "the CA's certificate is not signed by its own key: supply the root, not an intermediate CA"
        )
    begin, end = certificate.not_valid_before_utc, certificate.not_valid_after_utc
    if end <= _time(now):
        raise Invalid(f"the CA's certificate expired on {end:%Y-%m-%d}")
    if begin > _time(now):
        raise Invalid(f"the CA's certificate is not valid before {begin:%Y-%m-%d %H:%M} UTC")
    if end < _time(now + LEAST_ROOT_LIFE):
        raise Invalid(
            f"the CA's certificate expires on {end:%Y-%m-%d}, which would stop the cluster: it must be "
            "valid for at least a year"
        )


def _check_authority(certificate: x509.Certificate) -> None:
    """Raise Invalid unless the certificate meets the requirements of TLS libraries for a CA. Otherwise those libraries
    would reject every node certificate that this CA signs."""
    extensions = _extensions(certificate)
    constraints = extensions.get(x509.BasicConstraints)
    if not isinstance(constraints, x509.BasicConstraints) or not constraints.ca:
        raise Invalid("the certificate is not a CA's certificate: it lacks basicConstraints CA:TRUE")
    usage = extensions.get(x509.KeyUsage)
    if isinstance(usage, x509.KeyUsage) and not usage.key_cert_sign:
        raise Invalid("the CA may not sign certificates: its keyUsage lacks keyCertSign")
    public = certificate.public_key()
    if not isinstance(public, ec.EllipticCurvePublicKey):
        raise Invalid("the CA's key is not an ECDSA key: only ECDSA keys are supported")
    if not isinstance(public.curve, ec.SECP256R1 | ec.SECP384R1 | ec.SECP521R1):
        raise Invalid(
            f"the CA's key uses the unsupported curve {public.curve.name}: use P-256, P-384 or P-521"
        )
    purposes = extensions.get(x509.ExtendedKeyUsage)
    needed = {ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH}
    if isinstance(purposes, x509.ExtendedKeyUsage) and not (
        needed <= set(purposes) or ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE in purposes
    ):
        raise Invalid(
            "the CA may not sign for servers and clients: its extendedKeyUsage lists only other purposes"
        )
    if certificate.serial_number <= 0 or not list(certificate.subject):
        raise Invalid("the CA's certificate has no subject, or an invalid serial number")


def _extensions(certificate: x509.Certificate) -> Mapping[type, x509.ExtensionType]:
    """Return a certificate's extensions by class. Raises Invalid if they cannot be parsed."""
    try:
        return {type(extension.value): extension.value for extension in certificate.extensions}
    except (ValueError, x509.DuplicateExtension, x509.UnsupportedGeneralNameType) as error:
        raise Invalid(f"the CA's certificate cannot be read: {error}") from None


def same_key(left: bytes | str, right: bytes | str) -> bool:
    """Return whether two roots share a key or a key id, which would make their signatures indistinguishable."""
    one, other = load_certificates(left)[0], load_certificates(right)[0]
    return one.public_key() == other.public_key() or _subject_key_id(one) == _subject_key_id(other)


# --------------------------------------------------------------------------------- requests and signing


def create_request(key: bytes, common_name: str = "") -> bytes:
    """Create a certificate request (PEM) for the key. The signer chooses the subject, whatever is requested."""
    builder = x509.CertificateSigningRequestBuilder().subject_name(_subject(common_name or "new-node"))
    return builder.sign(_load_key(key), hashes.SHA256()).public_bytes(serialization.Encoding.PEM)


def check_request(pem: bytes) -> ec.EllipticCurvePublicKey:
    """Verify a certificate signing request (PEM), and return its public key. The request's signature must prove that
    the requester has the private key. Raises Invalid."""
    try:
        request = x509.load_pem_x509_csr(pem)
    except ValueError as error:
        raise Invalid(f"not a certificate request in PEM form: {error}") from None
    public = request.public_key()
    if not isinstance(public, ec.EllipticCurvePublicKey) or not isinstance(public.curve, ec.SECP256R1):
        raise Invalid("the certificate request's key must be ECDSA P-256")
    if not request.is_signature_valid:
        raise Invalid("the certificate request's signature does not match its key")
    return public


@dataclass(frozen=True, slots=True)
class Subject:
    """The owner of a certificate."""

    node_id: str
    role: Role
    cluster_id: str
    addresses: tuple[str, ...] = ()
    """IP addresses or DNS names at which a manager is reached, besides the loopback addresses."""


def sign(
    root: KeyPair, request: bytes, subject: Subject, now: float, life: float = NODE_LIFE, chain: bytes = b""
) -> bytes:
    """Sign a certificate request and return the certificate (PEM), followed by `chain` (a cross-signed root, if any).

    The certificate is valid for `life` seconds from `now`, but never expires later than the CA's own certificate.
    """
    public = check_request(request)
    issuer = load_certificates(root.cert)[0]
    end = min(_time(now + life), issuer.not_valid_after_utc)
    builder = (
        x509.CertificateBuilder()
        .subject_name(_subject(subject.node_id, UNITS[subject.role], subject.cluster_id))
        .issuer_name(issuer.subject)
        .public_key(public)
        .serial_number(x509.random_serial_number())
        .not_valid_before(_not_before(now, life))
        .not_valid_after(end)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(_key_usage(authority=False), critical=True)
        .add_extension(_purposes(subject.role), critical=False)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(public), critical=False)
        .add_extension(_authority_key_id(issuer), critical=False)
    )
    if names := _names(subject):
        builder = builder.add_extension(x509.SubjectAlternativeName(names), critical=False)
    return _pem(builder.sign(_load_key(root.key), hashes.SHA256())) + chain


def _key_usage(*, authority: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=not authority,
        content_commitment=False,
        key_encipherment=not authority,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=authority,
        crl_sign=authority,
        encipher_only=False,
        decipher_only=False,
    )


def _purposes(role: Role) -> x509.ExtendedKeyUsage:
    client, server = ExtendedKeyUsageOID.CLIENT_AUTH, ExtendedKeyUsageOID.SERVER_AUTH
    return x509.ExtendedKeyUsage([client] if role in PEOPLE else [server, client])


def _names(subject: Subject) -> list[x509.GeneralName]:
    """Return the subject alternative names for a certificate. Only a manager's certificate includes its addresses,
    because workers and command lines act only as TLS clients.
    """
    if subject.role in PEOPLE:
        return []
    if subject.role == "worker":
        return [x509.DNSName(WORKER_NAME), x509.DNSName(subject.node_id)]
    names: list[x509.GeneralName] = [
        x509.DNSName(name) for name in (MANAGER_NAME, ETCD_NAME, subject.node_id, "localhost")
    ]
    for address in dict.fromkeys(("127.0.0.1", "::1", *subject.addresses)):
        parsed = parse_ip(address)
        names.append(x509.DNSName(address) if parsed is None else x509.IPAddress(parsed))
    return names


def names_of(subject: Subject) -> list[str]:
    """Return the DNS names and IP addresses that the subject's certificate carries, as text."""
    return [str(name.value) for name in _names(subject)]


def names_in(certificate: bytes | str) -> list[str]:
    """Return the DNS names and IP addresses in a certificate (PEM), as text."""
    leaf = load_certificates(certificate)[0]
    try:
        found = leaf.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        return []
    return [str(name.value) for name in found]


def is_for(certificate: bytes, request: bytes) -> bool:
    """Return whether a certificate (PEM) is for the key of a request (PEM)."""
    return load_certificates(certificate)[0].public_key() == check_request(request)


def root_request(root: KeyPair) -> bytes:
    """Create a certificate signing request (PEM) with the key and subject of `root`, so that another CA can cross-sign
    that root."""
    subject = load_certificates(root.cert)[0].subject
    builder = x509.CertificateSigningRequestBuilder().subject_name(subject)
    return builder.sign(_load_key(root.key), hashes.SHA256()).public_bytes(serialization.Encoding.PEM)


def check_cross_signed(certificate: bytes, root: bytes | str, request: bytes) -> None:
    """Check that a certificate (PEM) is a CA certificate for the request's key, signed by the root. Raises
    PermissionDenied."""
    crossed, issuer = load_certificates(certificate)[0], load_certificates(root)[0]
    if not is_for(certificate, request) or not signed_by(crossed, issuer):
        raise PermissionDenied("the external CA did not cross-sign the new root with the current root")
    _check_authority(crossed)


def issue(
    root: KeyPair, subject: Subject, now: float, life: float = NODE_LIFE, chain: bytes = b""
) -> KeyPair:
    """Generate a private key and a certificate for `subject`, signed by the CA `root`."""
    key = new_key()
    return KeyPair(sign(root, create_request(key, subject.node_id), subject, now, life, chain), key)


def revocation_list(signer: KeyPair, serials: Iterable[str], now: float, life: float = NODE_LIFE) -> bytes:
    """Create a certificate revocation list (PEM) for these serial numbers (hexadecimal)."""
    builder = (
        x509.CertificateRevocationListBuilder()
        .issuer_name(load_certificates(signer.cert)[0].subject)
        .last_update(_time(now - BACKDATE))
        .next_update(_time(now + life))
    )
    for serial in sorted(set(serials)):
        entry = x509.RevokedCertificateBuilder().serial_number(int(serial, 16)).revocation_date(_time(now))
        builder = builder.add_revoked_certificate(entry.build())
    return builder.sign(_load_key(signer.key), hashes.SHA256()).public_bytes(serialization.Encoding.PEM)


# ------------------------------------------------------------------------------------------ identities


@dataclass(frozen=True, slots=True)
class Identity:
    """The identity of a certificate's owner."""

    node_id: str
    role: Role
    cluster_id: str
    serial: str = ""
    """The serial number in hexadecimal."""
    not_before: float = 0.0
    not_after: float = 0.0

    @property
    def is_short_lived(self) -> bool:
        """Return whether the certificate was issued for less than the default lifetime."""
        return self.not_after - self.not_before < BACKDATE + NODE_LIFE


def identity(certificate: bytes | str | x509.Certificate) -> Identity:
    """Read the identity from a certificate (PEM or parsed) without checking its trust, which TLS or `verify` has done.
    Raises PermissionDenied if it is not a cluster certificate."""
    if not isinstance(certificate, x509.Certificate):
        certificate = load_certificates(certificate)[0]
    node = _attribute(certificate, NameOID.COMMON_NAME)
    role = _ROLES.get(_attribute(certificate, NameOID.ORGANIZATIONAL_UNIT_NAME))
    if not node or role is None:
        name = certificate.subject.rfc4514_string()
        raise PermissionDenied(f"the certificate of {name!r} does not belong to a swarm node or client")
    return Identity(
        node,
        role,
        _attribute(certificate, NameOID.ORGANIZATION_NAME),
        f"{certificate.serial_number:x}",
        certificate.not_valid_before_utc.timestamp(),
        certificate.not_valid_after_utc.timestamp(),
    )


def _attribute(certificate: x509.Certificate, oid: x509.ObjectIdentifier) -> str:
    found = certificate.subject.get_attributes_for_oid(oid)
    return str(found[0].value) if found else ""


def peer_identity(auth_context: Mapping[str, Iterable[bytes]]) -> Identity | None:
    """Return the identity behind a gRPC call, from `context.auth_context()`, or None without a client certificate."""
    pem = next(iter(auth_context.get("x509_pem_cert", ())), None)
    return _identity_of(pem) if pem else None


@lru_cache(maxsize=2048)
def _identity_of(pem: bytes) -> Identity:
    """Parse an identity with caching, since each call from a node presents the same certificate."""
    return identity(pem)


def verify(certificate: bytes, trust: bytes | str, now: float) -> Identity:
    """Verify a certificate (PEM, optionally followed by intermediates) against the trusted roots and the time, and
    return its identity. Raises PermissionDenied with the reason."""
    leaf, *intermediates = load_certificates(certificate)
    roots = load_certificates(trust)
    at = _time(now)
    if not leaf.not_valid_before_utc <= at <= leaf.not_valid_after_utc:
        raise PermissionDenied(
            "the certificate has expired or is not valid yet: "
            f"it is valid from {leaf.not_valid_before_utc:%Y-%m-%d %H:%M} to "
            f"{leaf.not_valid_after_utc:%Y-%m-%d %H:%M} UTC, and now it is {at:%Y-%m-%d %H:%M}"
        )
    trusted = [*roots, *(i for i in intermediates if any(signed_by(i, root) for root in roots))]
    if not any(signed_by(leaf, authority) for authority in trusted):
        raise PermissionDenied("the certificate was not signed by this cluster's CA")
    return identity(leaf)


def signed_by(certificate: x509.Certificate, issuer: x509.Certificate) -> bool:
    try:
        if not issuer.extensions.get_extension_for_class(x509.BasicConstraints).value.ca:
            return False
        certificate.verify_directly_issued_by(issuer)
    except InvalidSignature, ValueError, TypeError, x509.ExtensionNotFound:
        return False
    return True


def renewal_time(who: Identity, chance: float) -> float:
    """Return when to renew a certificate: at a point between 50% and 80% of its lifetime, chosen by the random number
    `chance` (0 to 1)."""
    part = RENEW_FROM + (RENEW_TO - RENEW_FROM) * chance
    return who.not_before + (who.not_after - who.not_before) * part


# ----------------------------------------------------------------------------------------- join tokens


@dataclass(frozen=True, slots=True)
class JoinToken:
    """A join token, `SWMTKN-1-<digest>-<secret>`. The digest identifies the CA to trust, and the secret admits the
    node."""

    digest: str
    secret: str

    def __str__(self) -> str:
        return f"{_TOKEN_PREFIX}-{_TOKEN_VERSION}-{self.digest}-{self.secret}"


def new_token_secret() -> str:
    """Generate 128 random bits in base 36."""
    return base36(secrets.randbits(128), _SECRET_LENGTH)


def ca_digest(trust: bytes | str) -> str:
    """Return the digest by which a join token identifies the cluster's CA. It is the SHA-256 of the root certificates
    in `trust`, concatenated in DER form, and is written in base 36."""
    der = b"".join(c.public_bytes(serialization.Encoding.DER) for c in load_certificates(trust))
    return base36(int.from_bytes(hashlib.sha256(der).digest(), "big"), _DIGEST_LENGTH)


def join_token(trust: bytes | str, secret: str) -> str:
    """Return the full token for one of the secrets in `Cluster.root_ca.join_tokens`."""
    return str(JoinToken(ca_digest(trust), secret))


def parse_token(text: str) -> JoinToken:
    """Parse a join token. Raises Invalid with the problem, never quoting the secret."""
    parts = text.strip().split("-")
    if parts[0] != _TOKEN_PREFIX or len(parts) != 4:
        raise Invalid("not a join token: expected SWMTKN-1-<digest>-<secret>; copy the whole token")
    _, version, digest, secret = parts
    if version != _TOKEN_VERSION:
        raise Invalid(f"the join token has the unsupported version {version!r}: only version 1 is supported")
    if len(digest) != _DIGEST_LENGTH or len(secret) != _SECRET_LENGTH:
        raise Invalid("the join token is cut short or damaged: copy the whole token")
    if not re.fullmatch("[0-9a-z]*", digest + secret):
        raise Invalid("the join token contains invalid characters: copy it again")
    return JoinToken(digest, secret)


def check_trust(token: JoinToken, trust: bytes | str) -> None:
    """Check that the CA which a manager presented matches the token. Raises PermissionDenied."""
    if not hmac.compare_digest(ca_digest(trust), token.digest):
        raise PermissionDenied(
            "the manager's CA is not the one that the join token names: the address is wrong, the token "
            "predates a CA rotation (get a new one with `pyswarm swarm join-token`), or the connection is "
            "being intercepted"
        )


def same_secret(left: str, right: str) -> bool:
    """Compare in constant time; an empty secret matches nothing."""
    return bool(left) and hmac.compare_digest(left.encode(), right.encode())


def split(bundle: bytes | str) -> list[bytes]:
    """Split a bundle into one PEM text per certificate."""
    return [_pem(certificate) for certificate in load_certificates(bundle)]


def bundle(certificates: Sequence[bytes | str]) -> str:
    """Combine PEM texts into one trust bundle, without duplicates."""
    return b"".join(dict.fromkeys(pem for text in certificates for pem in split(text))).decode()


def openssl_problem(pem: str) -> str | None:
    """Return why OpenSSL refuses to serve this chain and key, or None if it accepts them."""
    with os.fdopen(syscalls.memfd_create("certificate"), "w") as memory:
        memory.write(pem)
        memory.flush()
        try:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(f"/proc/self/fd/{memory.fileno()}", password="")
        except ssl.SSLError as error:
            return error.reason or str(error)
    return None
