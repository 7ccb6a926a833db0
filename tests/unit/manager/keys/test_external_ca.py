"""An external CA over real TLS: the signing requests, and the validation of its responses."""

import asyncio
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from cli.parsing.external_ca import parse
from manager.keys.ca import Authority
from manager.keys.external_ca import Cfssl
from manager.keys.sealer import Sealer, new_key
from pyswarm.api import RotateCARequest
from pyswarm.errors import Conflict, Invalid, Unavailable
from pyswarm.objects import Cluster, Node, NodeStatus
from pyswarm.plumbing.clock import SystemClock
from pyswarm.specs import ClusterSpec, ExternalCA, NodeSpec
from pyswarm.transport import pki
from tests.cfssl_server import CfsslServer, failure, success

MANAGER = Node(id="m1", spec=NodeSpec(role="manager"), status=NodeStatus(addr="10.0.0.1:2377"))


@pytest.fixture(scope="module")
def servers() -> Iterator[list[CfsslServer]]:
    """Two CAs."""
    made = [CfsslServer(), CfsslServer()]
    yield made
    for server in made:
        server.close()


@pytest.fixture
def server(servers: list[CfsslServer]) -> Iterator[CfsslServer]:
    found = servers[0]
    good = found.answer
    found.requests.clear()
    found.callers.clear()
    yield found
    found.answer = good


def external_ca_cluster(server: CfsslServer, certs: Path | None = None) -> tuple[Authority, Cluster]:
    """Return a cluster whose certificates are signed by the given external CA."""
    authority = Authority(Sealer(new_key()), SystemClock(), Cfssl(certs))
    return authority, authority.create_cluster("c1", ClusterSpec(external_cas=(server.spec,)))


def request() -> str:
    return pki.create_request(pki.new_key()).decode()


def test_the_external_ca_gets_swarmkits_request_and_signs_it(server: CfsslServer, tmp_path: Path) -> None:
    own = pki.issue(server.root, pki.Subject("m9", "manager", "c1"), time.time())
    (tmp_path / "node.pem").write_bytes(own.cert)
    (tmp_path / "node.key").write_bytes(own.key)
    authority, cluster = external_ca_cluster(server, tmp_path)
    assert cluster.root_ca.key == b""
    csr = request()
    cert = authority.sign(cluster, csr, MANAGER)
    assert pki.verify(cert.encode(), cluster.root_ca.cert, time.time()).role == "manager"
    (body,) = server.requests
    assert body["certificate_request"] == csr
    assert body["subject"] == {"CN": "m1", "names": [{"OU": "swarm-manager", "O": "c1"}]}
    assert {"swarm-manager", "pyswarm-etcd", "10.0.0.1"} <= set(body["hosts"])
    assert server.callers == ["m9"], "the manager shows its own certificate"


async def test_workers_and_users_get_certificates_too(server: CfsslServer) -> None:
    authority, cluster = external_ca_cluster(server)
    cert = await authority.sign_async(cluster, request(), Node(id="w1"))
    assert pki.identity(cert).role == "worker"
    cert = await asyncio.to_thread(authority.sign_client, cluster, "laptop", request())
    assert pki.identity(cert).role == "client"
    with pytest.raises(Conflict, match="uses an external CA"):
        authority.root(cluster)


Answer = Callable[[CfsslServer, CfsslServer, dict[str, Any]], tuple[int, bytes]]


def signed(ca: CfsslServer, body: dict[str, Any], **changes: object) -> tuple[int, bytes]:
    """Return the CA's successful response to a changed request."""
    return 200, success(ca.sign({**body, **changes}))


def subject(name: str, role: str) -> dict[str, object]:
    return {"CN": name, "names": [{"OU": role, "O": "c1"}]}


BAD: dict[str, tuple[Answer, str]] = {
    "refused": (lambda ca, other, body: (200, failure("policy says no")), "policy says no"),
    "refused with a code": (lambda ca, other, body: (403, failure("who are you")), "who are you"),
    "a code alone": (lambda ca, other, body: (500, b"oops"), "answered with HTTP status 500"),
    "not JSON": (lambda ca, other, body: (200, b"<html>"), "not in cfssl's format"),
    "JSON of another form": (lambda ca, other, body: (200, b"[1]"), "not in cfssl's format"),
    "not a certificate": (lambda ca, other, body: (200, success(b"hello")), "not a certificate"),
    "too long": (lambda ca, other, body: (200, b"x" * (1024 * 1024 + 1)), "too long"),
    "of another root": (lambda ca, other, body: signed(other, body), "not signed by this cluster's CA"),
    "of another role": (
        lambda ca, other, body: signed(ca, body, subject=subject("m1", "swarm-client")),
        "for m1 as client",
    ),
    "for another node": (
        lambda ca, other, body: signed(ca, body, subject=subject("m2", "swarm-manager")),
        "for m2 as manager",
    ),
    "for another key": (
        lambda ca, other, body: signed(ca, body, certificate_request=request()),
        "another key",
    ),
    "without names": (
        lambda ca, other, body: signed(ca, body, hosts=["10.9.9.9"]),
        r"lacks the names 10\.0\.0\.1",
    ),
}


