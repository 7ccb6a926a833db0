"""URLs name a context's server only while it answers."""

import socket

from pyswarm.contexts import context_store, known_nodes
from pyswarm.contexts.endpoint import Endpoint


def test_a_server_that_has_left_is_not_named(tmp_path, monkeypatch):
    monkeypatch.setenv("PYSWARM_CONFIG", str(tmp_path))
    with socket.create_server(("127.0.0.1", 0)) as server:
        host = f"tcp://127.0.0.1:{server.getsockname()[1]}"
        context_store.create(
            context_store.Stored(context_store.Context("prod", host), b"ca", b"cert", b"key")
        )
        known_nodes.save("prod", known_nodes.KnownNodes(managers=("192.0.2.2:2377",)))
        assert Endpoint("", "prod").server_host == "127.0.0.1"
    assert Endpoint("", "prod").server_host == ""
