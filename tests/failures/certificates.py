"""A certificate that the team has bought, and forgets to renew."""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from tests.failures.promises import Effect, Promise
from tests.routines.shells import Project, Team

_LAST_MOMENTS = timedelta(seconds=15)
"""Long enough for a deploy, which refuses a certificate that has already expired."""


@contextmanager
def let_expire(team: Team) -> Iterator[Promise]:
    """The channel gets one message, which may be the warning before the end."""
    chat = team.project("chat")
    with chat.app.editing() as file:
        file["services"]["web"]["x-pyswarm"]["domains"][0]["certificate"] = "certificate"
        file["secrets"] = {"certificate": {"file": "./certificate.pem"}}
    expiry = datetime.now(UTC) + _LAST_MOMENTS
    _deploy_certificate(chat, expiry)
    time.sleep(max(0.0, expiry.timestamp() - time.time()))
    yield Promise(Effect.DOWN, status=("certificate expired",), channel=("certificate of chat.test expire",))
    _deploy_certificate(chat, datetime.now(UTC) + timedelta(days=90))


def _deploy_certificate(project: Project, expiry: datetime) -> None:
    """Deploy a self-signed certificate, which the visitors trust."""
    key, pem = ec.generate_private_key(ec.SECP256R1()), serialization.Encoding.PEM
    serial, start = x509.random_serial_number(), expiry - timedelta(days=91)
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, f"test {serial}")])
    certificate = (
        x509.CertificateBuilder(name, name, key.public_key(), serial, start, expiry)
        .add_extension(
            x509.SubjectAlternativeName([x509.DNSName(f"{project.app.name}.test")]), critical=False
        )
        .sign(key, hashes.SHA256())
        .public_bytes(pem)
    )
    private_key = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    project.lab.browser.tls.load_verify_locations(cadata=certificate.decode())
    project.app.write("certificate.pem", (certificate + private_key).decode())
    project.deploy()
