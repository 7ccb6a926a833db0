"""An SSH tunnel reconnects although a login takes longer than gRPC waits for a connection."""

import socket
import threading

from pyswarm.contexts.ssh.tunnel import Tunnel
from tests.unit.timing import DEADLINE


def test_a_login_is_not_spent_on_a_connection_that_its_client_has_given_up(tmp_path):
    path, (login, server) = str(tmp_path / "s"), socket.socketpair()
    listener, abandoned, current = (socket.socket(socket.AF_UNIX) for _ in range(3))
    with listener, server, current:
        listener.bind(path)
        listener.listen()
        with abandoned:
            abandoned.connect(path)
            abandoned.sendall(b"old")
        current.connect(path)
        current.sendall(b"new")
        serving = threading.Thread(target=Tunnel([])._serve, args=(listener, login))
        serving.start()
        server.settimeout(DEADLINE)
        received = server.recv(3)
        listener.shutdown(socket.SHUT_RDWR)
    serving.join()
    assert received == b"new"