@pytest.mark.parametrize("case", list(BAD))
def test_invalid_responses_are_rejected(servers: list[CfsslServer], server: CfsslServer, case: str) -> None:
    answer, words = BAD[case]

    def bad(body: dict[str, Any]) -> tuple[int, bytes]:
        return answer(server, servers[1], body)

    server.answer = bad
    authority, cluster = external_ca_cluster(server)
    with pytest.raises(Unavailable, match=words):
        authority.sign(cluster, request(), MANAGER)


def test_a_server_with_an_untrusted_certificate_gets_no_request(servers: list[CfsslServer]) -> None:
    """Simulates a man in the middle, with a certificate from another CA."""
    real, liar = servers
    liar.requests.clear()
    authority, cluster = external_ca_cluster(real)
    spec = ClusterSpec(external_cas=(ExternalCA(url=liar.url, ca_cert=real.root.cert.decode()),))
    with pytest.raises(Unavailable, match="certificate verify failed"):
        authority.sign(Cluster(id="c1", spec=spec, root_ca=cluster.root_ca), request(), MANAGER)
    assert liar.requests == []


def test_the_next_ca_is_tried_when_one_is_down(server: CfsslServer) -> None:
    authority, cluster = external_ca_cluster(server)
    away = ExternalCA(url="https://127.0.0.1:1/", ca_cert=server.root.cert.decode())
    both = ClusterSpec(external_cas=(away, server.spec))
    cert = authority.sign(Cluster(id="c1", spec=both, root_ca=cluster.root_ca), request(), MANAGER)
    assert pki.identity(cert).node_id == "m1"
    none = Cluster(id="c1", spec=ClusterSpec(), root_ca=cluster.root_ca)
    with pytest.raises(Unavailable, match="--external-ca"):
        authority.sign(none, request(), MANAGER)


def test_the_root_rotates_to_an_external_ca_and_back(server: CfsslServer) -> None:
    """Rotates from a built-in root to an external one and back. Each root cross-signs the next."""
    authority = Authority(Sealer(new_key()), SystemClock())
    inside = authority.create_cluster("c1", ClusterSpec())
    cert = server.root.cert.decode()
    going = authority.begin_rotation(
        inside, RotateCARequest(cert=cert, external_cas=(ExternalCA(url=server.url),))
    )
    assert going.root_ca.rotation is not None and going.root_ca.rotation.key == b""
    signed = authority.sign(going, request(), MANAGER).encode()
    for trust in (inside.root_ca.cert, cert):
        pki.verify(signed, trust, time.time())

    _, away = external_ca_cluster(server)
    back = authority.begin_rotation(away, RotateCARequest())
    signed = authority.sign(back, request(), MANAGER).encode()
    assert back.root_ca.rotation is not None
    for trust in (cert, back.root_ca.rotation.cert):
        pki.verify(signed, trust, time.time())
    with pytest.raises(Invalid, match="cannot be replaced directly by another"):
        other = RotateCARequest(
            cert=pki.create_root(time.time()).cert.decode(), external_cas=(ExternalCA(url=server.url),)
        )
        authority.begin_rotation(away, other)


def test_the_external_ca_option_is_parsed(tmp_path: Path) -> None:
    root = pki.create_root(time.time()).cert.decode()
    (tmp_path / "ca.pem").write_text(root)
    found = parse(f"protocol=cfssl,url=https://ca:8888/sign,cacert={tmp_path}/ca.pem")
    assert found == ExternalCA(url="https://ca:8888/sign", ca_cert=root)
    for text, words in (
        ("https://ca", "not one of protocol"),
        ("protocol=vault,url=https://ca", "protocol=cfssl"),
        ("protocol=cfssl,url=http://ca", "https://"),
        ("protocol=cfssl", "https://"),
        ("protocol=cfssl,url=https://ca,cacert=/nonexistent", "cannot read"),
    ):
        with pytest.raises(Invalid, match=words):
            parse(text)
