"""The web server behind the ingress tests. It runs in containers on the host's Python, and exits at once on SIGTERM."""

import base64
import hashlib
import json
import os
import signal
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

WEBSOCKET_GUID = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"
CLOSE = 8


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    wbufsize = -1
    """Send each response in one write. The proxy could not retry a request whose response was cut off in the middle."""

    def do_GET(self):
        if key := self.headers["Sec-WebSocket-Key"]:
            self.echo(key)
            return
        self.rfile.read(int(self.headers["Content-Length"] or 0))
        if self.path == "/slow":
            time.sleep(0.3)
        seen = {"peer": self.client_address[0], "client": self.headers["X-Forwarded-For"]}
        body = json.dumps({**seen, "node": os.environ["NODE"], "version": os.environ["VERSION"]}).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_POST(self):
        self.do_GET()

    def echo(self, key):
        """Return each WebSocket frame, which must be shorter than 126 bytes (RFC 6455)."""
        accept = base64.b64encode(hashlib.sha1((key + WEBSOCKET_GUID).encode()).digest()).decode()
        self.send_response(101)
        self.send_header("Upgrade", "websocket")
        self.send_header("Connection", "Upgrade")
        self.send_header("Sec-WebSocket-Accept", accept)
        self.end_headers()
        self.wfile.flush()
        self.close_connection = True
        while head := self.rfile.read(6):
            data = bytes(byte ^ head[2 + n % 4] for n, byte in enumerate(self.rfile.read(head[1] & 127)))
            self.wfile.write(bytes((head[0], len(data))) + data)
            self.wfile.flush()
            if head[0] & 15 == CLOSE:
                return

    def log_message(self, *arguments):
        pass


class Server(ThreadingHTTPServer):
    request_queue_size = 128

    def server_bind(self):
        self.socket.bind(self.server_address)  # without looking up its own name


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
    Server(("", 8000), Handler).serve_forever()
