"""Notifications reach a server whose CA is among the system's, even one from a plain `openssl req -x509`."""

import json
import os
import ssl
import subprocess
import sys
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
from aiosmtpd.controller import Controller
from aiosmtpd.handlers import Sink

from tests.lane import free_port

pytestmark = pytest.mark.needs("openssl")


class Accepting(BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(200)
        self.end_headers()


@contextmanager
def web_server(context):
    with HTTPServer(("127.0.0.1", 0), Accepting) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield f"https://127.0.0.1:{server.server_port}/hook"
        finally:
            server.shutdown()
            thread.join()


@contextmanager
def mail_server(context):
    server = Controller(Sink(), hostname="127.0.0.1", port=free_port(), tls_context=context)
    server.start()
    try:
        yield f"mailtos://127.0.0.1:{server.port}?from=ops@shop.test&to=ann@shop.test"
    finally:
        server.stop()


@pytest.mark.parametrize("serving", [web_server, mail_server])
def test_only_a_server_of_the_systems_cas_gets_the_message(serving, tmp_path):
    leaf = "-CA root.pem -CAkey root.key -addext subjectAltName=IP:127.0.0.1"
    for name, options in {"root": "", "other": "", "leaf": leaf}.items():
        command = (
            f"openssl req -x509 -newkey ed25519 -nodes -subj /CN={name} -keyout {name}.key -out {name}.pem"
        )
        subprocess.run(f"{command} {options}".split(), cwd=tmp_path, check=True, capture_output=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "leaf.pem", tmp_path / "leaf.key")

    def is_accepted(url, trusted):
        request = {"url": url, "message": {"title": "Title", "body": "Body", "level": "info"}}
        variables = {"PATH": os.environ["PATH"], "SSL_CERT_FILE": str(tmp_path / trusted)}
        command = (sys.executable, "-m", "manager.notifications.send")
        output = subprocess.check_output(command, input=json.dumps(request), env=variables, text=True)
        return json.loads(output)["accepted"]

    with serving(context) as url:
        assert (is_accepted(url, "root.pem"), is_accepted(url, "other.pem")) == (True, False)
