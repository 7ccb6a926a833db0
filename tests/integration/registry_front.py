"""Servers that put the behaviour of public registries in front of a local one: TLS with a private CA, token
authentication, rate limits, and an HTTP proxy. All listen on the loopback interface."""

import base64
import datetime
import http.client
import json
import select
import socket
import ssl
import urllib.parse
from collections.abc import Mapping
from contextlib import closing, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

HOST = "registry.test"
"""Only the proxy knows this name. (A loopback address would be trusted without TLS.)"""
USER, PASSWORD, IDENTITY_TOKEN = "alice", "wonderland", "refresh-me"


def write_certificate(path: Path, name: str) -> None:
    """Write a self-signed certificate to `path`, and its key next to it with the suffix `.key`."""
    key, now = ec.generate_private_key(ec.SECP256R1()), datetime.datetime.now(datetime.UTC)
    subject, day = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name)]), datetime.timedelta(days=1)
    certificate = (
        x509.CertificateBuilder(
            subject, subject, key.public_key(), x509.random_serial_number(), now - day, now + day
        )
        .add_extension(x509.SubjectAlternativeName([x509.DNSName(name)]), critical=False)
        .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
        .sign(key, hashes.SHA256())
    )
    pem = serialization.Encoding.PEM
    path.write_bytes(certificate.public_bytes(pem))
    private = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    path.with_suffix(".key").write_bytes(private)


class _Handler(BaseHTTPRequestHandler):
    def log_message(self, format: str, *args: object) -> None:
        pass

    def reply(self, status: int, body: bytes = b"", headers: Mapping[str, str] | None = None) -> None:
        self.send_response(status)
        for name, value in {"Content-Length": str(len(body)), **(headers or {})}.items():
            self.send_header(name, value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)


class Front(ThreadingHTTPServer):
    """Serves a registry's images over TLS to clients with a token."""

    def __init__(self, registry: str, directory: Path) -> None:
        super().__init__(("127.0.0.1", 0), _FrontHandler)
        self.registry = registry
        self.address = f"{HOST}:{self.server_port}"
        self.certificate = directory / "server.crt"
        write_certificate(self.certificate, HOST)
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.tls.load_cert_chain(self.certificate, self.certificate.with_suffix(".key"))
        self.socket = self.tls.wrap_socket(self.socket, server_side=True)
        self.tokens: dict[str, int] = {}
        """How many more requests each token is good for."""
        self.uses = 1_000
        self.limited = 0
        """How many of the next requests for manifests are answered with 429."""


class _FrontHandler(_Handler):
    server: Front

    def do_GET(self) -> None:
        token = self.headers.get("Authorization", "").removeprefix("Bearer ")
        if self.path.startswith("/token"):
            self._grant(token == "Basic " + base64.b64encode(f"{USER}:{PASSWORD}".encode()).decode())
        elif not self.server.tokens.get(token):
            challenge = f'Bearer realm="https://{self.server.address}/token",service="test"'
            self._refuse(401, "UNAUTHORIZED", "authentication required", {"WWW-Authenticate": challenge})
        elif self.server.limited and "/manifests/" in self.path:
            self.server.limited -= 1
            self._refuse(429, "TOOMANYREQUESTS", "pull rate limit reached", {"Retry-After": "0"})
        else:
            self.server.tokens[token] -= 1
            self._forward()

    do_HEAD = do_GET

    def do_POST(self) -> None:
        length = self.headers["Content-Length"]
        body = self.rfile.read(
            int(length) if length else int(self.rfile.readline(), 16)
        )  # buildah sends one chunk
        if not length:
            self.rfile.read(len(b"\r\n0\r\n\r\n"))
        form = urllib.parse.parse_qs(body.decode())
        self._grant(form.get("refresh_token") == [IDENTITY_TOKEN])

    def _grant(self, allowed: bool) -> None:
        if not allowed:
            self._refuse(401, "UNAUTHORIZED", "incorrect username or password", {})
            return
        token = f"token-{len(self.server.tokens)}"
        self.server.tokens[token] = self.server.uses
        self.reply(200, json.dumps({"access_token": token, "expires_in": 60}).encode())

    def _refuse(self, status: int, code: str, message: str, headers: Mapping[str, str]) -> None:
        body = json.dumps({"errors": [{"code": code, "message": message}]}).encode()
        self.reply(status, body, {"Content-Type": "application/json", **headers})

    def _forward(self) -> None:
        with closing(http.client.HTTPConnection(self.server.registry, timeout=60)) as connection:
            accept = ", ".join(self.headers.get_all("Accept") or ())
            connection.request(self.command, self.path, headers={"Accept": accept})
            response = connection.getresponse()
            self.reply(response.status, response.read(), dict(response.getheaders()))


class Proxy(ThreadingHTTPServer):
    """An HTTP proxy that demands a login and reaches nothing but HOST, which it finds on the loopback interface."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _ProxyHandler)
        self.url = f"http://bob:p%40ss@127.0.0.1:{self.server_port}"
        self.hosts: list[str] = []
        """The host of each request."""


class _ProxyHandler(_Handler):
    server: Proxy

    def do_CONNECT(self) -> None:
        host, _, port = self.path.rpartition(":")
        self.server.hosts.append(host)
        if self.headers.get("Proxy-Authorization") != "Basic " + base64.b64encode(b"bob:p@ss").decode():
            self.reply(407)
        elif host != HOST:
            self.reply(403)
        else:
            with suppress(OSError), socket.create_connection(("127.0.0.1", int(port))) as upstream:
                self.send_response(200)
                self.end_headers()
                peers = {self.connection: upstream, upstream: self.connection}
                while data := (source := select.select(list(peers), [], [])[0][0]).recv(65536):
                    peers[source].sendall(data)
