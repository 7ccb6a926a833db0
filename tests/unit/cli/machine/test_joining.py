"""Joining a cluster through a manager, over real TLS."""

import itertools
import ssl
import time

import grpc
import grpc.aio
import pytest

from cli.machine import joining
from cli.machine.joining import JoinOptions
from pyswarm.api import Empty, IssueRequest, IssueResponse, RenewRequest, RootCAResponse
from pyswarm.errors import PermissionDenied, Unavailable
from pyswarm.host.nodeconfig import NodeConfig, Ports
from pyswarm.transport import pki
from pyswarm.transport.pki import Subject
from pyswarm.transport.rpc import JOIN_OPTIONS, Peer, add_servicer, identify_tls
from tests.servicers import faked

ROOT = pki.create_root(time.time())


class Manager:
    """A manager's CA with scripted responses."""

    def __init__(self, *errors: Exception) -> None:
        self.errors = list(errors)
        self.asked: list[str] = []

    async def get_root_ca(self, request: Empty, peer: Peer) -> RootCAResponse:
        return RootCAResponse(cert=ROOT.cert.decode())

    async def issue(self, request: IssueRequest, peer: Peer) -> IssueResponse:
        self.asked.append(request.csr)
        if self.errors:
            raise self.errors.pop(0)
        return IssueResponse(node_id="n1", cert="", role="worker")

    async def renew(self, request: RenewRequest, peer: Peer) -> IssueResponse:
        raise NotImplementedError


async def admitted(manager: Manager) -> IssueResponse:
    """Return the response to a join request."""
    pair = pki.issue(ROOT, Subject("m1", "manager", "c1"), time.time())
    server = grpc.aio.server(options=JOIN_OPTIONS)
    port = server.add_secure_port("127.0.0.1:0", grpc.ssl_server_credentials([(pair.key, pair.cert)]))
    add_servicer(server, "CA", faked("CA", manager), identify_tls)
    await server.start()
    try:
        token = pki.join_token(ROOT.cert.decode(), pki.new_token_secret())
        options = JoinOptions(token=token, remote=f"127.0.0.1:{port}")
        admission = await joining._request_admission(  # pyright: ignore[reportPrivateUsage]
            "127.0.0.1",
            port,
            pki.parse_token(token),
            options,
            NodeConfig(node_id="", cluster_id="", ports=Ports(etcd_peer=0)),
        )
        return admission.answer
    finally:
        await server.stop(None)


async def test_a_machine_joins_while_the_managers_change_their_leader(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(joining, "RETRY", 0.01)
    manager = Manager(
        Unavailable("the managers have no leader"), Unavailable("the leader was lost meanwhile")
    )
    assert (await admitted(manager)).node_id == "n1"
    assert len(manager.asked) == 3
    assert len(set(manager.asked)) == 1, "it is one node, however often it asks"


async def test_a_machine_that_is_refused_does_not_ask_again() -> None:
    manager = Manager(PermissionDenied("invalid join token"))
    with pytest.raises(PermissionDenied, match="invalid join token"):
        await admitted(manager)
    assert len(manager.asked) == 1


async def test_a_machine_joins_while_the_manager_renews_its_certificate(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The manager presents another certificate on the first connection than on the later ones."""
    previous = [pki.issue(ROOT, Subject("m1", "manager", "c1"), time.time()).cert.decode()]
    fetch = ssl.get_server_certificate
    monkeypatch.setattr(
        ssl,
        "get_server_certificate",
        lambda *args, **kwargs: previous.pop() if previous else fetch(*args, **kwargs),
    )
    assert (await admitted(Manager())).node_id == "n1"


async def test_a_machine_joins_if_the_manager_is_briefly_unreachable_after_the_first_connection(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    previous = pki.issue(ROOT, Subject("m1", "manager", "c1"), time.time()).cert.decode()
    fetch, attempts = ssl.get_server_certificate, itertools.count(1)

    def certificate(address, timeout):
        attempt = next(attempts)
        if attempt == 2:
            raise ConnectionRefusedError
        return previous if attempt == 1 else fetch(address, timeout=timeout)

    monkeypatch.setattr(ssl, "get_server_certificate", certificate)
    assert (await admitted(Manager())).node_id == "n1"
