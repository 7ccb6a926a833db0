"""An OpenID Connect provider that can misbehave, which real ones do not do on request."""

import base64
import hashlib
import json
import secrets
import time
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlsplit

from joserfc import jwk, jwt

from tests.threaded_server import in_thread

CLIENT_ID, CLIENT_SECRET = "pyswarm", "zebra-client-secret"


def new_key(kid):
    return jwk.ECKey.generate_key("P-256", {"kid": kid})


class Provider:
    def __init__(self, issuer):
        self.issuer, self.key, self.codes, self.info = issuer, new_key("1"), {}, {}
        self.metadata = {
            "issuer": issuer,
            "authorization_endpoint": f"{issuer}/authorize",
            "token_endpoint": f"{issuer}/token",
            "jwks_uri": f"{issuer}/keys",
            "userinfo_endpoint": f"{issuer}/userinfo",
            "scopes_supported": ["openid", "email"],
        }
        self.down = False
        self.answers = {}
        """The status and document to send at a path, in place of the usual ones."""
        self.wrong_secret, self.wrong_code = (
            (401, {"error": "invalid_client"}),
            (400, {"error": "invalid_grant"}),
        )

    def sign(self, claims):
        return jwt.encode({"alg": "ES256", "kid": self.key.kid}, claims, self.key)

    def authorize(self, url, sign=None, **claims):
        """Return the query of the redirect. Its code can be redeemed again and again. A claim of None is left out."""
        asked = dict(parse_qsl(urlsplit(url).query))
        standard = {
            "iss": self.issuer,
            "aud": CLIENT_ID,
            "sub": "1",
            "exp": int(time.time()) + 60,
            "nonce": asked["nonce"],
        }
        token = (sign or self.sign)(
            {name: value for name, value in (standard | claims).items() if value is not None}
        )
        self.codes[code := secrets.token_hex(8)] = asked["code_challenge"], token
        return {"code": code, "state": asked["state"]}

    def answer(self, path, authorization, form):
        if self.down:
            return 502, {}
        if path in self.answers:
            return self.answers[path]
        if path != "/token":
            keys = jwk.KeySet([self.key]).as_dict()
            return 200, {"/keys": keys, "/userinfo": self.info}.get(path, self.metadata)
        if authorization != "Basic " + base64.b64encode(f"{CLIENT_ID}:{CLIENT_SECRET}".encode()).decode():
            return self.wrong_secret
        challenge, token = self.codes.get(form["code"], ("", ""))
        if (
            f"{challenge}="
            != base64.urlsafe_b64encode(hashlib.sha256(form["code_verifier"].encode()).digest()).decode()
        ):
            return self.wrong_code
        return 200, {"id_token": token, "access_token": "access"}


@contextmanager
def serving(tls=None) -> Iterator[Provider]:
    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            form = dict(parse_qsl(self.rfile.read(int(self.headers["Content-Length"] or 0)).decode()))
            status, document = provider.answer(self.path, self.headers["Authorization"], form)
            self.send_response(status)
            self.end_headers()
            self.wfile.write(json.dumps(document).encode())

        def do_GET(self):
            self.do_POST()

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        if tls:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        provider = Provider(f"{'https' if tls else 'http'}://127.0.0.1:{server.server_port}")
        with in_thread(server):
            yield provider
