"""A user's CA is trusted on every version of Python."""

import ssl
import subprocess
from contextlib import suppress

import pytest

from pyswarm.transport.tls_trust import create_client_context


def shake_hands(client_context, server_context, host):
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = client_context.wrap_bio(down, up, server_hostname=host)
    for side in (client, server_context.wrap_bio(up, down, server_side=True)) * 3:
        with suppress(ssl.SSLWantReadError):
            side.do_handshake()
    return client.getpeercert()


def test_a_plain_root_and_an_intermediate_are_trusted(tmp_path):
    for name, options in {
        "root": "",
        "middle": "-CA root.pem -CAkey root.key",
        "leaf": "-CA middle.pem -CAkey middle.key -addext subjectAltName=DNS:id.test",
    }.items():
        command = (
            f"openssl req -x509 -newkey ed25519 -nodes -subj /CN={name} -keyout {name}.key -out {name}.pem"
        )
        subprocess.run(f"{command} {options}".split(), cwd=tmp_path, check=True, capture_output=True)
    root, middle, leaf = ((tmp_path / f"{name}.pem").read_text() for name in ("root", "middle", "leaf"))
    (tmp_path / "chain.pem").write_text(leaf + middle)
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_cert_chain(tmp_path / "chain.pem", tmp_path / "leaf.key")
    for trusted in (root, middle):
        assert shake_hands(create_client_context(cadata=trusted), server, "id.test")
    for trusted, host in ((root, "other.test"), (None, "id.test")):
        with pytest.raises(ssl.SSLCertVerificationError):
            shake_hands(create_client_context(cadata=trusted), server, host)
