"""Runs a `socketserver` or an `http.server` in a thread."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from socketserver import BaseServer


@contextmanager
def in_thread[Server: BaseServer](server: Server) -> Iterator[Server]:
    """Answer requests until the block ends, and then close the server."""
    thread = threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True)
    with server:
        thread.start()
        try:
            yield server
        finally:
            server.shutdown()
            thread.join()
