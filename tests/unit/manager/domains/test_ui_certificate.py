"""The web UI's certificate: its key is encrypted at rest, never shown, and survives changes to other settings."""

import time
from dataclasses import replace
from types import SimpleNamespace

import pytest
from aiohttp import web

from manager.auth.redaction import redacted
from manager.domains.ui_certificate import with_ui_key
from pyswarm.errors import Invalid
from pyswarm.objects import Cluster
from pyswarm.rules import validate
from pyswarm.specs import ClusterSpec
from pyswarm.transport import pki
from web.main import Certificate

PAIR = pki.create_root(time.time())


def seal(data):
    return b"sealed:" + data


def test_the_key_is_sealed_and_kept():
    cert = PAIR.cert.decode()
    stored = with_ui_key(ClusterSpec(), ClusterSpec(ui_cert=cert, ui_key=PAIR.key), seal)
    assert stored.ui_key == seal(PAIR.key)
    shown = redacted(Cluster(id="c", spec=stored)).spec
    assert (shown.ui_cert, shown.ui_key) == (cert, b"")
    assert with_ui_key(stored, replace(shown, task_history_limit=1), seal).ui_key == stored.ui_key
    assert with_ui_key(stored, replace(shown, ui_cert=""), seal).ui_key == b""


def test_a_key_that_does_not_match_is_refused():
    other = pki.create_root(time.time())
    for key in (b"", b"no key", other.key):
        with pytest.raises(Invalid, match="--ui-key"):
            with_ui_key(ClusterSpec(), ClusterSpec(ui_cert=PAIR.cert.decode(), ui_key=key), seal)


@pytest.mark.parametrize("address", ["8443", "host:8443", "0.0.0.0", "0.0.0.0:0", "0.0.0.0:70000", "[::]:x"])
def test_an_invalid_address_is_refused(address):
    with pytest.raises(Invalid, match="ui_addr"):
        validate.cluster(ClusterSpec(ui_addr=address))
    validate.cluster(ClusterSpec(ui_addr="[::]:8443"))


async def test_hsts_is_sent_only_with_a_supplied_certificate(tmp_path):
    config = SimpleNamespace(page_certificate=tmp_path / "page.pem", certs=tmp_path)
    (tmp_path / "node.pem").write_bytes(PAIR.cert)
    (tmp_path / "node.key").write_bytes(PAIR.key)
    certificate, response = Certificate(config), web.Response()
    await certificate.add_hsts(None, response)
    assert "Strict-Transport-Security" not in response.headers
    config.page_certificate.write_bytes(PAIR.cert + PAIR.key)
    certificate.renew()
    await certificate.add_hsts(None, response)
    assert response.headers["Strict-Transport-Security"] == "max-age=2592000"
