"""The application that gunicorn runs. It reports its start and each order to the ledger (`ledger.py`)."""

import os
import socket


def report(event: str) -> bytes:
    with socket.socket(socket.AF_UNIX) as ledger:
        ledger.connect("/ledger/socket")
        ledger.sendall(f"{event}\n".encode())
        return ledger.recv(16)


def application(environ, start_response):
    body, path = environ["wsgi.input"].read(), environ["PATH_INFO"]
    if path != "/" and report(path) == b"drop":
        environ["gunicorn.socket"].shutdown(socket.SHUT_RDWR)
    answer = f"{os.environ['TASK']} {len(body)}".encode()
    start_response("200 OK", [("Content-Length", str(len(answer)))])
    return [answer]


report("start gunicorn")
