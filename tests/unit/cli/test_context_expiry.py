"""Contexts show their expiry, warn before it, and name it afterwards."""

import time

import pytest

from manager.users import contexts
from pyswarm.contexts import context_store
from pyswarm.contexts.endpoint import Endpoint
from pyswarm.errors import Invalid, PermissionDenied
from pyswarm.transport import pki

DAY = 86_400


async def warnings_on_day(day: int) -> list[str]:
    issued, key, name = time.time() - day * DAY, pki.new_key(), f"day{day}"
    root = pki.create_root(issued)
    cert = pki.sign(root, pki.create_request(key), pki.Subject(name, "client", "c1"), issued, 90 * DAY)
    context_store.create(context_store.Stored(context_store.Context(name, ""), root.cert, cert, key))
    (context_store.home() / "unused.sock").touch()
    warnings: list[str] = []
    async with Endpoint(f"unix://{context_store.home()}/unused.sock", name).connection(warnings.append):
        return warnings


async def test_a_context_warns_and_then_says_that_it_has_expired(tmp_path, monkeypatch):
    monkeypatch.setenv("PYSWARM_CONFIG", str(tmp_path))
    assert await warnings_on_day(70) == []
    assert "'day88' expires on" in (await warnings_on_day(88))[0]
    with pytest.raises(PermissionDenied, match="'day91' expired on"):
        await warnings_on_day(91)


def test_only_administrators_choose_a_longer_lifetime():
    assert contexts.lifetime(365 * DAY, admin=True, remaining=None) == 365 * DAY
    assert contexts.lifetime(DAY, admin=False, remaining=None) == DAY
    with pytest.raises(PermissionDenied):
        contexts.lifetime(91 * DAY, admin=False, remaining=None)
    for lifetime in (0, -1, float("nan"), 3651 * DAY):
        with pytest.raises(Invalid):
            contexts.lifetime(lifetime, admin=True, remaining=None)


def test_a_limited_context_cannot_extend_itself():
    assert contexts.lifetime(None, admin=False, remaining=None) == 90 * DAY
    assert contexts.lifetime(None, admin=False, remaining=7200) == 7200
    assert contexts.lifetime(None, admin=True, remaining=7200) == 7200
    assert contexts.lifetime(600, admin=False, remaining=7200) == 600
    assert contexts.lifetime(DAY, admin=True, remaining=7200) == DAY
    with pytest.raises(PermissionDenied, match="expires later"):
        contexts.lifetime(DAY, admin=False, remaining=7200)
    with pytest.raises(PermissionDenied, match="has expired"):
        contexts.lifetime(None, admin=False, remaining=-1)


@pytest.mark.parametrize("lifetime", [60, 7200, 90 * DAY - 1, 90 * DAY, 365 * DAY])
def test_a_certificate_has_exactly_its_lifetime(lifetime):
    now, subject = time.time(), pki.Subject("ann", "user", "c1")
    cert = pki.sign(pki.create_root(now), pki.create_request(pki.new_key()), subject, now, lifetime)
    assert pki.identity(cert).not_after == int(now + lifetime)
    assert pki.identity(cert).is_short_lived == (lifetime < 90 * DAY)
