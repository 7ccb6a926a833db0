"""Root CAs that would make the cluster unusable are refused before anything changes, whatever their source."""

import time
from collections.abc import Callable
from datetime import UTC, datetime
from ipaddress import ip_network

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from manager.keys.ca import Authority
from manager.keys.sealer import Sealer, new_key
from pyswarm.api import RotateCARequest
from pyswarm.errors import Invalid
from pyswarm.plumbing.clock import SystemClock
from pyswarm.specs import ClusterSpec
from pyswarm.transport import pki

DAY = 86_400.0
KEY = ec.generate_private_key(ec.SECP256R1())


def usage(*, signs: bool) -> x509.KeyUsage:
    others = ("content_commitment", "key_encipherment", "data_encipherment", "key_agreement", "crl_sign")
    unused = dict.fromkeys((*others, "encipher_only", "decipher_only"), False)
    return x509.KeyUsage(digital_signature=True, key_cert_sign=signs, **unused)


def root(
    *extensions: x509.ExtensionType,
    key: ec.EllipticCurvePrivateKey = KEY,
    days: float = 3650,
    begins: float = -1,
    issuer: str = "our own",
) -> pki.KeyPair:
    """Create a root CA as a user would with openssl, with only the requested extensions."""
    now = time.time()
    name, by = (x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, text)]) for text in ("our own", issuer))
    builder = (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(by)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(datetime.fromtimestamp(now + begins * DAY, UTC))
        .not_valid_after(datetime.fromtimestamp(now + days * DAY, UTC))
        .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
    )
    for extension in extensions:
        builder = builder.add_extension(extension, critical=True)
    pem = builder.sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)
    form = serialization.PrivateFormat.PKCS8
    return pki.KeyPair(pem, key.private_bytes(serialization.Encoding.PEM, form, serialization.NoEncryption()))


OTHER_NAMES = x509.NameConstraints([x509.DNSName("example.org")], None)
OTHER_ADDRESSES = x509.NameConstraints(None, [x509.IPAddress(ip_network("192.168.0.0/16"))])
REFUSED: dict[str, tuple[Callable[[], pki.KeyPair], str]] = {
    "may not sign": (lambda: root(usage(signs=False)), "keyCertSign"),
    "a day of life": (lambda: root(days=1), "at least a year"),
    "from tomorrow on": (lambda: root(begins=1), "not valid before"),
    "below another": (lambda: root(issuer="a parent"), "not signed by its own key"),
    "for mail alone": (
        lambda: root(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.EMAIL_PROTECTION])),
        "extendedKeyUsage",
    ),
    "a curve that Go lacks": (lambda: root(key=ec.generate_private_key(ec.SECP256K1())), "secp256k1"),
    "for other names": (lambda: root(OTHER_NAMES), "TLS handshake: permitted subtree violation"),
    "a constraint that gRPC lacks": (lambda: root(OTHER_ADDRESSES), "constraints on IP addresses"),
}


@pytest.fixture
def authority() -> Authority:
    return Authority(Sealer(new_key()), SystemClock())


@pytest.mark.parametrize("case", REFUSED)
def test_an_unusable_root_is_refused(authority: Authority, case: str) -> None:
    make, words = REFUSED[case]
    brought, cluster = make(), authority.create_cluster("c1", ClusterSpec())
    with pytest.raises(Invalid, match=words):
        authority.begin_rotation(
            cluster, RotateCARequest(cert=brought.cert.decode(), key=brought.key.decode())
        )
    with pytest.raises(Invalid, match=words):
        authority.create_cluster("c1", ClusterSpec(), brought)


@pytest.mark.parametrize("extensions", [(), (usage(signs=True),)], ids=["plain", "with its usage"])
def test_a_root_made_by_openssl_is_accepted(
    authority: Authority, extensions: tuple[x509.KeyUsage, ...]
) -> None:
    brought, cluster = root(*extensions), authority.create_cluster("c1", ClusterSpec())
    request = RotateCARequest(cert=brought.cert.decode(), key=brought.key.decode())
    assert authority.begin_rotation(cluster, request).root_ca.rotation is not None


def test_a_new_root_needs_a_new_key(authority: Authority) -> None:
    cluster = authority.create_cluster("c1", ClusterSpec(), root())
    renewed = root(usage(signs=True))
    request = RotateCARequest(cert=renewed.cert.decode(), key=renewed.key.decode())
    with pytest.raises(Invalid, match="needs a new key"):
        authority.begin_rotation(cluster, request)
    rotating = authority.begin_rotation(authority.create_cluster("c2", ClusterSpec()), request)
    again = root(days=4000)
    with pytest.raises(Invalid, match="needs a new key"):
        authority.begin_rotation(rotating, RotateCARequest(cert=again.cert.decode(), key=again.key.decode()))
