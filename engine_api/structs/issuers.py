"""The certificate issuer as Docker's clients read it, in the `TLSInfo` of nodes and of the cluster."""

import base64
from collections.abc import Mapping
from functools import lru_cache
from typing import Any

from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from pyswarm.transport import pki


def with_issuer(info: Mapping[str, Any]) -> Mapping[str, Any]:
    """Add the subject and public key of the trusted root CA, if there is one."""
    root = info.get("TrustRoot")
    return {**info, **_issuer(root)} if root else info


@lru_cache(maxsize=64)
def _issuer(root: str) -> Mapping[str, str]:
    certificate = pki.load_certificates(root)[0]
    key = certificate.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    return {
        "CertIssuerSubject": base64.b64encode(certificate.subject.public_bytes()).decode(),
        "CertIssuerPublicKey": base64.b64encode(key).decode(),
    }
