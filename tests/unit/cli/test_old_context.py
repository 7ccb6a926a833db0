"""A context from before a CA rotation is named as the cause, whichever manager gRPC has tried last."""

import socket
import time

import grpc.aio
import pytest

from cli.app import App
from pyswarm.contexts import context_store
from pyswarm.errors import Untrusted
from pyswarm.transport import pki

NOW = time.time()
OLD, NEW = pki.create_root(NOW), pki.create_root(NOW)


@pytest.mark.parametrize(
    ("signer", "message"),
    [(NEW, "not signed by this context's root CA"), (OLD, "did not accept this context's certificate")],
    ids=["renewed", "cross-signed"],
)
async def test_the_error_names_the_certificate_while_another_manager_is_off(
    tmp_path, monkeypatch, signer, message
):
    monkeypatch.setenv("PYSWARM_CONFIG", str(tmp_path))
    manager = pki.issue(signer, pki.Subject("m1", "manager", "c1"), NOW)
    user = pki.issue(OLD, pki.Subject("ann", "client", "c1"), NOW)
    server = grpc.aio.server()
    credentials = grpc.ssl_server_credentials(
        [(manager.key, manager.cert)], NEW.cert, require_client_auth=True
    )
    port = server.add_secure_port("127.0.0.1:0", credentials)
    await server.start()
    try:
        with socket.socket() as closed:
            closed.bind(("127.0.0.1", 0))
            context = context_store.Context(
                "prod", f"tcp://127.0.0.1:{port},127.0.0.1:{closed.getsockname()[1]}"
            )
            context_store.create(context_store.Stored(context, OLD.cert, user.cert, user.key))
            with pytest.raises(Untrusted, match=f"{port} .*{message}.*context export"):
                await App(context="prod")._with_client(lambda client: client.nodes())
    finally:
        await server.stop(None)
